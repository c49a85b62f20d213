//! Internal clients: components of the server that subscribe and publish through the router.

use std::sync::Arc;

use super::{
    protocol::{Message, Op, parse},
    router::{Audience, Connection, Delivery, Kind, Router},
};

/// An internal client. Dropping it removes its subscriptions.
#[derive(Debug)]
pub(super) struct Internal {
    pub(super) router: Arc<Router>,
    connection: Connection,
}

impl Internal {
    pub(super) fn connect(router: Arc<Router>, kind: Kind) -> Self {
        let connection = router.connect(kind);
        connection.outbox.spare();
        Self { connection, router }
    }

    /// Whether this client serves a reader node in a closed mesh.
    pub(super) const fn is_read_only(&self) -> bool {
        matches!(self.connection.kind, Kind::ReadOnly(_))
    }

    pub(super) fn subscribe(&self, sid: &str, pattern: &str, queue: Option<&str>) {
        self.subscribe_as(self.connection.kind, sid, pattern, queue);
    }

    /// Subscribes as a connection of the given kind. The kind determines which senders can reach
    /// the subscription.
    pub(super) fn subscribe_as(&self, kind: Kind, sid: &str, pattern: &str, queue: Option<&str>) {
        let connection = Connection { kind, ..self.connection.clone() };
        let queue = queue.map(str::as_bytes);
        let subscribed =
            self.router.subscribe(&connection, sid.as_bytes(), pattern.as_bytes(), queue);
        if let Err(refusal) = subscribed {
            tracing::warn!(pattern, %refusal, "the NATS listener failed to subscribe to a subject");
        }
    }

    pub(super) fn unsubscribe(&self, sid: &str) {
        self.router.unsubscribe(&self.connection, sid.as_bytes(), 0);
    }

    /// Whether any client would receive a message that is sent on `subject`.
    pub(super) fn has_interest(&self, subject: &[u8]) -> bool {
        self.router.has_interest(&self.connection, subject)
    }

    /// Whether a reachable client subscribes to exactly `subject` in the given queue group.
    pub(super) fn is_bound(&self, subject: &str, queue: Option<&str>) -> bool {
        let group = queue.unwrap_or_default().as_bytes();
        self.router.is_bound(&self.connection, subject.as_bytes(), group)
    }

    /// Whether rendezvous hashing assigns `key` to this server, among the servers that use the same
    /// broker.
    pub(super) fn is_chosen(&self, key: u64) -> bool {
        self.router.is_chosen(&self.connection, key)
    }

    pub(super) fn send(&self, message: &Message<'_>) -> Delivery {
        self.send_to(message, Audience::All)
    }

    pub(super) fn send_to(&self, message: &Message<'_>, audience: Audience<'_>) -> Delivery {
        self.router.publish(&self.connection, message, audience)
    }

    pub(super) fn reply(&self, subject: &[u8], payload: &[u8]) {
        self.send(&Message { subject, payload, ..Message::default() });
    }

    /// Sends a status, such as `404 No Messages`, optionally followed by header lines.
    pub(super) fn status(&self, subject: &[u8], status: &str) {
        let headers = format!("NATS/1.0 {status}\r\n\r\n");
        self.send(&Message { subject, headers: headers.as_bytes(), ..Message::default() });
    }

    /// Waits for a batch of encoded messages, to be parsed with [`messages`]. Cancel safe.
    pub(super) async fn receive(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.connection.outbox.take(&mut bytes).await;
        bytes
    }
}

/// Parses a received batch into messages, each with the sid of its subscription.
pub(super) fn messages(mut bytes: &[u8]) -> impl Iterator<Item = (&str, Message<'_>)> {
    std::iter::from_fn(move || {
        let (Op::Publish { message, groups }, len) = parse(bytes, true).ok()?? else { return None };
        bytes = &bytes[len..];
        Some((str::from_utf8(groups).ok()?, message))
    })
}

impl Drop for Internal {
    fn drop(&mut self) {
        self.router.disconnect(&self.connection);
    }
}
