//! Watching a collection for changed keys.

use std::{collections::VecDeque, fmt};

use tokio::sync::broadcast::{self, error::RecvError};

use super::{Key, LookupError};
use crate::{
    log::proto::{entry::Collection, id::Position, map::Op, store},
    replication::{Space, SpaceEvent},
};

/// The number of entries read per batch.
const CHUNK: usize = 64;

/// A change to a watched collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Changed<K> {
    /// A key was written, locally or by a peer. Read it to get the current value.
    Key {
        /// The key.
        key: K,
        /// The position from which a later watch can resume.
        at: Position,
    },
    /// Any key may have changed. This happens if an author forked and the collections were rebuilt,
    /// or if a compaction or checkpoint dropped entries before the watch read them. It also happens
    /// if the watch resumed from a position that this node hasn't reached, as after a restore from
    /// a backup, and if keys of a private space arrive after their entries.
    Rebuilt,
}

/// A stream of a collection's changed keys, in the order this node accepted the changes. A slow
/// reader misses nothing in silence, because the backlog is read from disk.
pub struct Watch<K> {
    space: Space,
    collection: Collection,
    events: broadcast::Receiver<SpaceEvent>,
    /// The position up to which entries have been read; `None` until the first read.
    at: Option<Position>,
    missed: store::Missed,
    ready: VecDeque<Changed<K>>,
}

impl<K: Key> Watch<K> {
    pub(super) fn new(space: Space, collection: Collection, after: Option<Position>) -> Self {
        let events = space.subscribe();
        let last = store::last(space.storage()).ok();
        let is_lost = last.is_some() && after > last;
        // Start from now, not from the first call to `next`.
        let at = after.filter(|_| !is_lost).or(last);
        let has_missed = at < store::opened_late(space.storage()).ok();
        let ready = (is_lost || has_missed).then_some(Changed::Rebuilt).into_iter().collect();
        let missed = match after {
            Some(_) if !is_lost => store::Missed::default(),
            _ => store::Missed::from_now(space.storage()),
        };
        Self { space, collection, events, at, missed, ready }
    }

    /// Returns the next change, or `None` once the node has stopped. Cancel safe.
    ///
    /// # Errors
    /// The store can't be read, or the space was closed or deleted. Keys of another type are
    /// skipped, and aren't an error.
    pub async fn next(&mut self) -> Option<Result<Changed<K>, LookupError>> {
        loop {
            if let Some(changed) = self.ready.pop_front() {
                return Some(Ok(changed));
            }
            match self.read_batch() {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => return Some(Err(error)),
            }
            match self.events.recv().await {
                // If the space was closed or deleted, the next read fails.
                Ok(SpaceEvent::Synced(_) | SpaceEvent::Left) => {}
                // The missed events may include a rebuild.
                Ok(SpaceEvent::Rebuilt) | Err(RecvError::Lagged(_)) => {
                    return Some(Ok(Changed::Rebuilt));
                }
                Err(RecvError::Closed) => return None,
            }
        }
    }

    /// Reads the next batch of entries. Returns whether there were any.
    fn read_batch(&mut self) -> Result<bool, LookupError> {
        let store = self.space.storage();
        if self.space.is_left() {
            // An empty scan wouldn't fail.
            store::last(store)?;
        }
        let after = match self.at {
            Some(at) => at,
            None => *self.at.insert(store::last(store)?),
        };
        let some = store::order(store, after).take(CHUNK).collect::<Result<Vec<_>, _>>()?;
        for (at, local, tip) in &some {
            self.at = Some(*at);
            let Some(entry) = store::entry(store, *local, *tip)? else {
                // The entry was evicted or its payload discarded. An eviction triggers `Rebuilt`
                // elsewhere. A discard must trigger it here, since the changed keys are unknown.
                let is_reported = matches!(self.ready.back(), Some(Changed::Rebuilt));
                if !is_reported && store::is_kept(store, *local, *tip)? {
                    self.ready.push_back(Changed::Rebuilt);
                }
                continue;
            };
            let ops = entry.plain().ops().filter(|(of, _)| **of == self.collection);
            for (_, bytes) in ops {
                let Ok(op) = Op::decode(bytes) else { continue };
                // Skip keys of another type, which this application couldn't read anyway.
                if let Some(key) = K::from_key(op.key()) {
                    self.ready.push_back(Changed::Key { key, at: *at });
                }
            }
        }
        let has_missed = self.missed.after(store, after)?;
        if has_missed && !matches!(self.ready.front(), Some(Changed::Rebuilt)) {
            self.ready.push_front(Changed::Rebuilt);
        }
        Ok(has_missed || !some.is_empty())
    }
}

impl<K> fmt::Debug for Watch<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("space", &self.space).field("at", &self.at).finish()
    }
}
