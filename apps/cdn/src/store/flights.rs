//! Request collapsing. A *flight* is a request to the origin that other requests wait for.

use std::{
    collections::{BTreeMap, VecDeque},
    net::IpAddr,
    sync::Arc,
    time::SystemTime,
};

use http::{HeaderValue, StatusCode};
use tokio::sync::watch;

use super::{ResponseStore, Row, Stored};
use crate::{clock::generation, purge::KeyPurge};

/// Number of recent purges retained to check in-flight responses against. Overflow is safe: a
/// response requested before the oldest retained purge isn't stored.
const MAX_PURGES: usize = 1024;

/// An id that distinguishes an origin fetch from other fetches of the same URL, even across
/// restarts.
pub(crate) type FlightId = u64;
/// The id of a solo flight: a fetch that neither waits for other fetches nor can be waited for.
pub(crate) const NO_FLIGHT: FlightId = 0;

/// The outcome of an origin fetch, shared with the requests that wait for it.
#[derive(Clone)]
pub(crate) enum FlightOutcome {
    /// Nothing to share: waiters may find the response in the store.
    Nothing,
    /// The response was purged in flight, so the waiters need another fetch.
    Purged,
    /// A response that was stored for reuse. The waiters get it even if the fetch took longer than
    /// its lifetime.
    Stored(Arc<Stored>),
    /// The origin failed.
    Failed(Arc<OriginFailure>),
    /// A response that is shared only with waiting requests from this client address, since other
    /// clients may get a different one.
    Shared(Arc<Stored>, Option<IpAddr>),
}

/// What the waiters of a failed fetch may be told.
pub(crate) struct OriginFailure {
    pub(crate) status: StatusCode,
    pub(crate) retry_after: Option<HeaderValue>,
    #[cfg_attr(not(feature = "mesh"), expect(dead_code, reason = "only other edges ask for it"))]
    pub(crate) at: SystemTime,
    /// The origin's error page, unless it is private.
    pub(crate) page: Option<Arc<Stored>>,
    /// The address of the client that caused the fetch.
    pub(crate) client: Option<IpAddr>,
}

/// A request's role in fetching a URL.
pub(crate) enum FlightRole {
    /// The caller must fetch the URL.
    Leader(Flight),
    /// A fetch is already in flight, and the caller can wait for it.
    Follower(Follower),
    /// A response has been stored since the caller's lookup.
    Changed,
}

/// A request that waits for another request's origin fetch.
pub(crate) struct Follower(watch::Receiver<FlightOutcome>);

impl Follower {
    pub(crate) async fn outcome(mut self) -> FlightOutcome {
        // The channel closes when the flight ends.
        while self.0.changed().await.is_ok() {}
        self.0.borrow().clone()
    }
}

/// An origin fetch that requests can wait for.
struct OpenFlight {
    id: FlightId,
    /// A hash of all that may give requests for one URL different responses.
    variant: u64,
    outcome: watch::Sender<FlightOutcome>,
}

#[derive(Default)]
pub(super) struct InFlight {
    /// The origin fetches that requests can wait for, by cache key.
    flights: BTreeMap<Arc<str>, Vec<OpenFlight>>,
    /// Total number of purges so far.
    generation: u64,
    /// The most recent purges, with their sequence numbers.
    purges: VecDeque<(u64, KeyPurge)>,
}

impl InFlight {
    pub(super) fn note_purge(&mut self, purge: &KeyPurge) {
        self.generation += 1;
        self.purges.push_back((self.generation, purge.clone()));
        if self.purges.len() > MAX_PURGES {
            self.purges.pop_front();
        }
    }

    fn sender(&self, key: &str, id: FlightId) -> Option<&watch::Sender<FlightOutcome>> {
        let flight = self.flights.get(key)?.iter().find(|flight| flight.id == id)?;
        Some(&flight.outcome)
    }

    /// Ends a flight for its waiters. Since nobody can join it afterwards, no request that follows
    /// a purge gets the outcome.
    fn close(&mut self, key: &str, id: FlightId, outcome: FlightOutcome) {
        let Some(flights) = self.flights.get_mut(key) else { return };
        if let Some(at) = flights.iter().position(|flight| flight.id == id) {
            flights.swap_remove(at).outcome.send_replace(outcome);
        }
        if flights.is_empty() {
            self.flights.remove(key);
        }
    }
}

impl ResponseStore {
    /// Starts or joins the origin fetch for a variant of `key`, unless the key's row has changed
    /// from `known`.
    pub(crate) fn join_flight(
        self: &Arc<Self>,
        key: &Arc<str>,
        variant: u64,
        known: Option<&Row>,
    ) -> FlightRole {
        let mut in_flight = self.in_flight();
        let mut open = in_flight.flights.get(key).into_iter().flatten();
        if let Some(flight) = open.find(|flight| flight.variant == variant) {
            return FlightRole::Follower(Follower(flight.outcome.subscribe()));
        }
        let is_same = match (known, &self.rows.peek(key)) {
            (Some(Row::Stored(known, _)), Some(Row::Stored(now, _))) => Arc::ptr_eq(known, now),
            (_, Some(Row::Stored(..))) => false,
            _ => true,
        };
        if !is_same {
            return FlightRole::Changed;
        }
        let id = generation();
        let outcome = watch::Sender::new(FlightOutcome::Nothing);
        in_flight.flights.entry(key.clone()).or_default().push(OpenFlight { id, variant, outcome });
        let store = self.clone();
        let generation = in_flight.generation;
        FlightRole::Leader(Flight { store, key: key.clone(), generation, id: Some(id) })
    }

    /// Starts an origin fetch for a single client, which other requests can't join.
    pub(crate) fn solo_flight(self: &Arc<Self>, key: &Arc<str>) -> Flight {
        let generation = self.in_flight().generation;
        Flight { store: self.clone(), key: key.clone(), generation, id: None }
    }

    /// Joins the origin fetch with this id, unless it has ended.
    #[cfg(feature = "mesh")]
    pub(crate) fn follow(&self, key: &str, id: FlightId) -> Option<Follower> {
        self.in_flight().sender(key, id).map(|sender| Follower(sender.subscribe()))
    }

    pub(crate) fn has_followers(&self, key: &str, id: FlightId) -> bool {
        self.in_flight().sender(key, id).is_some_and(|sender| sender.receiver_count() > 0)
    }

    /// Wakes the requests waiting for an origin fetch, and prevents others from joining it.
    pub(crate) fn dismiss(&self, key: &str, id: FlightId) {
        self.in_flight().close(key, id, FlightOutcome::Nothing);
    }

    /// Records how to handle later requests for a URL, unless a response is stored for it.
    pub(crate) fn set_hint(&self, key: &Arc<str>, row: Row) {
        let _guard = self.in_flight();
        if !matches!(self.rows.peek(key), Some(Row::Stored(..))) {
            self.rows.insert(key.clone(), row);
        }
    }
}

/// An origin request that other requests may wait for. Dropping it wakes them.
pub(crate) struct Flight {
    store: Arc<ResponseStore>,
    key: Arc<str>,
    /// The number of purges when the flight started.
    generation: u64,
    /// `None` for a fetch that other requests can't join.
    id: Option<FlightId>,
}

impl Flight {
    pub(crate) const fn key(&self) -> &Arc<str> {
        &self.key
    }

    pub(crate) const fn id(&self) -> Option<FlightId> {
        self.id
    }

    pub(crate) const fn is_solo(&self) -> bool {
        self.id.is_none()
    }

    fn is_purged(&self, in_flight: &InFlight, stored: &Stored) -> bool {
        let oldest = in_flight.purges.front().map_or(1, |(number, _)| *number);
        let mut missed =
            in_flight.purges.iter().skip_while(|(number, _)| *number <= self.generation);
        self.generation + 1 < oldest
            || missed.any(|(_, purge)| purge.matches(&self.key, &stored.tags))
    }

    /// Returns a flight that continues this one without its waiters. A solo flight has none.
    pub(crate) fn without_waiters(&self) -> Option<Self> {
        let store = self.store.clone();
        self.id.map(|_| Self {
            store,
            key: self.key.clone(),
            generation: self.generation,
            id: None,
        })
    }

    fn close(&self, in_flight: &mut InFlight, outcome: FlightOutcome) {
        if let Some(id) = self.id {
            in_flight.close(&self.key, id, outcome);
        }
    }

    /// Stores a response unless it was purged in flight, and returns whether it was stored. The
    /// waiters get it if it has a lifetime.
    pub(crate) fn store(&self, stored: Arc<Stored>) -> bool {
        let mut in_flight = self.store.in_flight();
        if self.is_purged(&in_flight, &stored) {
            self.close(&mut in_flight, FlightOutcome::Purged);
            return false;
        }
        self.store.insert(&self.key, stored.clone());
        if stored.policy.is_of_use() {
            self.close(&mut in_flight, FlightOutcome::Stored(stored));
        }
        true
    }

    /// Sends a response to the waiters unless it was purged in flight. Returns whether it was sent.
    pub(crate) fn share(&self, stored: &Arc<Stored>, client: Option<IpAddr>) -> bool {
        let mut in_flight = self.store.in_flight();
        let is_purged = self.is_purged(&in_flight, stored);
        let shared = FlightOutcome::Shared(stored.clone(), client);
        self.close(&mut in_flight, if is_purged { FlightOutcome::Purged } else { shared });
        !is_purged
    }

    /// Tells the waiters that the origin has failed, so that they don't contact it too.
    pub(crate) fn fail(&self, mut failure: OriginFailure) {
        let mut in_flight = self.store.in_flight();
        failure.page = failure.page.filter(|page| !self.is_purged(&in_flight, page));
        self.close(&mut in_flight, FlightOutcome::Failed(Arc::new(failure)));
    }

    /// Returns the URL's responses, loading them from the disk tier unless they are in memory.
    pub(crate) async fn load(&self) -> Arc<[Arc<Stored>]> {
        if let Some(Row::Stored(known, _)) = self.store.rows.peek(&self.key) {
            return known;
        }
        let found = match self.store.disk() {
            Some(disk) => disk.find(&self.key).await,
            None => Vec::new(),
        };
        let in_flight = self.store.in_flight();
        // If this fetch wasn't collapsed, a concurrent fetch may have stored a newer response
        // meanwhile.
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

    /// Records how to handle later requests for the URL, unless a response is stored for it.
    pub(crate) fn set_hint(&self, row: Row) {
        self.store.set_hint(&self.key, row);
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.store.dismiss(&self.key, id);
        }
    }
}

#[cfg(test)]
mod tests {
    use aether_mesh::proto::blob::Eviction;
    use http::HeaderMap;

    use super::*;
    use crate::{
        body::SharedBody,
        rules::{
            control::Control,
            freshness::{Defaults, Policy, Times},
            storing::Audience,
            vary::Selection,
        },
        store::rows,
    };

    #[test]
    fn nobody_asks_for_what_has_come_since_it_was_looked_for() {
        let store = Arc::new(ResponseStore::new(rows(Eviction::default(), 1 << 20), 4, None));
        let key = Arc::<str>::from("a/");
        let status = StatusCode::OK;
        let fields = HeaderMap::new();
        let now = SystemTime::UNIX_EPOCH;
        let times = Times { asked: now, came: now };
        let policy = Policy::new(status, &fields, &Control::default(), times, Defaults::default());
        let selection = Selection::default();
        let content = SharedBody::new(true);
        let stored = Stored {
            status,
            fields,
            selection,
            spelling: None,
            base: None,
            partition: 0,
            is_joinable: false,
            generation: 0,
            slices: None,
            audience: Audience::All,
            policy,
            content,
            len: None,
            tags: Arc::default(),
            name: None,
        };
        let FlightRole::Leader(flight) = store.join_flight(&key, 0, None) else {
            panic!("nobody asks yet")
        };
        assert!(matches!(store.join_flight(&key, 0, None), FlightRole::Follower(_)));
        assert!(flight.store(Arc::new(stored)));
        drop(flight);
        assert!(matches!(store.join_flight(&key, 0, None), FlightRole::Changed));
        let known = store.get(&key);
        assert!(matches!(store.join_flight(&key, 0, known.as_ref()), FlightRole::Leader(_)));
    }
}
