//! Persistence of finalized blocks, and the actions that wait for it.
//!
//! The changes of finalized blocks are written to the store and synced every few seconds; until
//! then they can be recovered from the [vote log](super::vote_log). Consecutive blocks often change
//! the same rows, which are thus written only once.
//!
//! When the disk is full, writes wait for space, and so do the messages that depend on them. Votes
//! are small and may use the store's reserved space, so a member keeps voting for a while. It then
//! ignores incoming frames until there is space.

use std::{collections::VecDeque, ops::Range, time::Duration};

use aether_store::{Batch, CommitError, Durability, FlushRequest, Ticket};
use rand::RngExt as _;
use tokio::time::{Instant, sleep};

use super::Driver;
use crate::{env::now, simplex::proto::replica::Input, storage::chain::remove_segments};

/// The maximum number of pending commits before a member ignores incoming frames. Each holds a few
/// seconds of changes, or the rows of 8 MiB of blocks.
const MAX_BEHIND: usize = 16;

/// The interval for checking disk space during shutdown.
const SPACE_CHECK: Duration = Duration::from_millis(200);

/// The range of the delay before finalized blocks are synced, in milliseconds. Until then, they can
/// be recovered from the vote log.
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
    /// A note about this member is synced.
    Noted,
}

/// Finalized blocks that are not synced yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unsynced {
    /// The view of the last unsynced block.
    pub(super) view: u64,
    /// The deadline for the sync.
    pub(super) at: Instant,
    /// The total size of the blocks.
    bytes: usize,
}

/// The progress of applied blocks from memory to disk.
pub(super) struct ChainWriter {
    /// The changes that are not committed yet, apart from the blocks and the state's rows.
    pub(super) batch: Batch,
    pub(super) commits: VecDeque<(Ticket, OnCommit)>,
    /// The height up to which the state is in the store.
    pub(super) written_through: u64,
    pub(super) unsynced: Option<Unsynced>,
}

impl ChainWriter {
    pub(super) fn new(written_through: u64) -> Self {
        Self { batch: Batch::new(), commits: VecDeque::new(), written_through, unsynced: None }
    }

    /// Schedules the sync of `bytes` more bytes of blocks, up to `view`.
    pub(super) fn schedule_sync(&mut self, view: u64, bytes: usize) {
        let (at, bytes) = match self.unsynced {
            Some(before) => (before.at, before.bytes + bytes),
            None => (now() + sync_delay(), bytes),
        };
        let at = if bytes > MAX_UNSYNCED { now() } else { at };
        self.unsynced = Some(Unsynced { view, at, bytes });
    }
}

impl Driver {
    /// Syncs everything up to `view`. `ends` is set if that view is the last of its epoch.
    pub(super) fn sync(&mut self, view: u64, ends: bool) {
        let (epoch, segment) = (self.config.epoch, self.chain.take_pruned_segment());
        let after = OnCommit::Stored { epoch, view, ends, segment };
        self.commit(Batch::new(), Durability::Synced, after);
    }

    /// Writes the applied blocks for a backup.
    pub(super) fn flush(&mut self, request: FlushRequest) {
        self.commit(Batch::new(), Durability::Buffered, OnCommit::Flushed(request));
    }

    /// Commits the changes of applied blocks.
    pub(super) fn write(&mut self) {
        let mut batch = std::mem::take(&mut self.writer.batch);
        self.chain.write(&mut batch, |block| self.log.file.position(block));
        self.execution.write(&mut batch);
        if !batch.is_empty() {
            let (height, _) = self.execution.state();
            batch.wait_for_room();
            let ticket = self.store.commit(batch, Durability::Buffered);
            self.writer.commits.push_back((ticket, OnCommit::Written { height }));
        }
    }

    /// Commits `batch` after everything applied so far. Does nothing once the group has halted,
    /// since memory may then hold a partly applied block. The vote log still has that whole block.
    pub(super) fn commit(&mut self, mut batch: Batch, durability: Durability, after: OnCommit) {
        if self.member.halt().is_some() {
            return;
        }
        self.write();
        batch.wait_for_room();
        let ticket = self.store.commit(batch, durability);
        self.writer.commits.push_back((ticket, after));
    }

    /// Commits a note about this member, even if it has halted.
    pub(super) fn commit_note(&mut self, mut note: Batch) {
        note.wait_for_room();
        let ticket = self.store.commit(note, Durability::Synced);
        self.writer.commits.push_back((ticket, OnCommit::Noted));
    }

    /// Whether so many commits are pending that no more blocks should be accepted.
    pub(super) fn is_behind(&self) -> bool {
        self.writer.commits.len() > MAX_BEHIND
            || self.unlogged.is_full()
            || self.stalled_until.is_some()
    }

    /// Waits for pending commits, unless the disk is full.
    pub(super) async fn finish_writing(&mut self) {
        while !self.writer.commits.is_empty() || !self.log.commits.is_empty() {
            tokio::select! {
                result = next_commit(&mut self.log.commits) => self.on_log_synced(result),
                result = next_commit(&mut self.writer.commits) => self.on_committed(result),
                () = sleep(SPACE_CHECK) => if let Err(error) = self.store.check_room(1) {
                    tracing::warn!(%error,
                        "disk full at shutdown: pending writes will be replayed from the log when \
                         the group is reopened");
                    return;
                }
            }
        }
    }

    pub(super) fn on_committed(&mut self, result: Result<OnCommit, CommitError>) {
        match result {
            Ok(OnCommit::Written { height }) => {
                self.execution.on_written(height);
                self.chain.on_written(height);
                self.writer.written_through = self.writer.written_through.max(height);
                self.build_snapshot();
                self.readers.serve_blocks(&self.chain);
            }
            Ok(OnCommit::Stored { epoch, view, ends, segment }) => {
                if let Some(segment) = segment {
                    let segments = self.chain.segments();
                    // Delete in the background: deleting a large file takes longer than a view
                    // lasts.
                    aether_task::spawn_blocking(move || remove_segments(&segments, segment));
                }
                self.step(Input::Stored { epoch, view });
                if ends {
                    self.resume();
                    self.update_work();
                }
            }
            Ok(OnCommit::Noted) => {}
            Ok(OnCommit::Flushed(request)) => drop(request),
            Err(error) => self.on_disk_error(&error),
        }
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
