//! The way of applied blocks from memory to disk.
//!
//! The changes of finalized blocks are written to the store and synced every few seconds; until
//! then they can be recovered from the [vote log](super::vote_log). Consecutive blocks often change
//! the same rows, which are thus written only once.

use std::{
    collections::VecDeque,
    ops::{Range, RangeInclusive},
    time::Duration,
};

use aether_store::{Batch, CommitError, Durability, FlushRequest, Store, Ticket};
use rand::RngExt as _;
use tokio::time::Instant;

use crate::simplex::proto::replica::Tip;

/// The maximum number of pending commits before a member ignores incoming frames. Each holds a few
/// seconds of changes, or the rows of 8 MiB of blocks.
const MAX_BEHIND: usize = 16;
/// The range of the delay before finalized blocks are synced, in milliseconds.
const SYNC_DELAY: Range<u64> = 1_000..3_000;
/// The maximum bytes of finalized blocks that may be unsynced.
const MAX_UNSYNCED: usize = 8 << 20;

/// The action to take when a chain commit completes.
#[derive(Debug)]
pub(super) enum OnCommit {
    /// Everything up to this height is written.
    Written { height: u64 },
    /// Everything up to this view is synced. `ends` is set if the view is the last of its epoch. No
    /// stored row refers to a vote log segment below `segment` any more.
    Stored { epoch: u64, view: u64, ends: bool, segment: Option<u64> },
    /// Everything is written that was applied when a backup asked for it.
    Flushed(FlushRequest),
    /// The blocks from height `top` down to the one after `base` are written.
    Backfilled { top: u64, base: Tip },
    /// The lost blocks at these heights are stored again.
    Restored(RangeInclusive<u64>),
    /// A note about this member is synced.
    Noted,
}

/// Finalized blocks that are not synced yet.
#[derive(Clone, Copy, Debug)]
struct Unsynced {
    /// The view of the last unsynced block.
    view: u64,
    /// The deadline for the sync.
    at: Instant,
    /// The total size of the blocks.
    bytes: usize,
}

pub(super) struct ChainWriter {
    store: Store,
    batch: Batch,
    commits: VecDeque<(Ticket, OnCommit)>,
    written: u64,
    unsynced: Option<Unsynced>,
}

impl ChainWriter {
    pub(super) fn new(store: Store, written: u64) -> Self {
        Self { store, batch: Batch::new(), commits: VecDeque::new(), written, unsynced: None }
    }

    /// Returns the changes that are not committed yet, apart from the blocks and the state's rows.
    pub(super) const fn batch(&mut self) -> &mut Batch {
        &mut self.batch
    }

    /// Starts a commit, which waits for room on a full disk.
    pub(super) fn commit(&mut self, mut batch: Batch, durability: Durability, after: OnCommit) {
        batch.wait_for_room();
        self.commits.push_back((self.store.commit(batch, durability), after));
    }

    /// Commits a note about this member.
    pub(super) fn note(&mut self, note: Batch) {
        self.commit(note, Durability::Synced, OnCommit::Noted);
    }

    /// Waits for the oldest commit. Cancel safe.
    pub(super) async fn committed(&mut self) -> Result<OnCommit, CommitError> {
        next_commit(&mut self.commits).await
    }

    pub(super) fn is_idle(&self) -> bool {
        self.commits.is_empty()
    }

    /// Whether so many commits are pending that no more blocks should be accepted.
    pub(super) fn is_behind(&self) -> bool {
        self.commits.len() > MAX_BEHIND
    }

    /// Returns the height up to which the state is in the store.
    pub(super) const fn written(&self) -> u64 {
        self.written
    }

    pub(super) fn on_written(&mut self, height: u64) {
        self.written = self.written.max(height);
    }

    /// Schedules the sync of `bytes` more bytes of blocks, up to `view`.
    pub(super) fn schedule_sync(&mut self, now: Instant, view: u64, bytes: usize) {
        let (at, bytes) = match self.unsynced {
            Some(before) => (before.at, before.bytes + bytes),
            None => (now + sync_delay(), bytes),
        };
        let at = if bytes > MAX_UNSYNCED { now } else { at };
        self.unsynced = Some(Unsynced { view, at, bytes });
    }

    /// Returns the time of the scheduled sync.
    pub(super) fn due(&self) -> Option<Instant> {
        self.unsynced.map(|unsynced| unsynced.at)
    }

    /// Cancels the scheduled sync, and returns the view that it would have reached.
    pub(super) fn take_unsynced(&mut self) -> Option<u64> {
        self.unsynced.take().map(|unsynced| unsynced.view)
    }
}

/// Waits for the oldest commit. Never resolves if there is none.
pub(super) async fn next_commit<T>(commits: &mut VecDeque<(Ticket, T)>) -> Result<T, CommitError> {
    let Some((ticket, _)) = commits.front_mut() else { return std::future::pending().await };
    let result = ticket.await;
    let (_, after) = commits.pop_front().expect("the queue is not empty");
    result.map(|()| after)
}

/// Returns the delay before the next sync, with jitter so that members don't all sync at once.
#[expect(clippy::disallowed_methods, reason = "the driver draws entropy")]
fn sync_delay() -> Duration {
    Duration::from_millis(rand::rng().random_range(SYNC_DELAY))
}

#[cfg(test)]
mod tests {
    use aether_store::Options;

    use super::*;
    use crate::env::now;

    #[test]
    fn later_blocks_never_delay_a_sync_and_many_hasten_it() {
        let mut writer = ChainWriter::new(Store::temporary(Options::default()).unwrap(), 0);
        let start = now();
        writer.schedule_sync(start, 1, MAX_UNSYNCED - 1);
        let due = writer.due().unwrap();
        let later = start + Duration::from_millis(1);
        writer.schedule_sync(later, 2, 1);
        assert!(due > later && writer.due() == Some(due));
        writer.schedule_sync(later, 3, 1);
        assert_eq!(writer.due(), Some(later));
        assert_eq!((writer.take_unsynced(), writer.due()), (Some(3), None));
    }
}
