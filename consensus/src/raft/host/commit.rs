//! Group commit: all Raft groups share one commit at a time.
//!
//! Most commits are appends to the [journal](crate::raft::journal). The state machines' rows can be
//! rebuilt from the log, so they follow in the background and without a sync, but never before
//! their entries are synced. Everything else, such as a new group or a snapshot, is committed by a
//! checkpoint.

use std::mem;

use aether_core::{Protocol as _, Time};
use aether_store::{Batch, CommitError, Durability, Ticket};

use super::{Host, TICK, opening::Deferred};
use crate::{
    error::SubmitError,
    raft::{
        proto::{Input, Mark},
        replica::ReplicaRun,
        storage::{Format, Slot, Table},
    },
};

/// A batch that the store is writing.
#[derive(Debug)]
pub(super) struct Writing {
    pub(super) ticket: Ticket,
    started: Time,
}

/// The commit in flight.
#[derive(Debug)]
pub(super) struct Commit {
    pub(super) writing: Writing,
    /// The disk's mark once this commit completes.
    mark: Mark,
    syncs: Vec<(Slot, ReplicaRun, u64)>,
    kind: Kind,
}

/// A kind of commit, with the work that waits for it.
#[derive(Debug)]
enum Kind {
    Append { rows: Batch },
    Checkpoint { garbage: Vec<Table>, deferred: Vec<Deferred> },
}

impl Host {
    /// Commits the pending writes.
    pub(super) fn start_commit(&mut self, now: Time) {
        let io = &self.io;
        let has_other_work =
            !self.deferred.is_empty() || !io.garbage.is_empty() || !io.batch.is_empty();
        if let Some(error) = self.failure.clone() {
            self.fail(&error);
        } else if has_other_work || io.journal.is_full() {
            self.start_checkpoint(now);
        } else if self.is_write_due || !io.syncs.is_empty() {
            self.start_append(now);
        }
    }

    /// Appends to the journal. Rows are written on a tick, or once many changes have accumulated.
    fn start_append(&mut self, now: Time) {
        let has_piled_up = self.replicas.values().any(|it| it.executor.has_piled_up());
        // If the engine lags, the groups wait for it, so that the unwritten rows stay bounded.
        if has_piled_up && self.rows.is_some() {
            return;
        }
        let io = &mut self.io;
        let mut rows = Batch::new();
        let is_due = mem::take(&mut self.is_write_due);
        if self.rows.is_none() && (is_due || has_piled_up) {
            for (slot, replica) in &mut self.replicas {
                if is_due || replica.executor.has_piled_up() {
                    replica.executor.write(&io.storage, *slot, &mut rows);
                }
            }
        }
        let needs_sync = !io.syncs.is_empty();
        if !needs_sync && !self.witness.has_unwritten() {
            return self.write_rows(rows, now);
        }
        let mark = self.witness.write(needs_sync, &mut io.journal);
        let durability = if needs_sync { Durability::Synced } else { Durability::Buffered };
        let batch = io.journal.append(&mark);
        let syncs = mem::take(&mut io.syncs);
        let writing = self.write(batch, durability, now);
        self.commit = Some(Commit { writing, mark, syncs, kind: Kind::Append { rows } });
    }

    fn start_checkpoint(&mut self, now: Time) {
        let (batch, mark) = self.checkpoint(Format::Journaled);
        let writing = self.write(batch, Durability::Synced, now);
        let syncs = mem::take(&mut self.io.syncs);
        let garbage = mem::take(&mut self.io.garbage);
        let kind = Kind::Checkpoint { garbage, deferred: mem::take(&mut self.deferred) };
        self.commit = Some(Commit { writing, mark, syncs, kind });
    }

    /// Returns a batch with all that the engine lacks, and the disk's mark after it.
    fn checkpoint(&mut self, format: Format) -> (Batch, Mark) {
        // The store commits in order, so this batch's ticket also stands for the rows in flight.
        self.rows = None;
        self.closed.clear();
        let io = &mut self.io;
        let mut batch = mem::take(&mut io.batch);
        for (slot, replica) in &mut self.replicas {
            replica.executor.write(&io.storage, *slot, &mut batch);
        }
        let mark = self.witness.write(true, &mut io.journal);
        io.journal.checkpoint(&io.storage, &mut batch);
        io.storage.put_mark(&mut batch, format, self.witness.salt(), &mark);
        (batch, mark)
    }

    fn write(&self, mut batch: Batch, durability: Durability, now: Time) -> Writing {
        batch.wait_for_room();
        Writing { ticket: self.io.storage.store.commit(batch, durability), started: now }
    }

    fn write_rows(&mut self, rows: Batch, now: Time) {
        if !rows.is_empty() {
            self.rows = Some(self.write(rows, Durability::Buffered, now));
        }
    }

    pub(super) fn on_rows_written(&mut self, result: Result<(), CommitError>) {
        self.rows = None;
        if let Err(error) = result {
            return self.fail(&error);
        }
        self.update_refusal();
        for replica in self.replicas.values_mut() {
            if replica.executor.on_committed() {
                replica.publish();
            }
        }
    }

    pub(super) fn on_committed(&mut self, result: Result<(), CommitError>) {
        let Some(Commit { writing, mark, syncs, kind }) = self.commit.take() else { return };
        if let Some(error) = result.err().or_else(|| self.failure.clone()) {
            if let Kind::Checkpoint { deferred, .. } = kind {
                self.deferred.extend(deferred);
            }
            return self.fail(&error);
        }
        self.witness.on_committed(mark);
        self.update_refusal();
        let now = self.clock.now();
        if !syncs.is_empty() {
            self.io.metrics.syncs.observe(now.since(writing.started).as_secs_f64());
        }
        for (slot, run, serial) in syncs {
            if let Some(replica) = self.replica(slot, run) {
                replica.raft.handle(now, Input::Synced(serial));
            }
        }
        match kind {
            Kind::Append { rows } => self.write_rows(rows, now),
            Kind::Checkpoint { garbage, deferred } => {
                // If this write fails, so does the next append.
                let restart = self.io.journal.restart(&mark);
                drop(self.write(restart, Durability::Synced, now));
                self.on_rows_written(Ok(()));
                garbage.into_iter().for_each(|table| self.purge(table));
                deferred.into_iter().for_each(|it| self.resume(it));
            }
        }
    }

    /// Refuses new commands after a failure, and while a write is waiting for disk space.
    pub(super) fn update_refusal(&mut self) {
        let mut writes = self.commit.iter().map(|commit| &commit.writing).chain(&self.rows);
        let is_slow = writes.any(|writing| self.clock.now() > writing.started + 4 * TICK);
        let no_room = is_slow.then(|| self.io.storage.store.check_room(1).err()).flatten();
        self.refusal = self.failure.clone().or(no_room);
    }

    /// Stops all groups for good: writes made after a failed write must not reach the disk.
    fn fail(&mut self, error: &CommitError) {
        self.failure = Some(error.clone());
        self.refusal = Some(error.clone());
        while let Some(slot) = self.replicas.keys().next().copied() {
            self.on_stopped(slot, error.clone().into());
        }
        (self.io.batch, self.io.syncs) = (Batch::new(), Vec::new());
        mem::take(&mut self.deferred).into_iter().for_each(|it| it.fail(error));
    }

    /// Stops all groups, and leaves everything in the engine, so that the journal is empty.
    pub(super) async fn finish(&mut self) -> Result<(), CommitError> {
        while let Some(slot) = self.replicas.keys().next().copied() {
            self.close(slot, SubmitError::Closed);
        }
        if let Some(Commit { writing, mark, kind, .. }) = self.commit.take() {
            writing.ticket.await?;
            self.witness.on_committed(mark);
            if let Kind::Append { rows } = kind {
                self.write_rows(rows, self.clock.now());
            }
        }
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        let (mut batch, _) = self.checkpoint(Format::Plain);
        batch.use_reserve();
        let store = &self.io.storage.store;
        store.commit(batch, Durability::Synced).await?;
        store.commit(self.io.journal.clear(), Durability::Synced).await
    }
}
