//! A part of the door that subscribes and publishes as a client does.

use std::sync::Arc;

use super::{
    protocol::{Message, Op, parse},
    router::{Audience, Connection, Delivery, Kind, Router},
};

/// Dropping it ends its subscriptions.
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

    pub(super) fn subscribe(&self, sid: &str, pattern: &str, queue: Option<&str>) {
        let interest = (pattern.as_bytes(), queue.map(str::as_bytes));
        if let Err(refusal) = self.router.subscribe(&self.connection, sid.as_bytes(), interest) {
            tracing::warn!(pattern, %refusal, "the NATS door can't serve a subject");
        }
    }

    pub(super) fn unsubscribe(&self, sid: &str) {
        self.router.unsubscribe(&self.connection, sid.as_bytes(), 0);
    }

    pub(super) fn send(&self, message: &Message<'_>) -> Delivery {
        self.router.publish(&self.connection, message, Audience::All)
    }

    pub(super) fn reply(&self, subject: &[u8], payload: &[u8]) {
        self.send(&Message { subject, payload, ..Message::default() });
    }

    /// Sends a status, such as `404 No Messages`, which header lines may follow.
    pub(super) fn status(&self, subject: &[u8], status: &str) {
        let headers = format!("NATS/1.0 {status}\r\n\r\n");
        self.send(&Message { subject, headers: headers.as_bytes(), ..Message::default() });
    }

    /// Waits for messages, which [`messages`] reads. Cancel safe.
    pub(super) async fn receive(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.connection.outbox.take(&mut bytes).await;
        bytes
    }
}

/// Iterates over what was received: each message with the sid that it is for.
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
