//! Who gets which messages: this door's clients, its own parts, and the other doors.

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
    metrics::Metrics,
    outbox::Outbox,
    protocol::{Message, Refusal},
};
use crate::subjects::is_pattern;

const FLUSH: Duration = Duration::from_millis(500);
/// What the queue groups of the doors' own subscriptions to the broker begin with.
pub(super) const BROKER_GROUP: &str = "$JS";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Client,
    /// Another door, with its [rank].
    Route(u64),
    /// The door of a closed mesh's reader. It gets copies of messages, and what it sends reaches
    /// only its [`ReadOnly`](Self::ReadOnly) part.
    ReaderRoute,
    /// A part of this door that serves the clients of all doors.
    Internal,
    /// A part of this door that serves only its own clients.
    Private,
    /// A part of this door that serves only the reader's route with this id.
    ReadOnly(u64),
}

/// Whether a queue group is one of the broker's.
pub(super) fn is_broker_group(name: &[u8]) -> bool {
    name.strip_prefix(BROKER_GROUP.as_bytes()).is_some_and(|rest| matches!(rest, [] | [b'.', ..]))
}

/// Derives a door's rank from its peer id.
pub(super) fn rank(peer: PeerId) -> u64 {
    peer.to_bytes().last_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Returns a door's weight for a key, in rendezvous hashing.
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
    /// Whether it gets its own messages.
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
    /// All of the mesh, with one member of each queue group.
    All,
    /// Those of this door's clients in these sorted groups, where the empty name stands for none.
    Groups(&'a [&'a [u8]]),
    /// Those of the sender.
    Sender,
}

/// What became of a message.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    pub(super) has_receiver: bool,
    /// A receiver that the sender should wait for.
    pub(super) congested: Option<Connection>,
    /// The subscriptions that have had their last message.
    spent: Vec<Arc<Subscription>>,
}

#[derive(Debug)]
pub(super) struct Router {
    table: RwLock<Table>,
    numbers: AtomicU64,
    dice: RandomState,
    /// Notified of new subscriptions, by the hash of their pattern.
    subscribed: [Notify; 256],
    node: Node,
    pub(super) rank: u64,
    /// The addresses that doors advertise, by the id of their route, or 0 for this one.
    pub(super) urls: watch::Sender<BTreeMap<u64, String>>,
    pub(super) metrics: Arc<Metrics>,
}

impl Delivery {
    /// Writes to a connection. Returns whether it is still there.
    fn push(&mut self, to: &Connection, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        let Some(is_congested) = to.outbox.push(write) else { return false };
        if is_congested {
            self.congested = Some(to.clone());
        }
        self.has_receiver = true;
        true
    }

    /// Gives a client's subscription a message, unless it has had its last. Returns whether it did.
    fn give(&mut self, to: &Arc<Subscription>, message: &Message<'_>) -> bool {
        if to.connection.kind != Kind::Client {
            // It is read as a route is, with the sid for the groups, and is never cut off.
            return message.alias.is_none()
                && !to.connection.outbox.is_nearly_full()
                && self.push(&to.connection, |out| message.write_to_route(out, &to.sid));
        }
        let (count, limit) = (to.delivered.fetch_add(1, Relaxed) + 1, to.limit.load(Relaxed));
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
        let (table, numbers, dice) = (RwLock::default(), 1.into(), RandomState::new());
        let subscribed = std::array::from_fn(|_| Notify::new());
        let urls = watch::Sender::new(url.into_iter().map(|url| (0, url)).collect());
        let rank = rank(node.id());
        Self { table, numbers, dice, subscribed, node: node.clone(), rank, urls, metrics }
    }

    /// Whether this node is a reader of a closed mesh, whose messages the other doors drop.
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

    /// Draws a number below a bound, which isn't 0.
    fn draw(&self, bound: usize) -> usize {
        self.dice.hash_one(self.next_number()) as usize % bound
    }

    /// Adds a connection. A route is told what this door's clients want, now and from now on.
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

    /// Changes what is known of the doors' brokers. The others are told if this door's has changed.
    pub(super) fn with_brokers<T>(&self, change: impl FnOnce(&mut Brokers) -> T) -> T {
        self.write().with_brokers(change)
    }

    /// Adds a subscription, unless the connection has one with this sid.
    pub(super) fn subscribe(
        &self,
        connection: &Connection,
        sid: &[u8],
        (pattern, queue): (&[u8], Option<&[u8]>),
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

    /// Ends a subscription once it has had this many messages in all.
    pub(super) fn unsubscribe(&self, connection: &Connection, sid: &[u8], after: u64) {
        let mut table = self.write();
        let Some(subscription) = table.find(connection.id, sid) else { return };
        match subscription.delivered.load(Relaxed) < after {
            true => subscription.limit.store(after, Relaxed),
            false => table.remove(&subscription),
        }
    }

    /// Waits until the other doors know this one's subscriptions, but not long for a silent one.
    pub(super) async fn flush_routes(&self) {
        let pings: Vec<_> = self.read().routes().map(|route| route.ping()).collect();
        let _ = tokio::time::timeout(FLUSH, futures::future::join_all(pings)).await;
    }

    /// Returns what is notified of each subscription to a subject, and of some others.
    pub(super) fn subscribed(&self, subject: &[u8]) -> &Notify {
        &self.subscribed[self.dice.hash_one(subject) as usize % self.subscribed.len()]
    }

    /// Whether a sender has a client for a subject, with a subscription that meets a condition.
    /// A reader's clients only listen in, and count only for the part that serves them.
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

    /// Whether a client would get a sender's message on a subject.
    pub(super) fn has_interest(&self, sender: &Connection, subject: &[u8]) -> bool {
        self.any(sender, subject, |_| true)
    }

    /// Whether such a client subscribes to just this subject, in this queue group or in none.
    pub(super) fn is_bound(&self, sender: &Connection, subject: &[u8], group: &[u8]) -> bool {
        self.any(sender, subject, |found| *found.pattern == *subject && *found.group == *group)
    }

    /// Whether this is the one that a key falls to, of the doors that serve the sender's broker.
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
        let (mut delivery, mut members) = (Delivery::default(), Vec::new());
        // The routes that get it, each with its list of groups.
        let mut routes = BTreeMap::<u64, (&Connection, Vec<u8>)>::new();
        let table = self.read();
        table.visit(sender, message.subject, |subscription| {
            let to = &subscription.connection;
            let group = &*subscription.group;
            let is_meant = match audience {
                Audience::All => sender.has_echo || to.id != sender.id,
                Audience::Groups(groups) => !to.is_route() && groups.binary_search(&group).is_ok(),
                Audience::Sender => to.id == sender.id,
            };
            match (is_meant, group, to.is_route()) {
                (false, ..) => {}
                (true, [], false) => _ = delivery.give(subscription, message),
                (true, [], true) => _ = routes.entry(to.id).or_insert_with(|| (to, vec![b' '])),
                (true, ..) => members.push(subscription),
            }
        });
        members.sort_by_key(|&member| (&member.group, member.connection.is_route()));
        for group in members.chunk_by(|one, other| one.group == other.group) {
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

    /// Gives a message to one member of a queue group at this door, or returns the one at another
    /// door that is to get it. The members at this door come first in `group`.
    fn share<'a>(
        &self,
        sender: &Connection,
        group: &[&'a Arc<Subscription>],
        mut give: impl FnMut(&Arc<Subscription>) -> bool,
    ) -> Option<&'a Subscription> {
        let (near, far) = group.split_at(group.partition_point(|one| !one.connection.is_route()));
        let is_for_broker = is_broker_group(&group[0].group);
        // A publisher's own door is preferred. A stream is at all doors alike.
        let is_spread = near.is_empty() || (sender.kind == Kind::Internal && !is_for_broker);
        let drawn = self.draw(if is_spread { group.len() } else { near.len() });
        let mut order = near.iter().cycle().skip(drawn).take(near.len());
        if (drawn < near.len() && order.any(|member| give(member))) || far.is_empty() {
            return None;
        }
        let member = match is_for_broker {
            // A client's calls to the broker keep their order by going through one door.
            true => far.iter().max_by_key(|member| member.connection.affinity(sender.id))?,
            false => &far[self.draw(far.len())],
        };
        Some(member)
    }
}
