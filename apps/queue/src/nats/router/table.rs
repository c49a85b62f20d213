//! The table of local and remote subscriptions. It announces local ones to the other servers.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, atomic::AtomicU64},
};

use serde_json::json;

use super::{Connection, Kind, is_broker_group};
use crate::{
    nats::{
        brokers::Brokers,
        outbox::Outbox,
        protocol::{Refusal, write_line},
    },
    subjects::{Tree, tokens},
};

/// The maximum [weight](Subscription::weight) of the subscriptions of one client.
const CLIENT_BUDGET: usize = 128 << 20;
/// Three limits on the total weight of subscriptions: for all clients, for all routes, and for all
/// routes to nodes with the reader role.
const BUDGETS: [usize; 3] = [4 * CLIENT_BUDGET, 8 * CLIENT_BUDGET, 4 * CLIENT_BUDGET];

#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) number: u64,
    pub(super) connection: Connection,
    pub(super) sid: Box<[u8]>,
    pub(super) pattern: Box<[u8]>,
    /// The queue group, or empty if there is none.
    pub(super) group: Box<[u8]>,
    pub(super) delivered: AtomicU64,
    /// The number of messages after which the subscription is removed.
    pub(super) limit: AtomicU64,
}

/// A subscription as announced to other servers. All plain subscriptions to a pattern share one
/// announcement. Each queue group member has its own, so that other servers pick evenly among the
/// members.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Interest {
    pattern: Box<[u8]>,
    group: Box<[u8]>,
    member: Option<u64>,
}

/// The subscriptions of one connection.
#[derive(Debug, Default)]
struct Subscriber {
    by_sid: BTreeMap<Box<[u8]>, Arc<Subscription>>,
    weight: usize,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    tree: Tree<Arc<Subscription>>,
    subscribers: BTreeMap<u64, Subscriber>,
    /// The total subscription weight currently counted against each of the [`BUDGETS`].
    weights: [usize; 3],
    /// The announced local subscriptions, each with its sid on the routes and a reference count.
    interests: BTreeMap<Interest, (u64, usize)>,
    routes: BTreeMap<u64, Arc<Outbox>>,
    brokers: Brokers,
}

impl Subscription {
    /// Estimates the subscription's memory use. The lengths of the pattern and the group are
    /// multiplied by 16, so that all of a server's subscription announcements fit in the outbox of
    /// a new route.
    fn weight(&self) -> usize {
        let text = self.pattern.len() + self.group.len();
        512 * tokens(&self.pattern).count() + 16 * text + self.sid.len()
    }

    /// Returns the subscription's index into [`BUDGETS`].
    const fn budget(&self) -> usize {
        match self.connection.kind {
            Kind::Route(_) => 1,
            Kind::ReaderRoute => 2,
            _ => 0,
        }
    }

    /// Returns the interest to announce to other servers, or `None` if it isn't announced.
    fn interest(&self) -> Option<Interest> {
        self.connection.is_announced().then(|| Interest {
            pattern: self.pattern.clone(),
            group: self.group.clone(),
            member: (!self.group.is_empty()).then_some(self.number),
        })
    }
}

impl Interest {
    fn write(&self, out: &mut Vec<u8>, sid: u64) {
        write_line(out, &[b"SUB", &self.pattern, &self.group, sid.to_string().as_bytes()], &[]);
    }
}

impl Table {
    pub(super) fn routes(&self) -> impl Iterator<Item = &Arc<Outbox>> {
        self.routes.values()
    }

    pub(super) const fn has_broker(&self) -> bool {
        self.brokers.has_own()
    }

    fn announce(&self, write: impl Fn(&mut Vec<u8>)) {
        self.routes().for_each(|route| _ = route.push(&write));
    }

    fn write_claim(&self, out: &mut Vec<u8>) {
        let claim = json!({ "broker": self.brokers.own() }).to_string();
        write_line(out, &[b"CONNECT", claim.as_bytes()], &[]);
    }

    pub(super) fn add_route(&mut self, route: &Connection) {
        route.outbox.push(|out| {
            self.write_claim(out);
            self.interests.iter().for_each(|(interest, (sid, _))| interest.write(out, *sid));
        });
        self.routes.insert(route.id, Arc::clone(&route.outbox));
    }

    pub(super) fn remove_connection(&mut self, id: u64) {
        let own = self.subscribers.get(&id).map(|own| own.by_sid.clone());
        own.unwrap_or_default().values().for_each(|subscription| self.remove(subscription));
        self.subscribers.remove(&id);
        self.routes.remove(&id);
        self.brokers.on_closed(id);
    }

    pub(super) fn with_brokers<T>(&mut self, change: impl FnOnce(&mut Brokers) -> T) -> T {
        let before = self.brokers.own().clone();
        let result = change(&mut self.brokers);
        if *self.brokers.own() != before {
            self.announce(|out| self.write_claim(out));
        }
        result
    }

    pub(super) fn find(&self, connection: u64, sid: &[u8]) -> Option<Arc<Subscription>> {
        self.subscribers.get(&connection)?.by_sid.get(sid).cloned()
    }

    /// Adds a subscription, unless its connection has one with that sid.
    pub(super) fn insert(&mut self, new: Subscription) -> Result<(), Refusal> {
        let own = self.subscribers.entry(new.connection.id).or_default();
        let Entry::Vacant(vacant) = own.by_sid.entry(new.sid.clone()) else { return Ok(()) };
        let weight = new.weight();
        let total = &mut self.weights[new.budget()];
        let fits_client = new.connection.is_route() || own.weight + weight <= CLIENT_BUDGET;
        if !fits_client || *total + weight > BUDGETS[new.budget()] {
            return Err(Refusal::ManySubscriptions);
        }
        own.weight += weight;
        *total += weight;
        let new = Arc::clone(vacant.insert(Arc::new(new)));
        self.tree.insert(&new.pattern, new.number, Arc::clone(&new));
        if let Some(interest) = new.interest() {
            let (_, count) = self.interests.entry(interest.clone()).or_insert((new.number, 0));
            *count += 1;
            if *count == 1 {
                self.announce(|out| interest.write(out, new.number));
            }
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, old: &Subscription) {
        let Some(own) = self.subscribers.get_mut(&old.connection.id) else { return };
        if own.by_sid.get(&old.sid).is_none_or(|known| known.number != old.number) {
            return;
        }
        own.by_sid.remove(&old.sid);
        own.weight -= old.weight();
        self.weights[old.budget()] -= old.weight();
        self.tree.remove(&old.pattern, old.number);
        let Some(interest) = old.interest() else { return };
        let Some((announced, count)) = self.interests.get_mut(&interest) else { return };
        *count -= 1;
        if *count == 0 {
            let sid = announced.to_string();
            self.interests.remove(&interest);
            self.announce(|out| write_line(out, &[b"UNSUB", sid.as_bytes()], &[]));
        }
    }

    /// Visits the subscriptions to a subject that a sender may reach.
    pub(super) fn visit<'a>(
        &'a self,
        sender: &Connection,
        subject: &[u8],
        mut visit: impl FnMut(&'a Arc<Subscription>),
    ) {
        self.tree.visit(subject, |subscription| {
            if self.reaches(sender, subscription) {
                visit(subscription);
            }
        });
    }

    /// Whether a sender may reach a subscription. This stops reader nodes from writing, hides
    /// private internal clients from other servers, and isolates different brokers.
    fn reaches(&self, sender: &Connection, subscription: &Subscription) -> bool {
        let to = &subscription.connection;
        match (sender.kind, to.kind) {
            (Kind::ReadOnly(route), _) => to.id == route,
            (Kind::ReaderRoute, kind) => kind == Kind::ReadOnly(sender.id),
            (_, Kind::ReadOnly(_)) => false,
            (kind, Kind::Private) => kind == Kind::Client,
            (Kind::Route(_), Kind::Internal) => !self.brokers.is_foreign(sender.id),
            (Kind::Internal, Kind::Route(_)) => !self.brokers.is_foreign(to.id),
            (_, Kind::Route(_)) if is_broker_group(&subscription.group) => {
                !self.brokers.is_foreign(to.id)
            }
            _ => true,
        }
    }
}
