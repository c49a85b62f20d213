//! Who wants which messages: this door's clients, and the other doors.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    hash::{BuildHasher as _, RandomState},
    sync::{
        Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use aether_mesh::{Node, PeerId};
use tokio::sync::{Notify, watch};

use super::{
    metrics::Metrics,
    outbox::Outbox,
    protocol::{Message, Refusal, write_line},
};
use crate::subjects::{Tree, is_pattern, tokens};

/// The maximum [weight] of the subscriptions of one client, of all clients, and of all routes.
const CLIENT_BUDGET: usize = 128 << 20;
const DOOR_BUDGET: usize = 4 * CLIENT_BUDGET;
const ROUTES_BUDGET: usize = 2 * DOOR_BUDGET;
const FLUSH: Duration = Duration::from_millis(500);
/// What the queue groups of the doors' own subscriptions to the broker begin with.
pub(super) const BROKER_GROUP: &str = "$JS";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Client,
    /// Another door, with its [rank].
    Route(u64),
    /// A part of this door that serves the clients of all doors.
    Internal,
    /// A part of this door that serves only its own clients.
    Private,
}

/// Returns the number by which all doors know one.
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
        matches!(self.kind, Kind::Route(_))
    }

    const fn is_announced(&self) -> bool {
        matches!(self.kind, Kind::Client | Kind::Internal)
    }

    const fn affinity(&self, key: u64) -> u64 {
        if let Kind::Route(rank) = self.kind { affinity(rank, key) } else { 0 }
    }
}

/// A pattern, and a queue group if any.
type Interest = (Box<[u8]>, Option<Box<[u8]>>);

#[derive(Debug)]
struct Subscription {
    number: u64,
    connection: Connection,
    sid: Box<[u8]>,
    interest: Interest,
    delivered: AtomicU64,
    /// The number of messages after which it ends.
    limit: AtomicU64,
}

/// The subscriptions of one connection.
#[derive(Debug, Default)]
struct Subscriber {
    by_sid: BTreeMap<Box<[u8]>, Arc<Subscription>>,
    weight: usize,
}

#[derive(Debug, Default)]
struct Table {
    tree: Tree<Arc<Subscription>>,
    subscribers: BTreeMap<u64, Subscriber>,
    /// The weight of all clients' subscriptions, and of all routes'.
    weights: [usize; 2],
    /// What this door's clients want: its sid on the routes, and how many want it.
    interests: BTreeMap<Interest, (u64, usize)>,
    routes: BTreeMap<u64, Arc<Outbox>>,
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
    pub(super) rank: u64,
    /// The addresses that doors advertise, by the id of their route, or 0 for this one.
    pub(super) urls: watch::Sender<BTreeMap<u64, String>>,
    pub(super) metrics: Arc<Metrics>,
}

/// Returns roughly the memory that a subscription may take. Its text counts sixteenfold, so that a
/// door's interests always fit in the outbox of a new route.
fn weight(sid: &[u8], (pattern, queue): &Interest) -> usize {
    let text = pattern.len() + queue.as_deref().map_or(0, <[u8]>::len);
    512 * tokens(pattern).count() + 16 * text + sid.len()
}

fn write_interest(out: &mut Vec<u8>, (pattern, queue): &Interest, sid: u64) {
    let (queue, sid) = (queue.as_deref().unwrap_or_default(), sid.to_string());
    write_line(out, &[b"SUB", pattern, queue, sid.as_bytes()], &[]);
}

impl Table {
    fn announce(&self, write: impl Fn(&mut Vec<u8>)) {
        self.routes.values().for_each(|route| _ = route.push(&write));
    }

    fn remove(&mut self, subscription: &Subscription) {
        let Subscription { number, connection, sid, interest, .. } = subscription;
        let Some(own) = self.subscribers.get_mut(&connection.id) else { return };
        if own.by_sid.get(sid).is_none_or(|known| known.number != *number) {
            return;
        }
        own.by_sid.remove(sid);
        own.weight -= weight(sid, interest);
        self.weights[usize::from(connection.is_route())] -= weight(sid, interest);
        self.tree.remove(&interest.0, *number);
        let wanted = self.interests.get_mut(interest).filter(|_| connection.is_announced());
        let Some((announced, count)) = wanted else { return };
        *count -= 1;
        if *count == 0 {
            let sid = announced.to_string();
            self.interests.remove(interest);
            self.announce(|out| write_line(out, &[b"UNSUB", sid.as_bytes()], &[]));
        }
    }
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
        if let Kind::Internal | Kind::Private = to.connection.kind {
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
        Self { table, numbers, dice, subscribed, urls, rank: rank(node.id()), metrics }
    }

    fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn count(&self, kind: Kind, change: i64) {
        match kind {
            Kind::Client => _ = self.metrics.clients.inc_by(change),
            Kind::Route(_) => _ = self.metrics.routes.inc_by(change),
            Kind::Internal | Kind::Private => {}
        }
    }

    fn write(&self) -> RwLockWriteGuard<'_, Table> {
        self.table.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Relaxed)
    }

    /// Adds a connection. A route is told what this door's clients want, now and from now on.
    pub(super) fn connect(&self, kind: Kind) -> Connection {
        let (id, outbox) = (self.next_number(), Arc::<Outbox>::default());
        if let Kind::Route(_) = kind {
            let mut table = self.write();
            let all = || table.interests.iter();
            outbox.push(|out| all().for_each(|(it, (sid, _))| write_interest(out, it, *sid)));
            table.routes.insert(id, Arc::clone(&outbox));
        }
        self.count(kind, 1);
        Connection { id, outbox, kind, takes_headers: false, has_echo: true }
    }

    pub(super) fn disconnect(&self, connection: &Connection) {
        let mut table = self.write();
        let own = table.subscribers.get(&connection.id).map(|own| own.by_sid.clone());
        own.unwrap_or_default().values().for_each(|subscription| table.remove(subscription));
        table.subscribers.remove(&connection.id);
        table.routes.remove(&connection.id);
        self.count(connection.kind, -1);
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
        let (number, interest): (_, Interest) =
            (self.next_number(), (pattern.into(), queue.map(Into::into)));
        let table = &mut *self.write();
        let (own, weight) =
            (table.subscribers.entry(connection.id).or_default(), weight(sid, &interest));
        let Entry::Vacant(vacant) = own.by_sid.entry(sid.into()) else { return Ok(()) };
        let total = &mut table.weights[usize::from(connection.is_route())];
        let room = match connection.is_route() {
            true => ROUTES_BUDGET - *total,
            false => (CLIENT_BUDGET - own.weight).min(DOOR_BUDGET - *total),
        };
        if weight > room {
            return Err(Refusal::ManySubscriptions);
        }
        own.weight += weight;
        *total += weight;
        let subscription = vacant.insert(Arc::new(Subscription {
            number,
            connection: connection.clone(),
            sid: sid.into(),
            interest: interest.clone(),
            delivered: 0.into(),
            limit: u64::MAX.into(),
        }));
        table.tree.insert(pattern, number, Arc::clone(subscription));
        self.subscribed(pattern).notify_waiters();
        if connection.is_announced() {
            let (_, count) = table.interests.entry(interest.clone()).or_insert((number, 0));
            *count += 1;
            if *count == 1 {
                table.announce(|out| write_interest(out, &interest, number));
            }
        }
        Ok(())
    }

    /// Ends a subscription once it has had this many messages in all.
    pub(super) fn unsubscribe(&self, connection: &Connection, sid: &[u8], after: u64) {
        let mut table = self.write();
        match table.subscribers.get(&connection.id).and_then(|own| own.by_sid.get(sid)).cloned() {
            Some(it) if it.delivered.load(Relaxed) < after => it.limit.store(after, Relaxed),
            Some(it) => table.remove(&it),
            None => {}
        }
    }

    /// Waits until the other doors know this one's subscriptions, but not long for a silent one.
    pub(super) async fn flush_routes(&self) {
        let pings: Vec<_> = self.read().routes.values().map(|route| route.ping()).collect();
        let _ = tokio::time::timeout(FLUSH, futures::future::join_all(pings)).await;
    }

    /// Returns what is notified of each subscription to a subject, and of some others.
    pub(super) fn subscribed(&self, subject: &[u8]) -> &Notify {
        &self.subscribed[self.dice.hash_one(subject) as usize % self.subscribed.len()]
    }

    fn any(&self, subject: &[u8], is: impl Fn(&Subscription) -> bool) -> bool {
        let mut is_found = false;
        self.read().tree.visit(subject, |it| is_found |= is(it));
        is_found
    }

    /// Whether a client would get a message on a subject.
    pub(super) fn has_interest(&self, subject: &[u8]) -> bool {
        self.any(subject, |it| it.connection.kind == Kind::Client || it.connection.is_route())
    }

    /// Whether a client subscribes to just this subject, in this queue group.
    pub(super) fn is_bound(&self, subject: &[u8], queue: Option<&[u8]>) -> bool {
        self.any(subject, |it| *it.interest.0 == *subject && it.interest.1.as_deref() == queue)
    }

    /// Whether this is the one that a key falls to, of the doors that serve the broker.
    pub(super) fn is_chosen(&self, key: u64) -> bool {
        !self.any(b"$JS.API.INFO", |it| {
            it.interest.1.as_deref() == Some(BROKER_GROUP.as_bytes())
                && it.connection.affinity(key) > affinity(self.rank, key)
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
        table.tree.visit(message.subject, |subscription| {
            let to = &subscription.connection;
            let group = subscription.interest.1.as_deref().unwrap_or_default();
            let is_meant = match audience {
                Audience::All => sender.has_echo || to.id != sender.id,
                Audience::Groups(groups) => !to.is_route() && groups.binary_search(&group).is_ok(),
                Audience::Sender => to.id == sender.id,
            };
            match (is_meant, group, to.is_route()) {
                (false, ..) => {}
                (true, [], false) => _ = delivery.give(subscription, message),
                (true, [], true) => _ = routes.entry(to.id).or_insert_with(|| (to, vec![b' '])),
                (true, ..) => members.push((group, to.is_route(), subscription)),
            }
        });
        members.sort_by_key(|(group, is_route, _)| (*group, *is_route));
        for group in members.chunk_by(|one, other| one.0 == other.0) {
            // A member at this door is preferred, and drawn at random from its like.
            let draw = self.dice.hash_one(self.next_number()) as usize;
            let (near, far) = group.split_at(group.partition_point(|(_, is_route, _)| !is_route));
            let mut order = near.iter().cycle().skip(draw % near.len().max(1)).take(near.len());
            if !order.any(|(.., member)| delivery.give(member, message)) && !far.is_empty() {
                // A client's calls to the broker keep their order by going through one door.
                let steady = far.iter().filter(|it| it.0.starts_with(BROKER_GROUP.as_bytes()));
                let steady = steady.max_by_key(|it| it.2.connection.affinity(sender.id));
                let (name, _, member) = *steady.unwrap_or(&far[draw % far.len()]);
                let to = &member.connection;
                routes.entry(to.id).or_insert((to, Vec::new())).1.extend(name.iter().chain(b" "));
            }
        }
        for (to, groups) in routes.into_values() {
            delivery.push(to, |out| message.write_to_route(out, &groups));
        }
        drop(table);
        delivery.spent.drain(..).for_each(|subscription| self.write().remove(&subscription));
        delivery
    }
}
