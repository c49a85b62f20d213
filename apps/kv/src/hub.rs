//! The index of all watches on a member, and the task that matches new events against them.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::{Bound, RangeInclusive},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_consensus::raft::{RaftGroup, Snapshot};
use aether_mesh::memory::Exhausted;
use bytes::Bytes;
use prost::Message as _;
use tokio::sync::Notify;

use crate::{
    error::Error,
    machine::{
        Machine,
        meter::{Cost, Meter},
        rows::Rows,
    },
    rpc::{Event, EventType, covers},
};

/// A history read stops at the next revision boundary once it has read this many records.
const MAX_READ_RECORDS: usize = 1024;
/// A history read stops at the next revision boundary once it has read this many bytes.
const MAX_READ_BYTES: u64 = 4 << 20;
/// The maximum number of events in the cache.
const MAX_CACHED_EVENTS: usize = 8192;
/// The maximum size of the cache.
const MAX_CACHED_BYTES: usize = 16 << 20;
/// The maximum size of one revision's events for one watch, in bytes.
pub(crate) const MAX_REVISION: u64 = 256 << 20;

/// Identifies a watch: the id of its watcher, and its id within that watcher.
pub(crate) type WatchKey = (u64, i64);

/// A batch of events, and the last revision that it covers.
type Events = (Vec<Arc<Event>>, i64);

/// Selects the events that a watch receives.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
    /// The first revision to report.
    pub(crate) start: i64,
    pub(crate) skips_puts: bool,
    pub(crate) skips_deletes: bool,
    pub(crate) prev_kv: bool,
}

impl Filter {
    pub(crate) fn wants(&self, event: &Event) -> bool {
        let is_put = event.kind() == EventType::Put;
        let is_skipped = if is_put { self.skips_puts } else { self.skips_deletes };
        let is_covered = event.kv.as_ref().is_some_and(|kv| self.covers(&kv.key));
        is_covered && !is_skipped && revision_of(event) >= self.start
    }

    fn covers(&self, key: &[u8]) -> bool {
        covers(&self.key, &self.range_end, key)
    }
}

/// Returns the revision at which an event happened.
pub(crate) fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Truncates a batch of events before the first revision that doesn't fit in memory. Returns the
/// batch and the last revision that it covers. A revision that can never fit is reported as
/// compacted, so that the client reloads the state.
pub(crate) fn cut_before<E: Borrow<Event>>(
    mut events: Vec<E>,
    revision: i64,
    error: Error,
) -> Result<(Vec<E>, i64), Error> {
    events.truncate(events.partition_point(|event| revision_of(event.borrow()) < revision));
    match error {
        _ if !events.is_empty() => Ok((events, revision - 1)),
        Error::Memory(Exhausted::Busy { .. }) => Err(error),
        _ => Err(Error::Compacted { revision: revision + 1 }),
    }
}

/// Reads a batch of events from the start of a revision range, for one watch or for the cache.
pub(crate) fn read_history(
    rows: &impl Rows,
    revisions: RangeInclusive<i64>,
    filter: Option<&Filter>,
    meter: &mut Meter,
) -> Result<Events, Error> {
    let from = *revisions.start();
    let through = *revisions.end();
    let compacted = rows.meta().compacted;
    if from < compacted {
        return Err(Error::Compacted { revision: compacted });
    }
    let mut events = Vec::new();
    let mut last = from;
    let mut scanned = 0;
    let mut loaded = 0;
    for (count, record) in rows.records((from, 0), through + 1).enumerate() {
        let revision = record.version.mod_revision;
        if revision > last && (count >= MAX_READ_RECORDS || scanned.max(loaded) >= MAX_READ_BYTES) {
            return Ok((events, revision - 1));
        }
        last = revision;
        scanned += record.version.size;
        if record.version.is_moved() || filter.is_some_and(|filter| !filter.covers(&record.key)) {
            continue;
        }
        let wants_previous = filter.is_none_or(|filter| filter.prev_kv);
        let previous = record.previous.filter(|version| version.is_live() && wants_previous);
        let size = record.version.size + previous.map_or(0, |version| version.size);
        loaded += size;
        if let Err(error) = meter.add(size) {
            return cut_before(events, revision, error);
        }
        let prev_kv = previous.map(|version| rows.load(record.key.clone(), &version));
        let kind = if record.version.is_live() { EventType::Put } else { EventType::Delete };
        let kv = Some(record.version.with(record.key, record.value));
        events.push(Arc::new(Event { kind: kind.into(), kv, prev_kv }));
    }
    Ok((events, through))
}

#[derive(Debug, Default)]
pub(crate) struct Hub(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The last dispatched revision. Every watch that has unread events at or below this revision
    /// is in `pending`.
    revision: i64,
    /// The watches of single keys.
    keys: BTreeMap<Bytes, BTreeSet<WatchKey>>,
    /// The watches of ranges, by start key and then by end key.
    ranges: BTreeMap<Bytes, BTreeMap<Bytes, BTreeSet<WatchKey>>>,
    watchers: BTreeMap<u64, Arc<Notify>>,
    last_watcher: u64,
    /// For each watch that may have unread events, the first revision to read.
    pending: BTreeMap<WatchKey, i64>,
    /// The watchers to wake at the next revision, even without events.
    awaiting: BTreeSet<u64>,
    /// All events after revision `uncached`, up to and including `revision`.
    cache: VecDeque<Arc<Event>>,
    uncached: i64,
    cached_bytes: usize,
}

impl State {
    fn set_pending(&mut self, watch: WatchKey, from: i64) {
        self.pending.entry(watch).and_modify(|first| *first = from.min(*first)).or_insert(from);
        if let Some(wake) = self.watchers.get(&watch.0) {
            wake.notify_one();
        }
    }

    fn watches_of(&self, key: &[u8]) -> Vec<WatchKey> {
        let starts = self.ranges.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        let ranges = starts.flat_map(|(start, ends)| {
            ends.iter().filter(move |(end, _)| covers(start, end, key)).map(|(_, watches)| watches)
        });
        ranges.chain(self.keys.get(key)).flatten().copied().collect()
    }

    fn dispatch(&mut self, events: Vec<Arc<Event>>, through: i64) {
        for event in events {
            for watch in event.kv.as_ref().map(|kv| self.watches_of(&kv.key)).unwrap_or_default() {
                self.set_pending(watch, revision_of(&event));
            }
            self.cached_bytes += event.encoded_len();
            self.cache.push_back(event);
        }
        while (self.cache.len() > MAX_CACHED_EVENTS || self.cached_bytes > MAX_CACHED_BYTES)
            && let Some(event) = self.cache.pop_front()
        {
            self.cached_bytes -= event.encoded_len();
            self.uncached = revision_of(&event);
        }
        self.advance(through);
    }

    /// Skips to a revision without reading events. All watches become pending, and read the skipped
    /// events from the history.
    fn skip_to(&mut self, revision: i64) {
        let watches = self.keys.values().chain(self.ranges.values().flat_map(BTreeMap::values));
        for watch in watches.flatten().copied().collect::<Vec<_>>() {
            self.set_pending(watch, self.revision + 1);
        }
        self.cache = VecDeque::new();
        self.uncached = revision;
        self.cached_bytes = 0;
        self.advance(revision);
    }

    fn advance(&mut self, revision: i64) {
        self.revision = revision;
        let awaiting = std::mem::take(&mut self.awaiting);
        awaiting
            .iter()
            .filter_map(|watcher| self.watchers.get(watcher))
            .for_each(|wake| wake.notify_one());
    }
}

impl Hub {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Dispatches new events until the member stops.
    pub(crate) async fn run(self: Arc<Self>, group: RaftGroup<Machine>) {
        while let Ok(snapshot) = group.local_snapshot() {
            let index = snapshot.index();
            let is_done = self.step(&snapshot);
            drop(snapshot);
            match is_done {
                Some(false) => tokio::task::yield_now().await,
                _ => drop(group.wait_for(|status| status.applied > index).await),
            }
        }
        self.lock().watchers.values().for_each(|wake| wake.notify_one());
    }

    /// Dispatches a batch of new events, and returns whether the hub has caught up. Returns `None`
    /// if there was no new revision or the snapshot can't be read.
    fn step(&self, snapshot: &Snapshot) -> Option<bool> {
        let newest = snapshot.read(|view| view.meta().revision).ok()?;
        let state = self.lock();
        let from = state.revision + 1;
        let is_idle = state.keys.is_empty() && state.ranges.is_empty();
        drop(state);
        if from > newest {
            return None;
        }
        let mut meter = Meter::new(Cost::FREE, MAX_CACHED_BYTES as u64);
        let mut read =
            || snapshot.read(|view| read_history(view, from..=newest, None, &mut meter)).ok()?.ok();
        // Read without holding the lock. Without watches, nobody needs the events.
        let events = if is_idle { None } else { read() };
        let mut state = self.lock();
        match events {
            Some((events, through)) => state.dispatch(events, through),
            None => state.skip_to(newest),
        }
        Some(state.revision == newest)
    }

    pub(crate) fn register(&self) -> (u64, Arc<Notify>) {
        let mut state = self.lock();
        let wake = Arc::new(Notify::new());
        state.last_watcher += 1;
        let number = state.last_watcher;
        state.watchers.insert(number, Arc::clone(&wake));
        (number, wake)
    }

    pub(crate) fn deregister(&self, watcher: u64) {
        self.lock().watchers.remove(&watcher);
    }

    pub(crate) fn subscribe(&self, watch: WatchKey, filter: &Filter) {
        let mut state = self.lock();
        let Filter { key, range_end, start, .. } = filter.clone();
        let watches = match range_end.is_empty() {
            true => state.keys.entry(key).or_default(),
            false => state.ranges.entry(key).or_default().entry(range_end).or_default(),
        };
        watches.insert(watch);
        if start <= state.revision {
            state.set_pending(watch, start);
        }
    }

    pub(crate) fn unsubscribe(&self, watch: WatchKey, Filter { key, range_end, .. }: &Filter) {
        let remove = |index: &mut BTreeMap<Bytes, BTreeSet<WatchKey>>, key: &Bytes| {
            if index
                .get_mut(key)
                .is_some_and(|watches| watches.remove(&watch) && watches.is_empty())
            {
                index.remove(key);
            }
            index.is_empty()
        };
        let mut state = self.lock();
        state.pending.remove(&watch);
        if range_end.is_empty() {
            remove(&mut state.keys, key);
        } else if state.ranges.get_mut(key).is_some_and(|ends| remove(ends, range_end)) {
            state.ranges.remove(key);
        }
    }

    /// Returns the id of a watcher's next pending watch after `served`, and the revision to read
    /// from. If no watch is pending, returns `Err` with the revision that all of the watcher's
    /// watches have reached.
    pub(crate) fn next_pending(
        &self,
        watcher: u64,
        served: i64,
        awaits_progress: bool,
    ) -> Result<(i64, i64), i64> {
        let mut state = self.lock();
        let later = (Bound::Excluded((watcher, served)), Bound::Included((watcher, i64::MAX)));
        let all = state.pending.range((watcher, i64::MIN)..=(watcher, i64::MAX));
        let next = state.pending.range(later).chain(all).next();
        let next = next.map(|((_, id), from)| (*id, *from));
        if next.is_none() && awaits_progress {
            state.awaiting.insert(watcher);
        }
        next.ok_or(state.revision)
    }

    /// Returns a watch's cached events, starting at revision `from`. If the cache doesn't reach
    /// back that far, returns `Err` with the last revision to read from the history instead.
    pub(crate) fn read_cached(&self, from: i64, filter: &Filter) -> Result<Events, i64> {
        let state = self.lock();
        if from <= state.uncached {
            return Err(state.revision);
        }
        let first = state.cache.partition_point(|event| revision_of(event) < from);
        let wanted = state.cache.range(first..).filter(|event| filter.wants(event));
        Ok((wanted.cloned().collect(), state.revision))
    }

    /// Records that a watch has read everything before revision `from`. The watch stays pending if
    /// the hub has already dispatched `from`, since newer events may have matched in the meantime.
    pub(crate) fn resume(&self, watch: WatchKey, from: i64) {
        let mut state = self.lock();
        if from <= state.revision {
            state.pending.insert(watch, from);
        } else {
            state.pending.remove(&watch);
        }
    }
}
