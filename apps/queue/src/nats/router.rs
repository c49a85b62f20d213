//! Routes messages to this server's clients, its internal clients, and the other servers.

mod table;

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, RandomState},
    sync::{
        Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use aether_mesh::{Node, PeerId};
use tokio::sync::{Notify, watch};

use self::table::{Subscription, Table};
use super::{
    brokers::Brokers,
    catch_up::Rounds,
    metrics::Metrics,
    outbox::Outbox,
    protocol::{Message, Refusal},
};
use crate::subjects::is_pattern;

const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
/// The prefix of the queue groups in which the servers subscribe on behalf of the broker.
pub(super) const BROKER_GROUP: &str = "$JS";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Client,
    /// A route to another server, with that server's [rank].
    Route(u64),
    /// A route to a node that has the reader role in a closed mesh. It receives copies of messages,
    /// but its own messages reach only its [`ReadOnly`](Self::ReadOnly) internal client.
    ReaderRoute,
    /// An internal client that serves the clients of all servers.
    Internal,
    /// An internal client that serves only this server's clients.
    Private,
    /// An internal client that serves only the [`ReaderRoute`](Self::ReaderRoute) with this id.
    ReadOnly(u64),
}

/// Whether a queue group name is reserved for the broker.
pub(super) fn is_broker_group(name: &[u8]) -> bool {
    name.strip_prefix(BROKER_GROUP.as_bytes()).is_some_and(|rest| matches!(rest, [] | [b'.', ..]))
}

/// Derives a server's rank, its id in rendezvous hashing, from its peer id.
pub(super) fn rank(peer: PeerId) -> u64 {
    peer.to_bytes().last_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Returns a server's rendezvous hashing weight for a key.
const fn affinity(rank: u64, key: u64) -> u64 {
    (rank ^ key.wrapping_mul(0x9e37_79b9_7f4a_7c15)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

/// A sender and receiver of messages, as the router sees it.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub(super) id: u64,
    pub(super) outbox: Arc<Outbox>,
    pub(super) kind: Kind,
    pub(super) takes_headers: bool,
    /// Whether the connection receives the messages that it publishes itself.
    pub(super) has_echo: bool,
}

impl Connection {
    pub(super) const fn is_route(&self) -> bool {
        matches!(self.kind, Kind::Route(_) | Kind::ReaderRoute)
    }

    const fn is_announced(&self) -> bool {
        matches!(self.kind, Kind::Client | Kind::Internal)
    }

    const fn affinity(&self, key: u64) -> u64 {
        if let Kind::Route(rank) = self.kind { affinity(rank, key) } else { 0 }
    }
}

/// The subscriptions that a message may go to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Audience<'a> {
    /// All subscriptions in the mesh, but only one member of each queue group.
    All,
    /// Local subscriptions in these queue groups, which must be sorted. The empty name selects
    /// subscriptions without a group.
    Groups(&'a [&'a [u8]]),
    /// Only the sender's own subscriptions.
    Sender,
    /// Every subscription in the mesh that is in [`BROKER_GROUP`], and so no client's.
    Servers,
}

/// The result of publishing a message.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    pub(super) has_receiver: bool,
    /// A congested receiver that the sender should wait for.
    pub(super) congested: Option<Connection>,
    /// The subscriptions that reached their auto-unsubscribe limit.
    spent: Vec<Arc<Subscription>>,
}

#[derive(Debug)]
pub(super) struct Router {
    table: RwLock<Table>,
    numbers: AtomicU64,
    dice: RandomState,
    /// Notifications of new subscriptions, indexed by the hash of the subject pattern.
    subscribed: [Notify; 256],
    node: Node,
    pub(super) rank: u64,
    /// The client addresses that servers advertise, by route id. Key 0 is this server.
    pub(super) urls: watch::Sender<BTreeMap<u64, String>>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) rounds: Rounds,
}

impl Delivery {
    /// Writes to a connection's outbox. Returns `false` if the outbox is closed or has overflowed.
    fn push(&mut self, to: &Connection, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        let Some(is_congested) = to.outbox.push(write) else { return false };
        if is_congested {
            self.congested = Some(to.clone());
        }
        self.has_receiver = true;
        true
    }

    /// Delivers a message to a local subscription, unless it has reached its auto-unsubscribe
    /// limit. Returns whether the message was delivered.
    fn give(&mut self, to: &Arc<Subscription>, message: &Message<'_>) -> bool {
        if to.connection.kind != Kind::Client {
            // Messages to internal clients use the route format, with the sid in place of the queue
            // groups. Internal clients are never disconnected, so drop the message if the outbox is
            // nearly full.
            return message.alias.is_none()
                && !to.connection.outbox.is_nearly_full()
                && self.push(&to.connection, |out| message.write_to_route(out, &to.sid));
        }
        let count = to.delivered.fetch_add(1, Relaxed) + 1;
        let limit = to.limit.load(Relaxed);
        if count >= limit {
            self.spent.push(Arc::clone(to));
        }
        let write =
            |out: &mut _| message.write_to_client(out, &to.sid, to.connection.takes_headers);
        count <= limit && self.push(&to.connection, write)
    }
}

impl Router {
    pub(super) fn new(node: &Node, url: Option<String>) -> Self {
        let metrics = node.metrics().shared(Metrics::register);
        let table = RwLock::default();
        let numbers = 1.into();
        let dice = RandomState::new();
        let subscribed = std::array::from_fn(|_| Notify::new());
        let urls = watch::Sender::new(url.into_iter().map(|url| (0, url)).collect());
        let rank = rank(node.id());
        let rounds = Rounds::default();
        Self { table, numbers, dice, subscribed, node: node.clone(), rank, urls, metrics, rounds }
    }

    pub(super) fn has_broker(&self) -> bool {
        self.read().has_broker()
    }

    /// Whether this node has the reader role in a closed mesh. Other servers then drop its
    /// messages.
    pub(super) fn is_reader(&self) -> bool {
        !self.node.may_write(&self.node.id())
    }

    fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn count(&self, kind: Kind, change: i64) {
        match kind {
            Kind::Client => _ = self.metrics.clients.inc_by(change),
            Kind::Route(_) | Kind::ReaderRoute => _ = self.metrics.routes.inc_by(change),
            Kind::Internal | Kind::Private | Kind::ReadOnly(_) => {}
        }
    }

    fn write(&self) -> RwLockWriteGuard<'_, Table> {
        self.table.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Relaxed)
    }

    /// Returns a random number below `bound`, which must not be 0.
    fn draw(&self, bound: usize) -> usize {
        self.dice.hash_one(self.next_number()) as usize % bound
    }

    /// Adds a connection. A route is sent the current local subscriptions, and all later changes.
    pub(super) fn connect(&self, kind: Kind) -> Connection {
        let id = self.next_number();
        let connection =
            Connection { id, outbox: Arc::default(), kind, takes_headers: false, has_echo: true };
        if connection.is_route() {
            self.write().add_route(&connection);
        }
        self.count(kind, 1);
        connection
    }

    pub(super) fn disconnect(&self, connection: &Connection) {
        self.write().remove_connection(connection.id);
        self.count(connection.kind, -1);
    }

    /// Updates the record of which broker each server uses. If this server's broker changes,
    /// announces that on all routes.
    pub(super) fn with_brokers<T>(&self, change: impl FnOnce(&mut Brokers) -> T) -> T {
        self.write().with_brokers(change)
    }

    /// Adds a subscription, unless the connection has one with this sid.
    pub(super) fn subscribe(
        &self,
        connection: &Connection,
        sid: &[u8],
        pattern: &[u8],
        queue: Option<&[u8]>,
    ) -> Result<(), Refusal> {
        if !is_pattern(pattern) {
            return Err(Refusal::InvalidSubject);
        }
        self.write().insert(Subscription {
            number: self.next_number(),
            connection: connection.clone(),
            sid: sid.into(),
            pattern: pattern.into(),
            group: queue.unwrap_or_default().into(),
            delivered: 0.into(),
            limit: u64::MAX.into(),
        })?;
        self.subscribed(pattern).notify_waiters();
        Ok(())
    }

    /// Removes a subscription once it has received `after` messages in total.
    pub(super) fn unsubscribe(&self, connection: &Connection, sid: &[u8], after: u64) {
        let mut table = self.write();
        let Some(subscription) = table.find(connection.id, sid) else { return };
        match subscription.delivered.load(Relaxed) < after {
            true => subscription.limit.store(after, Relaxed),
            false => table.remove(&subscription),
        }
    }

    /// Waits until the other servers have processed this server's subscriptions, for at most
    /// [`FLUSH_TIMEOUT`].
    pub(super) async fn flush_routes(&self) {
        let pings: Vec<_> = self.read().routes().map(|route| route.ping()).collect();
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, futures::future::join_all(pings)).await;
    }

    /// Returns a [`Notify`] that fires on each new subscription to `subject`. It is shared with
    /// other subjects, so expect spurious wakeups.
    pub(super) fn subscribed(&self, subject: &[u8]) -> &Notify {
        &self.subscribed[self.dice.hash_one(subject) as usize % self.subscribed.len()]
    }

    /// Whether `sender` can reach a client subscription to `subject` that satisfies `is`. Clients
    /// of nodes with the reader role only get copies of messages, so their subscriptions count only
    /// if `sender` is the read-only internal client that serves their node.
    fn any(&self, sender: &Connection, subject: &[u8], is: impl Fn(&Subscription) -> bool) -> bool {
        let mut is_found = false;
        self.read().visit(sender, subject, |subscription| {
            let counts = match subscription.connection.kind {
                Kind::Client | Kind::Route(_) => true,
                _ => matches!(sender.kind, Kind::ReadOnly(_)),
            };
            is_found |= counts && is(subscription);
        });
        is_found
    }

    /// Whether any client would receive a message from `sender` on `subject`.
    pub(super) fn has_interest(&self, sender: &Connection, subject: &[u8]) -> bool {
        self.any(sender, subject, |_| true)
    }

    /// Whether a client that `sender` can reach subscribes to exactly `subject` in the queue group
    /// `group` (empty for no group).
    pub(super) fn is_bound(&self, sender: &Connection, subject: &[u8], group: &[u8]) -> bool {
        self.any(sender, subject, |found| *found.pattern == *subject && *found.group == *group)
    }

    /// Whether rendezvous hashing assigns `key` to this server, among the servers that use the same
    /// broker as `sender`.
    pub(super) fn is_chosen(&self, sender: &Connection, key: u64) -> bool {
        !self.any(sender, b"$JS.API.INFO", |found| {
            *found.group == *BROKER_GROUP.as_bytes()
                && found.connection.affinity(key) > affinity(self.rank, key)
        })
    }

    /// Delivers a message: to each subscription, once to each route, and once to each queue group.
    pub(super) fn publish(
        &self,
        sender: &Connection,
        message: &Message<'_>,
        audience: Audience<'_>,
    ) -> Delivery {
        let mut delivery = Delivery::default();
        let mut members = Vec::new();
        // The routes to forward the message to, each with its list of queue groups.
        let mut routes = BTreeMap::<u64, (&Connection, Vec<u8>)>::new();
        let table = self.read();
        table.visit(sender, message.subject, |subscription| {
            let to = &subscription.connection;
            let group = &*subscription.group;
            let is_meant = match audience {
                Audience::All => sender.has_echo || to.id != sender.id,
                Audience::Groups(groups) => !to.is_route() && groups.binary_search(&group).is_ok(),
                Audience::Sender => to.id == sender.id,
                Audience::Servers => group == BROKER_GROUP.as_bytes(),
            };
            match (is_meant, group, to.is_route()) {
                (false, ..) => {}
                (true, [], false) => _ = delivery.give(subscription, message),
                (true, [], true) => _ = routes.entry(to.id).or_insert_with(|| (to, vec![b' '])),
                (true, ..) => members.push(subscription),
            }
        });
        members.sort_by_key(|&member| (&member.group, member.connection.is_route()));
        let is_shared = !matches!(audience, Audience::Servers);
        for group in members.chunk_by(|one, other| is_shared && one.group == other.group) {
            if let Some(member) = self.share(sender, group, |near| delivery.give(near, message)) {
                let to = &member.connection;
                let (_, groups) = routes.entry(to.id).or_insert((to, Vec::new()));
                groups.extend(member.group.iter().chain(b" "));
            }
        }
        for (to, groups) in routes.into_values() {
            delivery.push(to, |out| message.write_to_route(out, &groups));
        }
        drop(table);
        delivery.spent.drain(..).for_each(|subscription| self.write().remove(&subscription));
        delivery
    }

    /// Delivers a message to one local member of a queue group, or returns the remote member to
    /// forward it to. Local members must come first in `group`.
    fn share<'a>(
        &self,
        sender: &Connection,
        group: &[&'a Arc<Subscription>],
        mut give: impl FnMut(&Arc<Subscription>) -> bool,
    ) -> Option<&'a Subscription> {
        let (near, far) = group.split_at(group.partition_point(|one| !one.connection.is_route()));
        let is_for_broker = is_broker_group(&group[0].group);
        // Prefer queue group members on the publisher's own server. Deliveries from a stream have
        // no such preference, since every server has the stream, and are spread over all members.
        let is_spread = near.is_empty() || (sender.kind == Kind::Internal && !is_for_broker);
        let drawn = self.draw(if is_spread { group.len() } else { near.len() });
        let mut order = near.iter().cycle().skip(drawn).take(near.len());
        if (drawn < near.len() && order.any(|member| give(member))) || far.is_empty() {
            return None;
        }
        let member = match is_for_broker {
            // Send all of a client's broker requests through one server, to keep their order.
            true => far.iter().max_by_key(|member| member.connection.affinity(sender.id))?,
            false => &far[self.draw(far.len())],
        };
        Some(member)
    }
}
