//! Watches: the changes of a range, from a revision on.
//!
//! Nothing is queued for a watch. The [`Hub`] notes only the first revision that a watch has yet to
//! see, and the watch reads on from there when its consumer is ready: from the hub's cache, or else
//! from the history. A slow consumer thus holds one batch at most, and delays nobody. While the
//! node is short of memory, batches shrink to one revision, and then wait.

mod hub;

use std::{borrow::Borrow, collections::BTreeMap, sync::Arc, time::Duration};

use aether_mesh::memory::{Exhausted, Reservation};
use bytes::Bytes;
use prost::Message as _;
use tokio::sync::Notify;

use self::hub::WatchKey;
pub(crate) use self::hub::{Hub, read_history};
use crate::{
    error::Error,
    machine::{
        meter::{Cost, Meter},
        rows::Rows as _,
    },
    rpc::{Event, EventType, RangeRequest},
    store::Store,
};

/// The size at which a batch of events is full. It still ends with a whole revision.
const FULL_BATCH: usize = 1 << 20;
/// The maximum bytes of one revision's events for one watch.
pub(crate) const MAX_REVISION: u64 = 256 << 20;
/// The delay after which a watch asks for memory again.
const MEMORY_RETRY: Duration = Duration::from_millis(100);

/// Whether one of etcd's ranges contains a key.
pub(crate) fn covers(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    match end {
        [] => key == start,
        [0] => key >= start,
        end => (start..end).contains(&key),
    }
}

pub(crate) fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Ends a batch before a revision that doesn't fit, and returns the revision through which it is
/// complete. One that can never fit counts as compacted, so that the client reads the state again.
fn cut_before<E: Borrow<Event>>(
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

/// Returns a watch's next batch of the events that are complete through a revision.
fn next_batch(
    (found, through): (Vec<Arc<Event>>, i64),
    filter: &Filter,
    meter: &mut Meter,
) -> Result<(Vec<Event>, i64), Error> {
    let mut events = Vec::new();
    let mut len = 0;
    for event in found.iter().filter(|event| filter.wants(event)) {
        let last = events.last().map_or(0, revision_of);
        if len >= FULL_BATCH && revision_of(event) > last {
            return Ok((events, last));
        }
        let prev_kv = event.prev_kv.clone().filter(|_| filter.prev_kv);
        let event = Event { prev_kv, ..Event::clone(event) };
        len += event.encoded_len();
        let mut kvs = event.kv.iter().chain(&event.prev_kv);
        if let Err(error) = kvs.try_for_each(|kv| meter.add(kv.encoded_len() as u64)) {
            return cut_before(events, revision_of(&event), error);
        }
        events.push(event);
    }
    Ok((events, through))
}

/// The events that a watch wants.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
    /// The first revision.
    pub(crate) start: i64,
    pub(crate) skips_puts: bool,
    pub(crate) skips_deletes: bool,
    pub(crate) prev_kv: bool,
}

impl Filter {
    fn wants(&self, event: &Event) -> bool {
        let is_put = event.kind() == EventType::Put;
        let is_skipped = if is_put { self.skips_puts } else { self.skips_deletes };
        let is_covered = event.kv.as_ref().is_some_and(|kv| self.covers(&kv.key));
        is_covered && !is_skipped && revision_of(event) >= self.start
    }

    fn covers(&self, key: &[u8]) -> bool {
        covers(&self.key, &self.range_end, key)
    }
}

/// What a [`Watcher`] has to report.
#[derive(Debug)]
#[cfg_attr(not(feature = "door"), expect(dead_code, reason = "only the door reads all fields"))]
pub(crate) enum Update {
    /// Whole revisions for a watch, which has now seen everything through `revision`.
    Events { id: i64, events: Vec<Event>, revision: i64, memory: Reservation },
    /// A watch needs compacted revisions, and has ended.
    Compacted { id: i64, revision: i64 },
    /// All watches have seen everything through this revision, as was asked.
    Progress(i64),
}

/// A set of watches with one consumer.
#[derive(Debug)]
pub(crate) struct Watcher {
    store: Store,
    /// What the consumer's encoding of events costs.
    cost: Cost,
    /// The number of this set in the hub.
    number: u64,
    wake: Arc<Notify>,
    filters: BTreeMap<i64, Filter>,
    /// The watch served last. The others come first next time.
    served: i64,
    /// The revision from which on progress is to be reported, once.
    progress: Option<i64>,
}

impl Watcher {
    pub(crate) fn new(store: &Store, cost: Cost) -> Self {
        let (number, wake) = store.0.hub.register();
        let (store, filters) = (store.clone(), BTreeMap::new());
        Self { store, cost, number, wake, filters, served: i64::MIN, progress: None }
    }

    /// Adds a watch under an unused id. A start of 0 means the next revision. Returns the current.
    pub(crate) fn add(&mut self, id: i64, mut filter: Filter) -> Result<i64, Error> {
        let meta = self.store.0.group.query_local(|_, view| view.meta())?;
        if filter.start <= 0 {
            filter.start = meta.revision + 1;
        }
        if filter.start < meta.compacted {
            return Err(Error::Compacted { revision: meta.compacted });
        }
        self.store.0.hub.subscribe(self.key(id), &filter);
        self.filters.insert(id, filter);
        Ok(meta.revision)
    }

    const fn key(&self, id: i64) -> WatchKey {
        (self.number, id)
    }

    /// Removes a watch, and returns whether it existed.
    pub(crate) fn remove(&mut self, id: i64) -> bool {
        let filter = self.filters.remove(&id);
        filter.inspect(|filter| self.store.0.hub.unsubscribe(self.key(id), filter)).is_some()
    }

    /// Asks for an [`Update::Progress`] that covers this member's current revision.
    #[cfg(feature = "door")]
    pub(crate) fn request_progress(&mut self) -> Result<(), Error> {
        self.progress = Some(self.store.status()?.revision);
        Ok(())
    }

    /// Waits for the next update. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Update, Error> {
        loop {
            tokio::task::consume_budget().await;
            let hub = &self.store.0.hub;
            match hub.next_pending(self.number, self.served, self.progress.is_some()) {
                Ok((id, from)) => {
                    self.served = id;
                    match self.read(id, from) {
                        Ok(Some(update)) => return Ok(update),
                        Ok(None) => {}
                        Err(Error::Compacted { revision }) => {
                            self.remove(id);
                            return Ok(Update::Compacted { id, revision });
                        }
                        Err(Error::Memory(_)) => tokio::time::sleep(MEMORY_RETRY).await,
                        Err(error) => return Err(error),
                    }
                }
                Err(through) if self.progress.take_if(|it| *it <= through).is_some() => {
                    return Ok(Update::Progress(through));
                }
                Err(_) => {
                    self.store.0.group.status()?;
                    self.wake.notified().await;
                }
            }
        }
    }

    /// Reads some events of a watch. If more remain, the watch is pending again.
    fn read(&self, id: i64, from: i64) -> Result<Option<Update>, Error> {
        let (hub, filter) = (&self.store.0.hub, &self.filters[&id]);
        let from = from.max(filter.start);
        let found = hub.read_cached(from, filter).or_else(|through| {
            // It is counted again as a batch, at a cost that isn't lower.
            let mut loaded = Meter::new(Cost::UNENCODED, MAX_REVISION);
            let snapshot = self.store.0.group.local_snapshot()?;
            snapshot.read(|view| read_history(view, from..=through, Some(filter), &mut loaded))?
        })?;
        let mut meter = Meter::new(self.cost, MAX_REVISION);
        let (events, revision) = next_batch(found, filter, &mut meter)?;
        hub.resume(self.key(id), revision + 1);
        let memory = meter.into_memory();
        Ok((!events.is_empty()).then_some(Update::Events { id, events, revision, memory }))
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        while let Some(id) = self.filters.keys().next().copied() {
            self.remove(id);
        }
        self.store.0.hub.deregister(self.number);
    }
}

/// The changes of a range, in the order of their revisions, each once and none missing.
///
/// **Consistency.** A watch follows this member's state. It shows only what is committed, a message
/// delay after the leader, and is silent while the member is cut off.
#[derive(Debug)]
pub struct Watch(Watcher);

impl Store {
    /// Watches the keys of a range from its `revision` on, or from the next for 0. To follow a
    /// range without a gap, read it and watch from one above the response's revision.
    ///
    /// # Errors
    /// The revision is compacted, or the member has stopped.
    pub fn watch(&self, range: RangeRequest) -> Result<Watch, Error> {
        let RangeRequest { key, range_end, revision: start, .. } = range;
        let mut watcher = Watcher::new(self, Cost::UNENCODED);
        watcher.add(0, Filter { key, range_end, start, prev_kv: true, ..Filter::default() })?;
        Ok(Watch(watcher))
    }
}

impl Watch {
    /// Waits for the events of one or more whole revisions. Cancel safe.
    ///
    /// # Errors
    /// The next events were compacted before they were read, or the member has stopped. Either
    /// ends the watch.
    pub async fn next(&mut self) -> Result<Vec<Event>, Error> {
        if self.0.filters.is_empty() {
            return Err(Error::Compacted { revision: self.0.store.status()?.compacted });
        }
        loop {
            match self.0.next().await? {
                Update::Events { events, .. } => return Ok(events),
                Update::Compacted { revision, .. } => return Err(Error::Compacted { revision }),
                Update::Progress(_) => {}
            }
        }
    }
}
