//! Group commit: all Raft groups share one store commit at a time.

use std::mem;

use aether_core::{Protocol as _, Time};
use aether_store::{Batch, CommitError, Durability, Ticket};

use super::{Host, opening::Deferred};
use crate::{
    error::SubmitError,
    raft::{
        proto::{Input, Mark},
        replica::ReplicaRun,
        storage::{Slot, Table},
    },
};

/// The commit in flight.
#[derive(Debug)]
pub(super) struct Commit {
    pub(super) ticket: Ticket,
    pub(super) started: Time,
    /// The disk's mark once this commit completes.
    mark: Mark,
    syncs: Vec<(Slot, ReplicaRun, u64)>,
    garbage: Vec<Table>,
    deferred: Vec<Deferred>,
}

impl Host {
    /// Commits the pending writes.
    ///
    /// The state machines' rows can be rebuilt from the log and would slow down each sync, so they
    /// are written only on a tick or once many changes have accumulated. A commit that removes log
    /// entries or tables always involves a tick, deferred work or garbage, so it also writes all
    /// rows.
    pub(super) fn start_commit(&mut self, now: Time) {
        let io = &mut self.io;
        let needs_sync = !io.syncs.is_empty() || !self.deferred.is_empty();
        let is_due = mem::take(&mut self.is_write_due);
        if !is_due && !needs_sync {
            return;
        }
        let takes_all = is_due || !self.deferred.is_empty() || !io.garbage.is_empty();
        for (slot, replica) in &mut self.replicas {
            if takes_all || replica.executor.has_piled_up() {
                replica.executor.write(&io.storage, *slot, &mut io.batch);
            }
        }
        let mark = self.witness.write(needs_sync, &io.storage, &mut io.batch);
        if io.batch.is_empty() && io.garbage.is_empty() {
            return;
        }
        let mut batch = mem::take(&mut io.batch);
        batch.wait_for_room();
        let durability = if needs_sync { Durability::Synced } else { Durability::Buffered };
        let (syncs, garbage) = (mem::take(&mut io.syncs), mem::take(&mut io.garbage));
        let (ticket, deferred) =
            (io.storage.store.commit(batch, durability), mem::take(&mut self.deferred));
        self.commit = Some(Commit { ticket, started: now, mark, syncs, garbage, deferred });
    }

    pub(super) fn on_committed(&mut self, result: Result<(), CommitError>) {
        let Some(Commit { started, mark, syncs, garbage, deferred, .. }) = self.commit.take()
        else {
            return;
        };
        self.refusal = result.clone().err();
        if let Err(error) = result {
            while let Some(slot) = self.replicas.keys().next().copied() {
                self.on_stopped(slot, error.clone().into());
            }
            // Drop the pending batch: writes made after a failed write must not reach the disk.
            (self.io.batch, self.io.syncs) = (Batch::new(), Vec::new());
            return deferred.into_iter().for_each(|it| it.fail(&error));
        }
        self.witness.on_committed(mark);
        for replica in self.replicas.values_mut() {
            if replica.executor.on_committed() {
                replica.publish();
            }
        }
        let now = self.clock.now();
        if !syncs.is_empty() {
            self.io.metrics.syncs.observe(now.since(started).as_secs_f64());
        }
        for (slot, run, serial) in syncs {
            if let Some(replica) = self.replica(slot, run) {
                replica.raft.handle(now, Input::Synced(serial));
            }
        }
        garbage.into_iter().for_each(|table| self.purge(table));
        deferred.into_iter().for_each(|it| self.resume(it));
    }

    /// Stops all groups, and commits their remaining writes.
    pub(super) async fn finish(&mut self) {
        while let Some(slot) = self.replicas.keys().next().copied() {
            self.close(slot, SubmitError::Closed);
        }
        if let Some(commit) = self.commit.take() {
            let _ = commit.ticket.await;
        }
        let batch = mem::take(&mut self.io.batch);
        let _ = self.io.storage.store.commit(batch, Durability::Synced).await;
    }
}
