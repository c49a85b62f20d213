//! The in-memory response store, and the collapsing of requests.

use std::{
    collections::{BTreeMap, VecDeque},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::SystemTime,
};

use futures::future::BoxFuture;
use http::{HeaderMap, StatusCode};
use tokio::sync::watch;

use crate::{
    body::SharedBody,
    eviction::Rows,
    purge::Purge,
    rules::{freshness::Policy, storing::Audience, vary::Selection},
};

/// Memory used by a response in addition to its headers and body, in bytes.
const OVERHEAD: u64 = 512;
/// Number of recent purges retained to check in-flight responses against. Overflow is safe: a
/// response requested before the oldest retained purge isn't stored.
const MAX_PURGES: usize = 1024;

/// A stored response.
#[derive(Clone)]
pub(crate) struct Stored {
    pub(crate) status: StatusCode,
    pub(crate) fields: HeaderMap,
    pub(crate) selection: Selection,
    /// The path as requested, if it wasn't in normal form. The origin may tell spellings apart, so
    /// the response matches only requests with the same spelling.
    pub(crate) spelling: Option<Arc<str>>,
    /// The scheme and host that the origin was told, if any. It matches only requests with those.
    pub(crate) base: Option<Arc<str>>,
    /// A number that tells this body from earlier ones at its URL, for rows derived from it.
    pub(crate) generation: u64,
    /// The layout of a body that is stored in slices. `content` is empty then.
    pub(crate) slices: Option<Slices>,
    pub(crate) audience: Audience,
    pub(crate) policy: Policy,
    pub(crate) content: Arc<SharedBody>,
    /// Body length in bytes, as declared or as received.
    pub(crate) len: Option<u64>,
    /// Tags by which the response can be purged.
    pub(crate) tags: Arc<[String]>,
    /// The body's name in the disk tier, if it is stored separately.
    #[cfg_attr(not(feature = "mesh"), expect(dead_code, reason = "only a disk is a depot"))]
    pub(crate) name: Option<Arc<str>>,
}

/// The layout of a body that is too large for one row. Lengths are in bytes.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
pub(crate) struct Slices {
    pub(crate) total: u64,
    pub(crate) each: u64,
}

/// Persistent storage for responses. It may lose them, in which case they are refetched.
pub(crate) trait DiskTier: Send + Sync {
    /// Stores a body separately if it needs that, and returns its name.
    fn hold(&self, body: Arc<SharedBody>) -> BoxFuture<'_, Option<Arc<str>>>;

    /// Replaces the responses stored under `key`. Doesn't wait for the disk.
    fn write(&self, key: &Arc<str>, stored: &[Arc<Stored>]);

    /// Loads the responses stored under `key`.
    fn find(&self, key: &Arc<str>) -> BoxFuture<'_, Vec<Arc<Stored>>>;

    /// Removes all responses that match a purge, including those not in memory.
    fn purge(&self, purge: &Purge);
}

impl Stored {
    /// Whether this response may be served if the origin fails. A stored 5xx wouldn't help.
    pub(crate) fn may_serve_stale(&self, now: SystemTime) -> bool {
        !self.status.is_server_error() && self.policy.stands_in(now)
    }

    /// Whether this response matches the same requests as `other`, and so replaces it.
    fn replaces(&self, other: &Self) -> bool {
        (&self.selection, &self.spelling) == (&other.selection, &other.spelling)
            && (self.base == other.base || self.base.is_none() || other.base.is_none())
    }

    fn weight(&self) -> u64 {
        let fields = self.fields.iter().map(|(name, value)| name.as_str().len() + value.len());
        let tags = self.tags.iter().map(String::len);
        let names: usize = self.spelling.iter().chain(&self.base).map(|it| it.len()).sum();
        let small = fields.chain(tags).sum::<usize>() + self.selection.len() + names;
        self.len.unwrap_or_default() + u64::try_from(small).unwrap_or(u64::MAX) + OVERHEAD
    }
}

/// The cache's state for one URL.
#[derive(Clone)]
pub(crate) enum Row {
    /// The stored variants, newest first, and their total weight.
    Stored(Arc<[Arc<Stored>]>, u64),
    /// The URL is uncacheable, so its requests aren't collapsed until this time.
    Bypass(SystemTime),
    /// Only partial responses were seen so far. A full one could be stored for this audience.
    Partial(Audience),
}

impl Row {
    /// Returns the widest audience for which the URL is cacheable; anonymous if unknown.
    pub(crate) fn audience(&self) -> Audience {
        match self {
            Self::Stored(known, _) => known.iter().map(|it| it.audience).max(),
            Self::Bypass(_) => None,
            Self::Partial(audience) => Some(*audience),
        }
        .unwrap_or(Audience::Strangers)
    }

    /// Returns the row's size in bytes.
    pub(crate) const fn weight(&self) -> u64 {
        match self {
            Self::Stored(_, weight) => *weight,
            Self::Bypass(_) | Self::Partial(_) => 64,
        }
    }
}

/// The responses in memory, and the origin requests in flight.
pub(crate) struct ResponseStore {
    rows: Box<dyn Rows>,
    variants: usize,
    disk: Option<Box<dyn DiskTier>>,
    in_flight: Mutex<InFlight>,
}

/// A receiver for a flight's outcome. The channel closes when the flight ends.
pub(crate) type FlightReceiver = watch::Receiver<FlightOutcome>;

/// The outcome of a flight, shared with the requests that wait for it.
#[derive(Clone)]
pub(crate) enum FlightOutcome {
    /// Nothing to share: waiters may find the response in the store.
    Nothing,
    /// The origin failed.
    Failed(StatusCode),
    /// A response for the waiting requests of the client at this address. Nothing says that it is
    /// the same for others.
    Shared(Arc<Stored>, Option<IpAddr>),
}

/// A request's role in fetching a URL.
pub(crate) enum FlightRole {
    /// The caller must fetch the URL.
    Leader(Flight),
    /// A fetch is already in flight, and the caller can wait for it.
    Follower(FlightReceiver),
    /// A response has been stored since the caller's lookup.
    Changed,
}

#[derive(Default)]
struct InFlight {
    /// The flights that requests can wait for, by cache key.
    flights: BTreeMap<Arc<str>, FlightReceiver>,
    /// Total number of purges so far.
    generation: u64,
    /// The most recent purges, with their sequence numbers.
    purges: VecDeque<(u64, Purge)>,
}

impl ResponseStore {
    pub(crate) fn new(
        rows: Box<dyn Rows>,
        variants: usize,
        disk: Option<Box<dyn DiskTier>>,
    ) -> Self {
        Self { rows, variants, disk, in_flight: Mutex::default() }
    }

    fn in_flight(&self) -> MutexGuard<'_, InFlight> {
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn get(&self, key: &str) -> Option<Row> {
        self.rows.get(key)
    }

    /// Returns the number of URLs and their total size in bytes.
    pub(crate) fn size(&self) -> (usize, u64) {
        self.rows.size()
    }

    /// Starts or joins the flight for `key`, unless its row has changed from `known`.
    pub(crate) fn join_flight(self: &Arc<Self>, key: &Arc<str>, known: Option<&Row>) -> FlightRole {
        let mut in_flight = self.in_flight();
        if let Some(receiver) = in_flight.flights.get(key) {
            return FlightRole::Follower(receiver.clone());
        }
        let is_same = match (known, &self.rows.peek(key)) {
            (Some(Row::Stored(known, _)), Some(Row::Stored(now, _))) => Arc::ptr_eq(known, now),
            (_, Some(Row::Stored(..))) => false,
            _ => true,
        };
        if !is_same {
            return FlightRole::Changed;
        }
        let (sender, receiver) = watch::channel(FlightOutcome::Nothing);
        in_flight.flights.insert(key.clone(), receiver);
        let generation = in_flight.generation;
        drop(in_flight);
        let sender = Some(sender);
        FlightRole::Leader(Flight { store: self.clone(), key: key.clone(), generation, sender })
    }

    /// Starts a flight for a single client, which other requests can't join.
    pub(crate) fn solo_flight(self: &Arc<Self>, key: &Arc<str>) -> Flight {
        let generation = self.in_flight().generation;
        Flight { store: self.clone(), key: key.clone(), generation, sender: None }
    }

    /// Returns the disk tier, if any.
    pub(crate) fn disk(&self) -> Option<&dyn DiskTier> {
        self.disk.as_deref()
    }

    fn insert(&self, key: &Arc<str>, stored: Arc<Stored>) {
        let known = match self.rows.peek(key) {
            Some(Row::Stored(known, _)) => known,
            _ => Arc::default(),
        };
        let others = known.iter().filter(|it| !stored.replaces(it));
        let all = std::iter::once(&stored).chain(others).take(self.variants);
        let all: Arc<[_]> = all.cloned().collect();
        // An incomplete body isn't persisted yet.
        if let Some(disk) = self.disk().filter(|_| stored.content.len().is_some()) {
            disk.write(key, &all);
        }
        self.set_row(key, all);
    }

    fn set_row(&self, key: &Arc<str>, all: Arc<[Arc<Stored>]>) {
        let weight = all.iter().map(|it| it.weight()).sum();
        self.rows.insert(key.clone(), Row::Stored(all, weight));
    }

    /// Finalizes a response whose body has ended: updates its weight if it is retained, or else
    /// removes it. `name` is the body's name in the disk tier.
    pub(crate) fn finalize(
        &self,
        key: &Arc<str>,
        content: &Arc<SharedBody>,
        (is_retained, name): (bool, Option<Arc<str>>),
    ) {
        // The lock excludes concurrent writers.
        let _guard = self.in_flight();
        let Some(Row::Stored(known, _)) = self.rows.peek(key) else { return };
        let is_it = |it: &&Arc<Stored>| Arc::ptr_eq(&it.content, content);
        let Some(old) = known.iter().find(is_it) else { return };
        if is_retained {
            return self
                .insert(key, Arc::new(Stored { len: content.len(), name, ..(**old).clone() }));
        }
        self.replace(key, known.iter().filter(|it| !is_it(it)).cloned().collect());
    }

    fn replace(&self, key: &Arc<str>, left: Arc<[Arc<Stored>]>) {
        if let Some(disk) = self.disk() {
            disk.write(key, &left);
        }
        if left.is_empty() {
            self.rows.remove(key);
        } else {
            self.set_row(key, left);
        }
    }

    /// Removes the stored and in-flight responses that match a purge; a soft purge marks them for
    /// revalidation instead. Returns the number of stored responses affected.
    pub(crate) fn purge(&self, purge: &Purge, now: SystemTime) -> usize {
        let mut in_flight = self.in_flight();
        in_flight.generation += 1;
        let number = in_flight.generation;
        in_flight.purges.push_back((number, purge.clone()));
        if in_flight.purges.len() > MAX_PURGES {
            in_flight.purges.pop_front();
        }
        if let Some(disk) = self.disk() {
            disk.purge(purge);
        }
        let keys: Vec<Arc<str>> = match purge.address() {
            Some(key) => vec![Arc::from(key)],
            None => self.rows.keys(),
        };
        let mut count = 0;
        for key in keys {
            let Some(Row::Stored(known, _)) = self.rows.peek(&key) else { continue };
            let is_match = |it: &Stored| purge.matches(&key, &it.tags);
            let matched = known.iter().filter(|it| is_match(it)).count();
            if matched == 0 {
                continue;
            }
            // Slices and compressed copies are no responses of their own.
            count += if key.contains('#') { 0 } else { matched };
            let left = known.iter().filter_map(|it| match (is_match(it), purge.is_soft) {
                (false, _) => Some(it.clone()),
                (true, false) => None,
                (true, true) => {
                    let mut stored = (**it).clone();
                    stored.policy.expire(now);
                    Some(Arc::new(stored))
                }
            });
            self.replace(&key, left.collect());
        }
        count
    }
}

/// An origin request that other requests may wait for. Dropping it wakes them.
pub(crate) struct Flight {
    store: Arc<ResponseStore>,
    key: Arc<str>,
    /// The number of purges when the flight started.
    generation: u64,
    /// The channel to the waiters, or `None` for a solo flight.
    sender: Option<watch::Sender<FlightOutcome>>,
}

impl Flight {
    pub(crate) const fn key(&self) -> &Arc<str> {
        &self.key
    }

    pub(crate) const fn is_solo(&self) -> bool {
        self.sender.is_none()
    }

    fn is_purged(&self, in_flight: &InFlight, stored: &Stored) -> bool {
        let oldest = in_flight.purges.front().map_or(1, |(number, _)| *number);
        let mut missed =
            in_flight.purges.iter().skip_while(|(number, _)| *number <= self.generation);
        self.generation + 1 < oldest
            || missed.any(|(_, purge)| purge.matches(&self.key, &stored.tags))
    }

    /// Stores a response unless it was purged in flight, and returns whether it was stored.
    pub(crate) fn store(&self, stored: Arc<Stored>) -> bool {
        let in_flight = self.store.in_flight();
        let is_purged = self.is_purged(&in_flight, &stored);
        if !is_purged {
            self.store.insert(&self.key, stored);
        }
        !is_purged
    }

    /// Sends a response to the waiters unless it was purged in flight. Returns whether it was sent.
    pub(crate) fn share(&self, stored: &Arc<Stored>, client: Option<IpAddr>) -> bool {
        let is_purged = self.is_purged(&self.store.in_flight(), stored);
        if !is_purged {
            self.notify(FlightOutcome::Shared(stored.clone(), client));
        }
        !is_purged
    }

    /// Returns the URL's responses, which it loads from the disk tier unless they are in memory.
    pub(crate) async fn load(&self) -> Arc<[Arc<Stored>]> {
        let found = match self.store.disk() {
            Some(disk) => disk.find(&self.key).await,
            None => Vec::new(),
        };
        let in_flight = self.store.in_flight();
        // A solo flight may have been overtaken by one that stored a newer response.
        if let Some(Row::Stored(known, _)) = self.store.rows.peek(&self.key) {
            return known;
        }
        let found = found.into_iter().filter(|stored| !self.is_purged(&in_flight, stored));
        let found: Arc<[_]> = found.collect();
        if !found.is_empty() {
            self.store.set_row(&self.key, found.clone());
        }
        found
    }

    /// Sends the outcome to the waiters, so that they don't contact the origin too.
    pub(crate) fn notify(&self, outcome: FlightOutcome) {
        if let Some(sender) = &self.sender {
            sender.send_replace(outcome);
        }
    }

    /// Records a hint for the URL, unless a response is stored.
    pub(crate) fn set_hint(&self, row: Row) {
        let _guard = self.store.in_flight();
        if !matches!(self.store.rows.peek(&self.key), Some(Row::Stored(..))) {
            self.store.rows.insert(self.key.clone(), row);
        }
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        if !self.is_solo() {
            self.store.in_flight().flights.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use aether_mesh::proto::blob::Eviction;

    use super::*;
    use crate::{
        eviction::rows,
        rules::{
            control::Control,
            freshness::{Defaults, Times},
        },
    };

    #[test]
    fn nobody_asks_for_what_has_come_since_it_was_looked_for() {
        let (store, key) = (
            Arc::new(ResponseStore::new(rows(Eviction::default(), 1 << 20), 4, None)),
            Arc::<str>::from("a/"),
        );
        let (status, fields, now) = (StatusCode::OK, HeaderMap::new(), SystemTime::UNIX_EPOCH);
        let times = Times { asked: now, came: now };
        let policy = Policy::new(status, &fields, &Control::default(), times, Defaults::default());
        let (selection, content) = (Selection::default(), SharedBody::new(true));
        let stored = Stored {
            status,
            fields,
            selection,
            spelling: None,
            base: None,
            generation: 0,
            slices: None,
            audience: Audience::All,
            policy,
            content,
            len: None,
            tags: Arc::default(),
            name: None,
        };
        let FlightRole::Leader(flight) = store.join_flight(&key, None) else {
            panic!("nobody asks yet")
        };
        assert!(matches!(store.join_flight(&key, None), FlightRole::Follower(_)));
        assert!(flight.store(Arc::new(stored)));
        drop(flight);
        assert!(matches!(store.join_flight(&key, None), FlightRole::Changed));
        let known = store.get(&key);
        assert!(matches!(store.join_flight(&key, known.as_ref()), FlightRole::Leader(_)));
    }
}
