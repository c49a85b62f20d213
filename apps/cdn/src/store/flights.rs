//! Request collapsing. A *flight* is a request to the origin that other requests wait for.
//!
//! If the first client leaves, the fetch goes on for the other clients. If a purge overtakes the
//! fetch, the waiting clients share the next fetch.
//!
//! A response with a lifetime goes to the waiting clients even if the fetch took longer than that
//! lifetime. A response without a lifetime goes only to anonymous waiting requests from the same
//! client address.
//!
//! A new request also joins a body that is still arriving. The exceptions are an event stream, and
//! a body without a length that expired over a minute ago.
//!
//! If the origin fails, the waiting clients get its status and `Retry-After`. They also get the
//! error page, unless the page forbids reuse, sets a cookie, or answered a request with
//! credentials. A page with status 500 goes only to the same client address.

use std::{
    collections::{BTreeMap, VecDeque},
    net::IpAddr,
    sync::Arc,
    time::SystemTime,
};

use http::{HeaderValue, StatusCode};
use tokio::sync::watch;

use super::{ResponseStore, Row, Stored};
use crate::{clock::generation, keys::RowKeys, purge::KeyPurge};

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
    /// Starts or joins the origin fetch for a variant of an address, unless its row has changed
    /// from `known`.
    pub(crate) fn join_flight(
        self: &Arc<Self>,
        keys: &RowKeys,
        variant: u64,
        known: Option<&Row>,
    ) -> FlightRole {
        let key = &keys.address;
        let in_flight = &mut self.lock().in_flight;
        let mut open = in_flight.flights.get(key).into_iter().flatten();
        if let Some(flight) = open.find(|flight| flight.variant == variant) {
            return FlightRole::Follower(Follower(flight.outcome.subscribe()));
        }
        let is_same = match (known, &self.get(keys)) {
            (Some(Row::Stored(known)), Some(Row::Stored(now))) => Arc::ptr_eq(known, now),
            (_, Some(Row::Stored(_))) => false,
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
        let generation = self.lock().in_flight.generation;
        Flight { store: self.clone(), key: key.clone(), generation, id: None }
    }

    /// Joins the origin fetch with this id, unless it has ended.
    #[cfg(feature = "mesh")]
    pub(crate) fn follow(&self, key: &str, id: FlightId) -> Option<Follower> {
        self.lock().in_flight.sender(key, id).map(|sender| Follower(sender.subscribe()))
    }

    pub(crate) fn has_followers(&self, key: &str, id: FlightId) -> bool {
        self.lock().in_flight.sender(key, id).is_some_and(|sender| sender.receiver_count() > 0)
    }

    /// Wakes the requests waiting for an origin fetch, and prevents others from joining it.
    pub(crate) fn dismiss(&self, key: &str, id: FlightId) {
        self.lock().in_flight.close(key, id, FlightOutcome::Nothing);
    }

    /// Records how to handle later requests for a URL, unless a response is stored for it.
    pub(crate) fn set_hint(&self, key: &Arc<str>, row: Row) {
        let mut locked = self.lock();
        if !matches!(self.rows.peek(key), Some(Row::Stored(_))) {
            self.tiers(&mut locked).put_in_memory(key, row);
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
    pub(crate) const fn id(&self) -> Option<FlightId> {
        self.id
    }

    pub(crate) const fn is_solo(&self) -> bool {
        self.id.is_none()
    }

    fn is_purged(&self, in_flight: &InFlight, stored: &Stored) -> bool {
        let oldest = in_flight.purges.front().map_or(1, |(number, _)| *number);
        let newest_first = in_flight.purges.iter().rev();
        let mut missed = newest_first.take_while(|(number, _)| *number > self.generation);
        self.generation + 1 < oldest
            || missed.any(|(_, purge)| {
                purge.matches_key(&stored.key) && purge.matches_tags(&stored.tags)
            })
    }

    /// Returns a flight that continues this one without its waiters.
    pub(crate) fn without_waiters(&self) -> Self {
        let store = self.store.clone();
        Self { store, key: self.key.clone(), generation: self.generation, id: None }
    }

    fn close(&self, in_flight: &mut InFlight, outcome: FlightOutcome) {
        if let Some(id) = self.id {
            in_flight.close(&self.key, id, outcome);
        }
    }

    /// Stores a response unless it was purged in flight, and returns whether it was stored. The
    /// waiters get it if it has a lifetime.
    pub(crate) fn store(&self, stored: Arc<Stored>) -> bool {
        let mut locked = self.store.lock();
        if self.is_purged(&locked.in_flight, &stored) {
            self.close(&mut locked.in_flight, FlightOutcome::Purged);
            return false;
        }
        self.store.tiers(&mut locked).insert(stored.clone());
        if stored.policy.is_of_use() {
            self.close(&mut locked.in_flight, FlightOutcome::Stored(stored));
        }
        true
    }

    /// Writes a stored response to the disk, now that its body has arrived. `name` is the body's
    /// name there, and `stamp` the [stamp](ResponseStore::stamp) of its row when it was stored.
    pub(crate) fn complete(&self, stored: &Stored, name: Option<Arc<str>>, stamp: Option<u64>) {
        let mut locked = self.store.lock();
        let row = self.store.rows.peek(&stored.key);
        let current = match &row {
            // The head may have been renewed or expired since.
            Some(Row::Stored(known)) => {
                known.iter().map(|one| &**one).find(|one| one.generation == stored.generation)
            }
            // It may have been evicted on its way.
            _ => Some(stored).filter(|_| {
                stored.content.is_retained()
                    && self.store.stamp(&stored.key) == stamp
                    && !self.is_purged(&locked.in_flight, stored)
            }),
        };
        if let Some(current) = current {
            let whole = Stored { len: stored.content.len(), name, ..current.clone() };
            self.store.tiers(&mut locked).insert(Arc::new(whole));
        }
    }

    /// Sends a response to the waiters unless it was purged in flight. Returns whether it was sent.
    pub(crate) fn share(&self, stored: &Arc<Stored>, client: Option<IpAddr>) -> bool {
        let in_flight = &mut self.store.lock().in_flight;
        let is_purged = self.is_purged(in_flight, stored);
        let shared = FlightOutcome::Shared(stored.clone(), client);
        self.close(in_flight, if is_purged { FlightOutcome::Purged } else { shared });
        !is_purged
    }

    /// Tells the waiters that the origin has failed, so that they don't contact it too.
    pub(crate) fn fail(&self, mut failure: OriginFailure) {
        let in_flight = &mut self.store.lock().in_flight;
        failure.page = failure.page.filter(|page| !self.is_purged(in_flight, page));
        self.close(in_flight, FlightOutcome::Failed(Arc::new(failure)));
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.store.dismiss(&self.key, id);
        }
    }
}
