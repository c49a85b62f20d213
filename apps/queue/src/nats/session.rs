//! One connection's state, and what its operations do.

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
/// The interval at which a client is pinged, and a route. Any input counts as an answer, and the
/// other's pings are input even while one's own wait behind a backlog.
const PING: (Duration, Duration) = (Duration::from_secs(120), Duration::from_secs(2));
/// The pings that may go unanswered.
const MAX_PINGS: u8 = 2;
/// The maximum groups that one message is read for: more than a door's clients can be in.
const MAX_GROUPS: usize = 1 << 20;
/// The time within which a client must present its credentials.
const LOGIN: Duration = Duration::from_secs(2);

/// What a client must present.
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

/// The fields of `CONNECT` that matter here. Some clients send `null` for what they leave open.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Connect {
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

/// The fields of a route's `CONNECT`, which may come again with others.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct RouteConnect {
    /// The address that the other door has for clients.
    advertise: Option<String>,
    broker: Option<Claim>,
}

/// Whether a reader of a closed mesh may send to a subject. JetStream decides on each such call.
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
        // Hashes are compared, so that the time taken tells nothing of a secret.
        let is = |secret: &str, given: &Option<String>| {
            given.as_ref().map(|it| SECRET.hash(it.as_bytes()))
                == Some(SECRET.hash(secret.as_bytes()))
        };
        match self {
            Self::Token(token) => is(token, &connect.auth_token),
            Self::User { name, password } => is(name, &connect.user) & is(password, &connect.pass),
        }
    }
}

/// A client or a route. Dropping it ends its subscriptions.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) router: Arc<Router>,
    pub(super) connection: Connection,
    /// The credentials that it has yet to present.
    awaited: Option<Credentials>,
    is_verbose: bool,
    is_pedantic: bool,
    /// Whether it is told of a request that nobody wants.
    wants_503: bool,
    unanswered_pings: u8,
    has_warned: bool,
    /// What a client is told of the door; and whether it takes that again, and has had a `PONG`.
    info: Value,
    takes_info: (bool, bool),
    pub(super) urls: watch::Receiver<BTreeMap<u64, String>>,
    /// A receiver of its messages that it should wait for.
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
            takes_info: (false, false),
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

    /// Returns the line that describes the door, and names those that a client may reconnect to.
    pub(super) fn info(&mut self) -> String {
        let (mut info, urls) = (self.info.clone(), self.urls.borrow_and_update());
        if urls.contains_key(&0) {
            info["connect_urls"] = json!(urls.values().collect::<BTreeSet<_>>());
        }
        format!("INFO {info}\r\n")
    }

    /// Whether it is told when the doors change. Before its first `PONG`, that would confuse it.
    pub(super) fn takes_info(&self) -> bool {
        self.takes_info == (true, true) && self.urls.borrow().contains_key(&0)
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

    /// Tells a client why something is refused. For a route, the first reason is logged.
    pub(super) fn refuse(&mut self, refusal: Refusal) {
        match self.is_route() {
            true if std::mem::replace(&mut self.has_warned, true) => {}
            true => tracing::warn!(%refusal, "another NATS door misses messages"),
            false => _ = self.connection.outbox.push(|out| _ = write!(out, "-ERR '{refusal}'\r\n")),
        }
    }

    /// Tells a client that it may not do something, in the words of nats-server. It stays
    /// connected. A route isn't told, since its own door has done that.
    fn forbid(&mut self, action: fmt::Arguments<'_>) {
        match self.is_route() {
            true if std::mem::replace(&mut self.has_warned, true) => {}
            true => tracing::warn!("ignoring the NATS door of a reader: {action} needs a writer"),
            false => self.send(format!("-ERR 'Permissions Violation for {action}'\r\n").as_bytes()),
        }
    }

    /// Whether it acts for a reader of a closed mesh.
    fn is_reader(&self) -> bool {
        match self.connection.kind {
            Kind::Client => self.router.is_reader(),
            kind => kind == Kind::ReaderRoute,
        }
    }

    /// Returns the time limit for logging in, unless that is done.
    pub(super) fn login_limit(&self) -> Option<Duration> {
        self.awaited.as_ref().map(|_| LOGIN)
    }

    pub(super) const fn ping_interval(&self) -> Duration {
        if self.is_route() { PING.1 } else { PING.0 }
    }

    pub(super) fn ping(&mut self) -> Result<(), Refusal> {
        if self.unanswered_pings == MAX_PINGS {
            return Err(Refusal::Stale);
        }
        self.unanswered_pings += 1;
        drop(self.connection.outbox.ping());
        Ok(())
    }

    /// Does the complete operations in some bytes, and returns how many bytes they took. After an
    /// error the connection must end.
    pub(super) fn on_bytes(&mut self, bytes: &[u8]) -> Result<usize, Refusal> {
        let mut done = 0;
        self.unanswered_pings = 0;
        while let Some((op, len)) = parse(&bytes[done..], self.is_route())? {
            self.on_op(op)?;
            done += len;
        }
        Ok(done)
    }

    fn on_op(&mut self, op: Op<'_>) -> Result<(), Refusal> {
        match op {
            Op::Connect { json } if self.is_route() => self.on_route_connect(json)?,
            Op::Connect { json } => self.on_connect(json)?,
            _ if self.awaited.is_some() => return Err(Refusal::Unauthorized),
            Op::Ping => {
                self.takes_info.1 = true;
                self.send(b"PONG\r\n");
            }
            Op::Pong => self.connection.outbox.on_pong(),
            // A member of a group takes messages away from the others.
            Op::Subscribe { pattern, queue: Some(queue), .. }
                if self.is_reader() || (is_broker_group(queue) && !self.is_route()) =>
            {
                let [pattern, queue] = [pattern, queue].map(String::from_utf8_lossy);
                self.forbid(format_args!("Subscription to {pattern:?} using queue {queue:?}"));
            }
            Op::Subscribe { pattern, queue, sid } => {
                match self.router.subscribe(&self.connection, sid, (pattern, queue)) {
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
            Op::Publish { message, .. } => self.publish(&message),
        }
        Ok(())
    }

    fn acknowledge(&self) {
        if self.is_verbose {
            self.send(b"+OK\r\n");
        }
    }

    fn on_route_connect(&self, json: &[u8]) -> Result<(), Refusal> {
        let connect: RouteConnect = serde_json::from_slice(json).map_err(|_| Refusal::Unknown)?;
        let route = self.connection.id;
        // Clients would take their credentials to a reader's address, and calls to its broker.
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
                "the mesh has more than one broker, and NATS clients see only the streams of their \
                 own node's: compare `aether queue status` on the nodes, and leave all but one"
            );
        }
        Ok(())
    }

    fn on_connect(&mut self, json: &[u8]) -> Result<(), Refusal> {
        let connect: Connect = serde_json::from_slice(json).map_err(|_| Refusal::Unknown)?;
        if self.awaited.take().is_some_and(|credentials| !credentials.admit(&connect)) {
            return Err(Refusal::Unauthorized);
        }
        self.takes_info.0 = connect.protocol >= Some(1);
        self.is_verbose = connect.verbose.unwrap_or(true);
        self.is_pedantic = connect.pedantic.unwrap_or(true);
        self.connection.has_echo = connect.echo.unwrap_or(true);
        self.connection.takes_headers = connect.headers.unwrap_or(false);
        self.wants_503 = self.connection.takes_headers && connect.no_responders.unwrap_or(false);
        self.acknowledge();
        Ok(())
    }

    fn publish(&mut self, message: &Message<'_>) {
        if self.is_pedantic && !is_literal(message.subject) {
            return self.refuse(Refusal::InvalidPublish);
        }
        self.acknowledge();
        self.router.metrics.published.inc();
        let has_receiver = self.deliver(message, Audience::All);
        if let Some(subject) = message.reply.filter(|_| self.wants_503 && !has_receiver) {
            let headers =
                &[b"NATS/1.0 503\r\nNats-Subject: ", message.subject, b"\r\n\r\n"].concat();
            self.deliver(&Message { subject, headers, ..Message::default() }, Audience::Sender);
        }
    }

    /// Returns whether anybody wanted the message.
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
