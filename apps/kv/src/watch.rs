//! Watches: streams of the changes to a key range, starting at a revision.
//!
//! Events are not queued per watch. The [`Hub`](crate::hub::Hub) only records the first revision
//! that each watch hasn't read. When the consumer is ready, the watch continues from there, reading
//! from the hub's cache or from the history. So a slow consumer holds at most one batch and delays
//! nobody. When the node is low on memory, batches shrink to one revision, and then the watch
//! waits.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_mesh::memory::Reservation;
use prost::Message as _;
use tokio::sync::Notify;

use crate::{
    error::Error,
    hub::{Filter, MAX_REVISION, WatchKey, cut_before, read_history, revision_of},
    machine::{
        meter::{Cost, Meter},
        rows::Rows as _,
    },
    rpc::{Event, RangeRequest},
    store::Store,
};

/// The size at which a batch of events is full, in bytes. A revision is never split across batches.
const FULL_BATCH: usize = 1 << 20;
/// The delay before a watch retries a failed memory reservation.
const MEMORY_RETRY: Duration = Duration::from_millis(100);

/// Builds a watch's next batch from `found`, which has all events up to revision `through`. Returns
/// the batch and the last revision that it covers.
fn next_batch(
    found: &[Arc<Event>],
    through: i64,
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

/// A notification from a [`Watcher`] to its consumer.
#[derive(Debug)]
#[cfg_attr(not(feature = "door"), expect(dead_code, reason = "only the server reads all fields"))]
pub(crate) enum Update {
    /// The events of one or more whole revisions. The watch has now seen everything up to
    /// `revision`.
    Events { id: i64, events: Vec<Event>, revision: i64, memory: Reservation },
    /// The watch has ended because its next revision was compacted.
    Compacted { id: i64, revision: i64 },
    /// The reply to a progress request: all watches have seen everything up to this revision.
    Progress(i64),
}

/// A set of watches with one consumer.
#[derive(Debug)]
pub(crate) struct Watcher {
    store: Store,
    /// The memory cost of the consumer's encoding of events.
    cost: Cost,
    /// This watcher's id in the hub.
    number: u64,
    wake: Arc<Notify>,
    filters: BTreeMap<i64, Filter>,
    /// The id of the watch that was served last, for round-robin scheduling.
    served: i64,
    /// If a progress request is pending, the revision that its reply must cover.
    progress: Option<i64>,
}

impl Watcher {
    pub(crate) fn new(store: &Store, cost: Cost) -> Self {
        let (number, wake) = store.0.hub.register();
        let store = store.clone();
        let filters = BTreeMap::new();
        Self { store, cost, number, wake, filters, served: i64::MIN, progress: None }
    }

    /// Adds a watch with an unused id, and returns the current revision. A `filter.start` of 0
    /// means the next revision.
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
                Err(through) if self.progress.take_if(|wanted| *wanted <= through).is_some() => {
                    return Ok(Update::Progress(through));
                }
                Err(_) => {
                    self.store.0.group.status()?;
                    self.wake.notified().await;
                }
            }
        }
    }

    /// Reads a watch's next batch of events. The watch stays pending if more remain.
    fn read(&self, id: i64, from: i64) -> Result<Option<Update>, Error> {
        let hub = &self.store.0.hub;
        let filter = &self.filters[&id];
        let from = from.max(filter.start);
        let (found, through) = hub.read_cached(from, filter).or_else(|through| {
            // This memory reservation can be short-lived, because memory for the batch is reserved
            // again below, at an equal or higher cost.
            let mut loaded = Meter::new(Cost::UNENCODED, MAX_REVISION);
            let snapshot = self.store.0.group.local_snapshot()?;
            snapshot.read(|view| read_history(view, from..=through, Some(filter), &mut loaded))?
        })?;
        let mut meter = Meter::new(self.cost, MAX_REVISION);
        let (events, revision) = next_batch(&found, through, filter, &mut meter)?;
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

/// The changes to a key range, in revision order, without gaps or duplicates.
///
/// **Consistency.** A watch follows this member's state. It reports only committed changes, a
/// message delay after the leader, and reports nothing while the member is partitioned.
#[derive(Debug)]
pub struct Watch(Watcher);

impl Store {
    /// Watches a key range, starting at `range.revision`, or at the next revision if that is 0. To
    /// follow a range without a gap, read it and then watch from the response's revision plus one.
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
