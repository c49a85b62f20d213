//! Applying finalized blocks.
//!
//! A block that refers to a snapshot can't be applied until this member has built that snapshot. If
//! the build fails, for example on a full disk, the member stalls: it ignores its peers, answers
//! local queries, and retries.

use std::time::Duration;

use super::Driver;
use crate::{
    env::now,
    execution::{machine::StateMachine, replies::Completion},
    storage::chain::StoredBlock,
};

/// The delay before a stalled member tries again.
const STALL_RETRY: Duration = Duration::from_secs(3);

impl<S: StateMachine> Driver<S> {
    /// Applies the finalized blocks, if it can, and schedules them to be stored.
    pub(super) fn apply(&mut self) {
        let is_early = self.stalled_until.is_some_and(|at| now() < at);
        if !self.chain.is_certified() || self.failed.is_some() || is_early {
            return;
        }
        let (mut blocks, applied) = (self.chain.take(), self.execution.applied());
        let checkpoint = self.execution.checkpoints().height();
        let (mut done, started): (Vec<Completion<S>>, _) = (Vec::new(), now());
        for (at, stored) in blocks.iter().enumerate() {
            if !self.has_snapshot_for(stored) {
                self.chain.put_back(blocks.split_off(at));
                break;
            }
            match self.execution.apply(stored, &mut self.writer.batch, &mut self.pool) {
                Ok(mut answers) => done.append(&mut answers),
                Err(error) => return self.fail("failed to apply a finalized block", &error),
            }
            let (_, root) = self.execution.state();
            self.chain.on_applied(stored.clone(), root);
        }
        self.pacing.on_applied(now(), blocks.len(), started.elapsed());
        self.metrics.commands.inc_by(self.execution.applied() - applied);
        let Some(last) = blocks.last() else { return };
        // Don't unpin older blobs during a fetch: the snapshot being fetched has to stay pinned
        // too.
        if self.execution.checkpoints().height() > checkpoint && !self.snapshots.is_fetching() {
            self.snapshots.retain_only(self.execution.checkpoints().newest());
        }
        let bytes = blocks.iter().map(|stored| stored.block.len()).sum::<usize>();
        self.writer.schedule_sync(last.view, bytes);
        self.prune();
        let wanted = self.execution.checkpoints().wanted();
        if wanted.is_some_and(|height| height > self.writer.written_through) {
            self.write();
        }
        if last.block.header().next.is_some() {
            // Sync now: the next epoch's records replace this epoch's in the log.
            self.writer.unsynced = None;
            self.sync(last.view, true);
        }
        self.wants_block = false;
        self.complete(done);
        self.readers.serve_blocks(&self.chain);
        self.readers.serve_proofs(&self.chain, &self.execution);
        self.verify_pending();
        self.offer_commands();
        self.update_work();
    }

    /// Builds the snapshot that a block refers to, if it is missing. Stalls the member on failure.
    fn has_snapshot_for(&mut self, stored: &StoredBlock) -> bool {
        let was_stalled = self.stalled_until.take().is_some();
        if self.execution.checkpoints().waits(stored.block.header()) {
            self.write();
            if let Err(error) = self.wait_for_snapshot(stored.height() - 1) {
                if !was_stalled {
                    tracing::error!(error = &*error, group = %self.config.group,
                        "failed to build a snapshot: not applying blocks until a retry succeeds");
                }
                self.stalled_until = Some(now() + STALL_RETRY);
            }
        }
        if was_stalled && self.stalled_until.is_none() {
            // Force a reconnect: on a new link, each peer resends the messages that this member
            // ignored.
            self.peers.disconnect_all();
        }
        self.stalled_until.is_none()
    }
}
