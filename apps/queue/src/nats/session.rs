//! The state of one connection, and the handling of its operations.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    io::Write as _,
    sync::Arc,
    time::Duration,
};

use aether_core::Domain;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{
    brokers::Claim,
    protocol::{Message, Op, Refusal, parse},
    router::{Audience, Connection, Kind, Router, is_broker_group},
};
use crate::subjects::is_literal;

const SECRET: Domain = Domain::new("aether 2026-12 nats secret v1");
/// The ping interval for clients.
const CLIENT_PING_INTERVAL: Duration = Duration::from_secs(120);
/// The ping interval for routes. Any input counts as an answer, so the peer's own pings keep a
/// route alive even while ours are stuck behind a backlog.
const ROUTE_PING_INTERVAL: Duration = Duration::from_secs(2);
/// The number of unanswered pings after which a connection is stale.
const MAX_PINGS: u8 = 2;
/// The maximum number of queue groups read from one routed message. It is more than the clients of
/// one server can subscribe to.
const MAX_GROUPS: usize = 1 << 20;
/// The time within which a client must present its credentials.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The credentials that a client must present.
#[derive(Clone)]
#[non_exhaustive]
pub enum Credentials {
    /// A token, as in `nats://TOKEN@host`.
    Token(String),
    /// A name and a password, as in `nats://USER:PASSWORD@host`.
    User {
        /// The name.
        name: String,
        /// The password.
        password: String,
    },
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials")
    }
}

/// The fields of `CONNECT` that this server uses. Some clients send `null` for unset fields.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Connect {
    verbose: Option<bool>,
    pedantic: Option<bool>,
    echo: Option<bool>,
    headers: Option<bool>,
    no_responders: Option<bool>,
    auth_token: Option<String>,
    user: Option<String>,
    pass: Option<String>,
    protocol: Option<u64>,
}

/// The fields of a route's `CONNECT`. A route may send several, each with different fields.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct RouteConnect {
    /// The address at which the other server accepts clients.
    advertise: Option<String>,
    broker: Option<Claim>,
}

/// Whether a reader node in a closed mesh may publish to a subject. JetStream then authorizes each
/// request itself.
fn is_open_to_readers(subject: &[u8]) -> bool {
    subject.starts_with(b"$JS.API.") || subject.starts_with(b"$JS.FC.")
}

/// Whether a text has the form `host:port`.
pub fn is_address(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    let (host, port) = text.rsplit_once(':').unwrap_or_default();
    (1..=253).contains(&host.len()) && host.bytes().all(is_plain) && port.parse::<u16>().is_ok()
}

impl Credentials {
    fn admit(&self, connect: &Connect) -> bool {
        // Compare hashes, so that timing reveals nothing about the secret.
        let is = |secret: &str, given: &Option<String>| {
            given.as_ref().map(|given| SECRET.hash(given.as_bytes()))
                == Some(SECRET.hash(secret.as_bytes()))
        };
        match self {
            Self::Token(token) => is(token, &connect.auth_token),
            Self::User { name, password } => is(name, &connect.user) & is(password, &connect.pass),
        }
    }
}

/// The session of a client or a route. Dropping it removes its subscriptions.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) router: Arc<Router>,
    pub(super) connection: Connection,
    /// The required credentials, until the client has presented them.
    awaited: Option<Credentials>,
    is_verbose: bool,
    is_pedantic: bool,
    /// Whether the client wants a "no responders" status for requests without a subscriber.
    wants_503: bool,
    unanswered_pings: u8,
    has_warned: bool,
    /// The `INFO` object sent to the client.
    info: Value,
    /// Whether the client's protocol version supports `INFO` updates.
    supports_info_updates: bool,
    /// Whether the client has been sent its first `PONG`.
    has_had_pong: bool,
    pub(super) urls: watch::Receiver<BTreeMap<u64, String>>,
    /// A congested receiver that this session should wait for before it reads more.
    pub(super) congested: Option<Connection>,
}

impl Session {
    pub(super) fn client(
        router: Arc<Router>,
        credentials: Option<Credentials>,
        info: Value,
    ) -> Self {
        let mut session = Self::new(router, Kind::Client, credentials);
        session.info = info;
        session.info["client_id"] = session.connection.id.into();
        session
    }

    pub(super) fn route(router: Arc<Router>, kind: Kind) -> Self {
        let session = Self::new(router, kind, None);
        let own = session.urls.borrow().get(&0).map(|url| json!({ "advertise": url }));
        own.iter().for_each(|own| session.send(format!("CONNECT {own}\r\n").as_bytes()));
        session
    }

    fn new(router: Arc<Router>, kind: Kind, awaited: Option<Credentials>) -> Self {
        Self {
            connection: router.connect(kind),
            urls: router.urls.subscribe(),
            info: Value::Null,
            supports_info_updates: false,
            has_had_pong: false,
            router,
            awaited,
            is_verbose: kind == Kind::Client,
            is_pedantic: kind == Kind::Client,
            wants_503: false,
            unanswered_pings: 0,
            has_warned: false,
            congested: None,
        }
    }

    /// Returns the `INFO` line, with the addresses that the client may reconnect to.
    pub(super) fn info(&mut self) -> String {
        let mut info = self.info.clone();
        let urls = self.urls.borrow_and_update();
        if urls.contains_key(&0) {
            info["connect_urls"] = json!(urls.values().collect::<BTreeSet<_>>());
        }
        format!("INFO {info}\r\n")
    }

    /// Whether to send the client a new `INFO` when the set of servers changes. An update before
    /// its first `PONG` would confuse its handshake.
    pub(super) fn takes_info(&self) -> bool {
        self.supports_info_updates && self.has_had_pong && self.urls.borrow().contains_key(&0)
    }

    pub(super) fn send_info(&mut self) {
        let info = self.info();
        self.send(info.as_bytes());
    }

    pub(super) const fn is_route(&self) -> bool {
        self.connection.is_route()
    }

    fn send(&self, line: &[u8]) {
        self.connection.outbox.push(|out| out.extend_from_slice(line));
    }

    /// Sends an error to a client. For a route, logs the first error instead.
    pub(super) fn refuse(&mut self, refusal: Refusal) {
        match self.is_route() {
            true if std::mem::replace(&mut self.has_warned, true) => {}
            true => {
                tracing::warn!(%refusal, "error on a NATS route: the other node will miss messages")
            }
            false => _ = self.connection.outbox.push(|out| _ = write!(out, "-ERR '{refusal}'\r\n")),
        }
    }

    /// Sends a client nats-server's permissions error, without disconnecting it. For a route, only
    /// logs the first violation: the remote server has already told its client.
    fn forbid(&mut self, action: fmt::Arguments<'_>) {
        match self.is_route() {
            true if std::mem::replace(&mut self.has_warned, true) => {}
            true => tracing::warn!(
                "ignoring a NATS operation from a node with the reader role: {action}"
            ),
            false => self.send(format!("-ERR 'Permissions Violation for {action}'\r\n").as_bytes()),
        }
    }

    /// Whether the session has only the permissions of a reader node in a closed mesh.
    fn is_reader(&self) -> bool {
        match self.connection.kind {
            Kind::Client => self.router.is_reader(),
            kind => kind == Kind::ReaderRoute,
        }
    }

    /// Returns the authentication timeout, or `None` if no authentication is pending.
    pub(super) fn login_limit(&self) -> Option<Duration> {
        self.awaited.as_ref().map(|_| LOGIN_TIMEOUT)
    }

    pub(super) const fn ping_interval(&self) -> Duration {
        if self.is_route() { ROUTE_PING_INTERVAL } else { CLIENT_PING_INTERVAL }
    }

    pub(super) fn ping(&mut self) -> Result<(), Refusal> {
        if self.unanswered_pings == MAX_PINGS {
            return Err(Refusal::Stale);
        }
        self.unanswered_pings += 1;
        drop(self.connection.outbox.ping());
        Ok(())
    }

    /// Executes the complete operations in `bytes` and returns the number of bytes consumed. After
    /// an error, the connection must be closed.
    pub(super) async fn on_bytes(&mut self, bytes: &[u8]) -> Result<usize, Refusal> {
        let mut done = 0;
        let mut has_caught_up = false;
        self.unanswered_pings = 0;
        while let Some((op, len)) = parse(&bytes[done..], self.is_route())? {
            done += len;
            let Some(request) = self.on_op(op)? else { continue };
            // A stream that this server doesn't know yet may have the subject. Later operations
            // wait too, which keeps their order. They have arrived, so one wait does for all.
            if !std::mem::replace(&mut has_caught_up, true) {
                self.router.catch_up().await;
                if self.deliver(&request, Audience::All) {
                    continue;
                }
            }
            self.send_no_responders(&request);
        }
        Ok(done)
    }

    /// Executes an operation. Returns its message if that is a client's request without a receiver.
    fn on_op<'a>(&mut self, op: Op<'a>) -> Result<Option<Message<'a>>, Refusal> {
        match op {
            Op::Connect { json } if self.is_route() => self.on_route_connect(json)?,
            Op::Connect { json } => self.on_connect(json)?,
            _ if self.awaited.is_some() => return Err(Refusal::Unauthorized),
            Op::Ping => {
                self.has_had_pong = true;
                self.send(b"PONG\r\n");
            }
            Op::Pong => self.connection.outbox.on_pong(),
            // A queue group member takes messages away from the others, so joining is a write.
            Op::Subscribe { pattern, queue: Some(queue), .. }
                if self.is_reader() || (is_broker_group(queue) && !self.is_route()) =>
            {
                let [pattern, queue] = [pattern, queue].map(String::from_utf8_lossy);
                self.forbid(format_args!("Subscription to {pattern:?} using queue {queue:?}"));
            }
            Op::Subscribe { pattern, queue, sid } => {
                match self.router.subscribe(&self.connection, sid, pattern, queue) {
                    Ok(()) => self.acknowledge(),
                    Err(refusal) => self.refuse(refusal),
                }
            }
            Op::Unsubscribe { sid, after } => {
                self.router.unsubscribe(&self.connection, sid, after);
                self.acknowledge();
            }
            Op::Publish { message, .. }
                if self.is_reader() && !is_open_to_readers(message.subject) =>
            {
                let subject = String::from_utf8_lossy(message.subject);
                self.forbid(format_args!("Publish to {subject:?}"));
            }
            Op::Publish { message, groups } if self.is_route() => {
                let names = groups.split_inclusive(|byte| *byte == b' ');
                let names: Vec<&[u8]> =
                    names.take(MAX_GROUPS).map(<[u8]>::trim_ascii_end).collect();
                self.deliver(&message, Audience::Groups(&names));
            }
            Op::Publish { message, .. } if self.is_pedantic && !is_literal(message.subject) => {
                self.refuse(Refusal::InvalidPublish);
            }
            Op::Publish { message, .. } => {
                self.acknowledge();
                self.router.metrics.published.inc();
                if !self.deliver(&message, Audience::All) && message.reply.is_some() {
                    return Ok(Some(message));
                }
            }
        }
        Ok(None)
    }

    fn acknowledge(&self) {
        if self.is_verbose {
            self.send(b"+OK\r\n");
        }
    }

    fn on_route_connect(&self, json: &[u8]) -> Result<(), Refusal> {
        let connect: RouteConnect = serde_json::from_slice(json).map_err(|_| Refusal::Unknown)?;
        let route = self.connection.id;
        // Ignore the address and broker that a node with the reader role announces. Otherwise
        // clients would send their credentials to that address, and their requests to that broker.
        if self.is_reader() {
            return Ok(());
        }
        if let Some(url) = connect.advertise.filter(|url| is_address(url)) {
            self.router.urls.send_if_modified(|urls| {
                !urls.contains_key(&route) && urls.insert(route, url).is_none()
            });
        }
        let Some(claim) = connect.broker else { return Ok(()) };
        let is_new_rival = self.router.with_brokers(|brokers| {
            let was_rival = brokers.is_rival(route);
            brokers.on_claim(route, claim);
            brokers.is_rival(route) && !was_rival
        });
        if is_new_rival {
            tracing::warn!(
                "the mesh has more than one broker, so NATS clients see only the streams of their \
                 own node's broker: compare `aether queue status` across nodes and keep only one"
            );
        }
        Ok(())
    }

    fn on_connect(&mut self, json: &[u8]) -> Result<(), Refusal> {
        let connect: Connect = serde_json::from_slice(json).map_err(|_| Refusal::Unknown)?;
        if self.awaited.take().is_some_and(|credentials| !credentials.admit(&connect)) {
            return Err(Refusal::Unauthorized);
        }
        self.supports_info_updates = connect.protocol >= Some(1);
        self.is_verbose = connect.verbose.unwrap_or(true);
        self.is_pedantic = connect.pedantic.unwrap_or(true);
        self.connection.has_echo = connect.echo.unwrap_or(true);
        self.connection.takes_headers = connect.headers.unwrap_or(false);
        self.wants_503 = self.connection.takes_headers && connect.no_responders.unwrap_or(false);
        self.acknowledge();
        Ok(())
    }

    fn send_no_responders(&mut self, message: &Message<'_>) {
        if let Some(subject) = message.reply.filter(|_| self.wants_503) {
            let headers =
                &[b"NATS/1.0 503\r\nNats-Subject: ", message.subject, b"\r\n\r\n"].concat();
            self.deliver(&Message { subject, headers, ..Message::default() }, Audience::Sender);
        }
    }

    /// Publishes a message and returns whether it had a receiver.
    fn deliver(&mut self, message: &Message<'_>, audience: Audience<'_>) -> bool {
        let delivery = self.router.publish(&self.connection, message, audience);
        self.congested = delivery.congested.or(self.congested.take());
        delivery.has_receiver
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.router.urls.send_if_modified(|urls| urls.remove(&self.connection.id).is_some());
        self.router.disconnect(&self.connection);
    }
}
