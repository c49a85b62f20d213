//! Feeding the [vote log](super::vote_log) and the [chain's writer](super::chain_writer), and
//! acting when their commits complete.
//!
//! When the disk is full, writes wait for space, and so do the messages that depend on them. Votes
//! are small and may use the store's reserved space, so a member keeps voting for a while. It then
//! ignores incoming frames until there is space.

use std::time::Duration;

use aether_store::{Batch, CommitError, Durability};
use tokio::time::sleep;
use tokio_util::bytes::Bytes;

use super::{Driver, chain_writer::OnCommit, vote_log::Held};
use crate::{
    simplex::proto::replica::{Input, To},
    storage::chain::remove_segments,
};

/// The interval for checking disk space during shutdown.
const SPACE_CHECK: Duration = Duration::from_millis(200);

impl Driver {
    /// Sends a message once all records before it are synced.
    pub(super) fn send_logged(&mut self, to: To, bytes: Bytes) {
        self.when_logged(Held::Send(to, bytes));
    }

    /// Carries out an action once all records before it are synced.
    pub(super) fn when_logged(&mut self, action: Held) {
        if let Some(action) = self.log.hold(action) {
            self.release([action]);
        }
    }

    /// Carries out actions. Blocks are applied last, so that no vote waits for their execution.
    fn release(&mut self, actions: impl IntoIterator<Item = Held>) {
        self.reads.lone_height.set(None);
        let mut durable = None;
        for action in actions {
            match action {
                Held::Send(to, bytes) => self.send(to, bytes),
                Held::Apply(height) => durable = Some(height),
                Held::Admitted(reply, was_waiting) => drop(reply.send(Ok(was_waiting))),
            }
        }
        if let Some(height) = durable {
            self.on_durable(height);
        }
    }

    /// Commits the pending records, unless they are being held back for the next vote.
    pub(super) fn offer_records(&mut self) {
        let in_blocks = self.simplex.notarized().chain(self.unlogged.blocks());
        let backlog = self.pool.bytes().saturating_sub(in_blocks.map(|block| block.len()).sum());
        if self.log.is_due(self.clock.now(), backlog) {
            self.commit_records();
        }
    }

    pub(super) fn commit_records(&mut self) {
        self.log.commit(self.simplex.memory(), self.chain.height());
    }

    pub(super) fn on_log_synced(&mut self, result: Result<Vec<Held>, CommitError>) {
        match result {
            Ok(actions) => {
                if actions.iter().any(|action| matches!(action, Held::Send(To::Validators, _))) {
                    self.broadcast_commands();
                }
                self.release(actions);
            }
            Err(error) => self.on_disk_error(&error),
        }
    }

    /// Syncs everything up to `view`. `ends` is set if that view is the last of its epoch.
    pub(super) fn sync(&mut self, view: u64, ends: bool) {
        let (epoch, segment) = (self.config.epoch, self.chain.take_pruned_segment());
        let after = OnCommit::Stored { epoch, view, ends, segment };
        self.commit(Batch::new(), Durability::Synced, after);
    }

    /// Commits the changes of applied blocks.
    pub(super) fn write(&mut self) {
        let mut batch = std::mem::take(self.writer.batch());
        self.chain.write(&mut batch, |block| self.log.position(block));
        self.execution.write(&mut batch);
        if !batch.is_empty() {
            let (height, _) = self.execution.state();
            self.writer.commit(batch, Durability::Buffered, OnCommit::Written { height });
        }
    }

    /// Commits `batch` after everything applied so far. Does nothing once the group has halted,
    /// since memory may then hold a partly applied block. The vote log still has that whole block.
    pub(super) fn commit(&mut self, batch: Batch, durability: Durability, after: OnCommit) {
        if self.member.halt().is_none() {
            self.write();
            self.writer.commit(batch, durability, after);
        }
    }

    /// Whether the disk is so far behind that no more blocks should be accepted.
    pub(super) fn is_behind(&self) -> bool {
        self.writer.is_behind() || self.unlogged.is_full() || self.stalled_until.is_some()
    }

    /// Waits for pending commits, unless the disk is full.
    pub(super) async fn finish_writing(&mut self) {
        while !self.writer.is_idle() || !self.log.is_idle() {
            tokio::select! {
                result = self.log.synced() => self.on_log_synced(result),
                result = self.writer.committed() => self.on_committed(result),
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
                self.writer.on_written(height);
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
            Ok(OnCommit::Backfilled { top, base }) => self.on_backfilled(top, base),
            Ok(OnCommit::Restored(heights)) => self.on_restored(heights),
            Ok(OnCommit::Noted) => {}
            Ok(OnCommit::Flushed(request)) => drop(request),
            Err(error) => self.on_disk_error(&error),
        }
    }
}
