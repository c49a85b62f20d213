//! The in-memory response store. `flights.rs` collapses concurrent origin requests for the same
//! URL.

mod eviction;
mod flights;

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::SystemTime,
};

use futures::future::BoxFuture;
use http::{HeaderMap, StatusCode};

use self::{eviction::Rows, flights::InFlight};
pub(crate) use self::{
    eviction::rows,
    flights::{Flight, FlightId, FlightOutcome, FlightRole, NO_FLIGHT, OriginFailure},
};
use crate::{
    body::SharedBody,
    purge::KeyPurge,
    rules::{freshness::Policy, storing::Audience, vary::Selection},
};

/// Memory used by a response in addition to its headers and body, in bytes.
const OVERHEAD: u64 = 512;
/// For how many seconds after its lifetime requests may join a body of unknown length. It may be a
/// stream that never ends.
const MAX_JOIN_SECONDS: i64 = 60;

/// A stored response.
#[derive(Clone)]
pub(crate) struct Stored {
    pub(crate) status: StatusCode,
    pub(crate) fields: HeaderMap,
    pub(crate) selection: Selection,
    /// The path as the client sent it, if it wasn't normalized. The origin may treat equivalent
    /// paths differently, so the response matches only requests with exactly this path.
    pub(crate) spelling: Option<Arc<str>>,
    /// The scheme and host forwarded to the origin, if any. The response matches only requests with
    /// the same values.
    pub(crate) base: Option<Arc<str>>,
    /// The [partition](crate::origin::Placement) of the requests that this response matches.
    pub(crate) partition: u64,
    /// Whether requests may join the body while it arrives, even after its lifetime.
    pub(crate) is_joinable: bool,
    /// An id that distinguishes this body from earlier ones at its URL, used in the keys of derived
    /// rows.
    pub(crate) generation: u64,
    /// The layout of the body if it is stored in slices, in which case `content` is empty.
    pub(crate) slices: Option<Slices>,
    pub(crate) audience: Audience,
    pub(crate) policy: Policy,
    pub(crate) content: Arc<SharedBody>,
    /// Body length in bytes, as declared or as received.
    pub(crate) len: Option<u64>,
    /// Tags by which the response can be purged.
    pub(crate) tags: Arc<[String]>,
    /// The body's name in the disk tier, if it is stored separately.
    #[cfg_attr(not(feature = "mesh"), expect(dead_code, reason = "only the disk tier reads it"))]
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
    /// Stores a body separately if it is too large to inline, and returns its name.
    fn hold(&self, body: Arc<SharedBody>) -> BoxFuture<'_, Option<Arc<str>>>;

    /// Deletes a body stored by `hold`, unless a row references it.
    fn settle(&self, name: &str);

    /// Replaces the responses stored under `key`. Doesn't wait for the disk.
    fn write(&self, key: &Arc<str>, stored: &[Arc<Stored>]);

    /// Loads the responses stored under `key`.
    fn find(&self, key: &Arc<str>) -> BoxFuture<'_, Vec<Arc<Stored>>>;

    /// Removes all responses that match a purge, including those not in memory. Returns their keys.
    fn purge(&self, purge: &KeyPurge) -> Vec<Arc<str>>;
}

impl Stored {
    /// Whether this response may be served if the origin fails. A stored 5xx wouldn't help.
    pub(crate) fn may_serve_stale(&self, now: SystemTime) -> bool {
        !self.status.is_server_error() && self.policy.stands_in(now)
    }

    /// Whether the whole body has arrived.
    pub(crate) fn is_complete(&self) -> bool {
        self.content.len().is_some()
    }

    /// Whether the response is meant to be shared and its fetch is still under way. Requests then
    /// join that fetch: another would take as long.
    pub(crate) fn is_arriving(&self, now: SystemTime) -> bool {
        self.is_joinable
            && self.policy.is_of_use()
            && (self.len.is_some() || self.policy.left(now) > -MAX_JOIN_SECONDS)
            && self.content.is_arriving(self.len)
    }

    /// Whether this response matches the same requests as `other`, and so replaces it.
    fn replaces(&self, other: &Self) -> bool {
        (&self.selection, &self.spelling) == (&other.selection, &other.spelling)
            && self.partition == other.partition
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
    /// Only partial responses have been seen so far. A full response could be stored for this
    /// audience.
    Partial(Audience),
}

impl Row {
    /// Returns the widest class of requests for which the URL is cacheable, or the anonymous class
    /// if unknown.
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

    /// Finalizes a response whose body has ended. Updates its weight if the body is retained, and
    /// otherwise removes the response. `name` is the body's name in the disk tier.
    pub(crate) fn finalize(
        &self,
        key: &Arc<str>,
        content: &Arc<SharedBody>,
        (is_retained, name): (bool, Option<Arc<str>>),
    ) {
        // The lock excludes concurrent writers.
        let _guard = self.in_flight();
        self.end_body(key, content, (is_retained, name.clone()));
        if let Some((disk, name)) = self.disk().zip(name) {
            disk.settle(&name);
        }
    }

    fn end_body(
        &self,
        key: &Arc<str>,
        content: &Arc<SharedBody>,
        (is_retained, name): (bool, Option<Arc<str>>),
    ) {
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
    pub(crate) fn purge(&self, purge: &KeyPurge, now: SystemTime) -> usize {
        let mut in_flight = self.in_flight();
        in_flight.note_purge(purge);
        let on_disk = self.disk().map(|disk| disk.purge(purge)).unwrap_or_default();
        let is_in_memory = |key: &str| matches!(self.rows.peek(key), Some(Row::Stored(..)));
        let mut count =
            on_disk.iter().filter(|key| !key.contains('#') && !is_in_memory(key)).count();
        let keys: Vec<Arc<str>> = match purge.address() {
            Some(key) => vec![Arc::from(key)],
            None => self.rows.keys(),
        };
        for key in keys {
            let Some(Row::Stored(known, _)) = self.rows.peek(&key) else { continue };
            let is_match = |it: &Stored| purge.matches(&key, &it.tags);
            let matched = known.iter().filter(|it| is_match(it)).count();
            if matched == 0 {
                continue;
            }
            // Slices and compressed copies don't count as separate responses.
            count += if key.contains('#') { 0 } else { matched };
            let left = known.iter().filter_map(|it| match (is_match(it), purge.is_soft()) {
                (false, _) => Some(it.clone()),
                (true, false) => None,
                (true, true) => {
                    let mut stored = (**it).clone();
                    stored.policy.expire(now);
                    stored.is_joinable = false;
                    Some(Arc::new(stored))
                }
            });
            self.replace(&key, left.collect());
        }
        count
    }
}
