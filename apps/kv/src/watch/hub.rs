//! The index of all watches on a member, and the task that follows the history for them.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::{Bound, RangeInclusive},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_consensus::raft::{RaftGroup, Snapshot};
use bytes::Bytes;
use prost::Message as _;
use tokio::sync::Notify;

use super::{Filter, covers, cut_before, revision_of};
use crate::{
    error::Error,
    machine::{
        Machine,
        meter::{Cost, Meter},
        rows::Rows,
    },
    rpc::{Event, EventType},
};

/// The records, and their bytes, after which a read of the history stops at the next revision.
const FULL_READ: (usize, u64) = (1024, 4 << 20);
/// The maximum events, and their bytes, in the cache.
const MAX_CACHED: (usize, usize) = (8192, 16 << 20);

/// A watch: the number of its watcher, and its id there.
pub(super) type WatchKey = (u64, i64);

/// Events, and the revision through which they are complete.
type Events = (Vec<Arc<Event>>, i64);

/// Reads some of the events in a range of revisions, for one watch or for the cache.
pub(crate) fn read_history(
    rows: &impl Rows,
    revisions: RangeInclusive<i64>,
    filter: Option<&Filter>,
    meter: &mut Meter,
) -> Result<Events, Error> {
    let (from, through, compacted) = (*revisions.start(), *revisions.end(), rows.meta().compacted);
    if from < compacted {
        return Err(Error::Compacted { revision: compacted });
    }
    let (mut events, mut last, mut scanned, mut loaded) = (Vec::new(), from, 0, 0);
    for (count, record) in rows.records((from, 0), through + 1).enumerate() {
        let revision = record.version.mod_revision;
        if revision > last && (count >= FULL_READ.0 || scanned.max(loaded) >= FULL_READ.1) {
            return Ok((events, revision - 1));
        }
        (last, scanned) = (revision, scanned + record.version.size);
        if record.version.is_moved() || filter.is_some_and(|it| !it.covers(&record.key)) {
            continue;
        }
        let previous =
            record.previous.filter(|it| it.is_live() && filter.is_none_or(|it| it.prev_kv));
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
    /// The revision through which every watch with events is pending, or has read them.
    revision: i64,
    /// The watches of single keys, and of ranges by their start and end.
    keys: BTreeMap<Bytes, BTreeSet<WatchKey>>,
    ranges: BTreeMap<Bytes, BTreeMap<Bytes, BTreeSet<WatchKey>>>,
    watchers: BTreeMap<u64, Arc<Notify>>,
    last_watcher: u64,
    /// The first revision that a watch has yet to read.
    pending: BTreeMap<WatchKey, i64>,
    /// The watchers to wake at the next revision, even without events.
    awaiting: BTreeSet<u64>,
    /// All events after `uncached`, through `revision`.
    cache: VecDeque<Arc<Event>>,
    uncached: i64,
    cached_bytes: usize,
}

impl State {
    fn set_pending(&mut self, watch: WatchKey, from: i64) {
        self.pending.entry(watch).and_modify(|it| *it = from.min(*it)).or_insert(from);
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

    fn dispatch(&mut self, (events, through): Events) {
        for event in events {
            for watch in event.kv.as_ref().map(|kv| self.watches_of(&kv.key)).unwrap_or_default() {
                self.set_pending(watch, revision_of(&event));
            }
            self.cached_bytes += event.encoded_len();
            self.cache.push_back(event);
        }
        while (self.cache.len() > MAX_CACHED.0 || self.cached_bytes > MAX_CACHED.1)
            && let Some(event) = self.cache.pop_front()
        {
            self.cached_bytes -= event.encoded_len();
            self.uncached = revision_of(&event);
        }
        self.advance(through);
    }

    /// Jumps to a revision without reading. Watches, if there are any, must read by themselves.
    fn skip_to(&mut self, revision: i64) {
        let watches = self.keys.values().chain(self.ranges.values().flat_map(BTreeMap::values));
        for watch in watches.flatten().copied().collect::<Vec<_>>() {
            self.set_pending(watch, self.revision + 1);
        }
        (self.cache, self.uncached, self.cached_bytes) = (VecDeque::new(), revision, 0);
        self.advance(revision);
    }

    fn advance(&mut self, revision: i64) {
        self.revision = revision;
        let awaiting = std::mem::take(&mut self.awaiting);
        awaiting.iter().filter_map(|it| self.watchers.get(it)).for_each(|wake| wake.notify_one());
    }
}

impl Hub {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows the history until the member stops.
    pub(crate) async fn run(self: Arc<Self>, group: RaftGroup<Machine>) {
        while let Ok(snapshot) = group.local_snapshot() {
            let (index, is_done) = (snapshot.index(), self.step(&snapshot));
            drop(snapshot);
            match is_done {
                Some(false) => tokio::task::yield_now().await,
                _ => drop(group.wait_for(|status| status.applied > index).await),
            }
        }
        self.lock().watchers.values().for_each(|wake| wake.notify_one());
    }

    /// Dispatches some new events, and returns whether those were all.
    fn step(&self, snapshot: &Snapshot) -> Option<bool> {
        let newest = snapshot.read(|view| view.meta().revision).ok()?;
        let state = self.lock();
        let (from, is_idle) =
            (state.revision + 1, state.keys.is_empty() && state.ranges.is_empty());
        drop(state);
        if from > newest {
            return None;
        }
        let mut meter = Meter::new(Cost::FREE, MAX_CACHED.1 as u64);
        let mut read =
            || snapshot.read(|view| read_history(view, from..=newest, None, &mut meter)).ok()?.ok();
        let (events, mut state) = (if is_idle { None } else { read() }, self.lock());
        match events {
            Some(events) => state.dispatch(events),
            None => state.skip_to(newest),
        }
        Some(state.revision == newest)
    }

    pub(super) fn register(&self) -> (u64, Arc<Notify>) {
        let (mut state, wake) = (self.lock(), Arc::new(Notify::new()));
        state.last_watcher += 1;
        let number = state.last_watcher;
        state.watchers.insert(number, Arc::clone(&wake));
        (number, wake)
    }

    pub(super) fn deregister(&self, watcher: u64) {
        self.lock().watchers.remove(&watcher);
    }

    pub(super) fn subscribe(&self, watch: WatchKey, filter: &Filter) {
        let (mut state, Filter { key, range_end, start, .. }) = (self.lock(), filter.clone());
        let watches = match range_end.is_empty() {
            true => state.keys.entry(key).or_default(),
            false => state.ranges.entry(key).or_default().entry(range_end).or_default(),
        };
        watches.insert(watch);
        if start <= state.revision {
            state.set_pending(watch, start);
        }
    }

    pub(super) fn unsubscribe(&self, watch: WatchKey, Filter { key, range_end, .. }: &Filter) {
        let remove = |index: &mut BTreeMap<Bytes, BTreeSet<WatchKey>>, key: &Bytes| {
            if index.get_mut(key).is_some_and(|it| it.remove(&watch) && it.is_empty()) {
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

    /// Returns a watcher's next pending watch after `served`, and the revision to read from. If
    /// there is none, returns the revision through which all its watches are complete.
    pub(super) fn next_pending(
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

    /// Returns a watch's cached events from a revision on. If the cache doesn't reach back that
    /// far, returns the revision through which to read the history instead.
    pub(super) fn read_cached(&self, from: i64, filter: &Filter) -> Result<Events, i64> {
        let state = self.lock();
        if from <= state.uncached {
            return Err(state.revision);
        }
        let first = state.cache.partition_point(|event| revision_of(event) < from);
        let wanted = state.cache.range(first..).filter(|event| filter.wants(event));
        Ok((wanted.cloned().collect(), state.revision))
    }

    /// Notes that a pending watch has read everything before a revision. It stays pending if the
    /// hub is that far already, as it may have matched meanwhile.
    pub(super) fn resume(&self, watch: WatchKey, from: i64) {
        let mut state = self.lock();
        if from <= state.revision {
            state.pending.insert(watch, from);
        } else {
            state.pending.remove(&watch);
        }
    }
}
