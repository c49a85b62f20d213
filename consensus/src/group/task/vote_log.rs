//! The write-ahead log of votes.
//!
//! A validator's vote, and the block that it votes for, are synced to this log before any message
//! that depends on them is sent. Likewise a final block and its certificate are synced before the
//! block is applied, so no reply, read or event shows what a crash could take back. The protocol
//! determines which records are written, and [when](Uncommitted).

use std::{collections::VecDeque, time::Duration};

use aether_store::{CommitError, Durability, Ticket};
use tokio::time::Instant;
use tokio_util::bytes::Bytes;

use super::{Driver, standing::AdmitReply};
use crate::{
    env::now,
    simplex::proto::{replica::To, uncommitted::Uncommitted},
    storage::log_file::LogFile,
};

/// An action that waits until the records before it are synced.
pub(super) enum Held {
    Send(To, Bytes),
    /// Applying the final blocks up to this height.
    Apply(u64),
    Admitted(AdmitReply, bool),
}

/// A commit of the log: when it began, and the actions that wait for it.
pub(super) struct Deferred {
    since: Instant,
    actions: Vec<Held>,
}

pub(super) struct VoteLog {
    pub(super) file: LogFile,
    pub(super) uncommitted: Uncommitted<Held>,
    /// Pending commits of the vote log. They are independent of those that store finalized blocks.
    pub(super) commits: VecDeque<(Ticket, Deferred)>,
}

impl VoteLog {
    pub(super) fn new(file: LogFile) -> Self {
        Self { file, uncommitted: Uncommitted::default(), commits: VecDeque::new() }
    }

    /// Returns the size of the messages that wait for a sync.
    pub(super) fn unsent_bytes(&self) -> usize {
        let committed = self.commits.iter().flat_map(|(_, deferred)| &deferred.actions);
        let len = |held: &Held| if let Held::Send(_, bytes) = held { bytes.len() } else { 0 };
        committed.chain(self.uncommitted.messages()).map(len).sum()
    }

    /// Returns how long the oldest pending commit has taken.
    pub(super) fn waited(&self) -> Duration {
        self.commits.front().map_or(Duration::ZERO, |(_, deferred)| deferred.since.elapsed())
    }
}

impl Driver {
    /// Sends a message once all records before it are synced.
    pub(super) fn send_logged(&mut self, to: To, bytes: Bytes) {
        self.when_logged(Held::Send(to, bytes));
    }

    /// Carries out an action once all records before it are synced.
    pub(super) fn when_logged(&mut self, action: Held) {
        let Some(action) = self.log.uncommitted.hold(action) else { return };
        match self.log.commits.back_mut() {
            Some((_, deferred)) => deferred.actions.push(action),
            None => self.release([action]),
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
        let backlog = self.backlog();
        if self.log.uncommitted.is_due(self.clock.now(), backlog) {
            self.commit_records();
        }
    }

    /// Returns about how many bytes of commands wait for a block.
    fn backlog(&self) -> usize {
        let in_blocks = self.simplex.notarized().chain(self.unlogged.blocks());
        self.pool.bytes().saturating_sub(in_blocks.map(|block| block.len()).sum())
    }

    /// Commits the pending records.
    pub(super) fn commit_records(&mut self) {
        let (records, actions) = self.log.uncommitted.take();
        if records.is_empty() {
            return;
        }
        let batch = self.log.file.write(&records, self.simplex.memory(), self.chain.height());
        let then = Deferred { since: now(), actions };
        self.log.commits.push_back((self.store.commit(batch, Durability::Synced), then));
    }

    pub(super) fn on_log_synced(&mut self, result: Result<Deferred, CommitError>) {
        match result {
            Ok(Deferred { actions, .. }) => {
                self.log.file.on_synced();
                if actions.iter().any(|action| matches!(action, Held::Send(To::Validators, _))) {
                    self.broadcast_commands();
                }
                self.release(actions);
            }
            Err(error) => self.on_disk_error(&error),
        }
    }
}
