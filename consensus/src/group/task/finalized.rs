//! Applying finalized blocks.
//!
//! A block that refers to a snapshot can't be applied until this member has built that snapshot. If
//! the build fails, for example on a full disk, the member stalls: it ignores its peers, answers
//! local queries, and retries.

use std::{sync::Arc, time::Duration};

use aether_light::Certificate;

use super::{Driver, unlogged::BLOCK_OVERHEAD, vote_log::Held};
use crate::{
    env::now, execution::replies::Completion, simplex::proto::block::Block,
    storage::chain::StoredBlock,
};

/// The delay before a stalled member tries again.
const STALL_RETRY: Duration = Duration::from_secs(3);

impl Driver {
    pub(super) fn on_finalized(&mut self, block: Arc<Block>, finalization: Option<Certificate>) {
        if !self.member.accepts_final(&self.config, block.header()) {
            return self.drain_member();
        }
        let certified = finalization.as_ref().map(|_| block.header().height);
        self.unlogged.push(block, finalization);
        if let Some(height) = certified {
            self.when_logged(Held::Apply(height));
        }
    }

    /// Applies the blocks up to `height`, which the log now has.
    pub(super) fn on_durable(&mut self, height: u64) {
        while let Some((block, finalization)) = self.unlogged.pop_through(height) {
            // A snapshot may have overtaken the block.
            if block.header().height > self.chain.height() && self.member.halt().is_none() {
                self.chain.push(block, finalization);
            }
        }
        self.apply();
    }

    /// Applies the finalized blocks, if it can, and schedules them to be stored.
    pub(super) fn apply(&mut self) {
        let is_early = self.stalled_until.is_some_and(|at| now() < at);
        if !self.chain.is_certified() || self.member.halt().is_some() || is_early {
            return;
        }
        let (mut blocks, applied) = (self.chain.take(), self.execution.applied());
        let checkpoint = self.execution.checkpoints().height();
        let (mut done, started): (Vec<Completion>, _) = (Vec::new(), now());
        for (at, stored) in blocks.iter().enumerate() {
            if !self.has_snapshot_for(stored) {
                self.chain.put_back(blocks.split_off(at));
                break;
            }
            let applied = self
                .execution
                .check_root(stored.block.header(), &self.chain)
                .and_then(|()| self.execution.apply(stored, self.writer.batch(), &mut self.pool));
            match applied {
                Ok(mut answers) => done.append(&mut answers),
                Err(error) => return self.on_apply_error(&error),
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
        let bytes = blocks.iter().map(|stored| stored.block.len() + BLOCK_OVERHEAD).sum::<usize>();
        self.writer.schedule_sync(now(), last.view, bytes);
        self.archive.prune(&mut self.chain, &self.execution, &self.snapshots, self.writer.batch());
        let wanted = self.execution.checkpoints().wanted();
        if wanted.is_some_and(|height| height > self.writer.written()) {
            self.write();
        }
        if last.block.header().next.is_some() {
            // Sync now: the next epoch's records replace this epoch's in the log.
            self.writer.take_unsynced();
            self.sync(last.view, true);
        }
        self.wants_block = false;
        self.compare();
        // Dropping the results tells their callers that the outcome is unknown.
        if !self.member.is_disputed() {
            self.execution.complete(done);
        }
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
