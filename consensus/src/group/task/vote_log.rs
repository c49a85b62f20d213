//! The write-ahead log of votes.
//!
//! A validator's vote, and the block that it votes for, are synced to this log before any message
//! or reply that depends on them is sent. The protocol determines which records are written, and
//! [when](Uncommitted).

use std::collections::VecDeque;

use aether_store::{CommitError, Durability, Ticket};
use tokio_util::bytes::Bytes;

use super::Driver;
use crate::{
    execution::{machine::StateMachine, replies::Completion},
    simplex::proto::{replica::To, uncommitted::Uncommitted},
    storage::log_file::LogFile,
};

/// Outputs deferred until a log commit completes.
pub(super) struct Deferred<S: StateMachine> {
    /// The messages to send, with their recipients.
    sends: Vec<(To, Bytes)>,
    /// The finalized requests to reply to once the commit completes.
    answers: Vec<Completion<S>>,
}

pub(super) struct VoteLog<S: StateMachine> {
    pub(super) file: LogFile,
    pub(super) uncommitted: Uncommitted<(To, Bytes)>,
    /// Pending commits of the vote log, each with the messages and replies that depend on it. They
    /// are independent of the commits that store finalized blocks.
    pub(super) commits: VecDeque<(Ticket, Deferred<S>)>,
}

impl<S: StateMachine> VoteLog<S> {
    pub(super) fn new(file: LogFile) -> Self {
        Self { file, uncommitted: Uncommitted::default(), commits: VecDeque::new() }
    }

    /// Returns the size of the messages that wait for a sync.
    pub(super) fn unsent_bytes(&self) -> usize {
        let committed = self.commits.iter().flat_map(|(_, deferred)| &deferred.sends);
        committed.chain(self.uncommitted.messages()).map(|(_, bytes)| bytes.len()).sum()
    }
}

impl<S: StateMachine> Driver<S> {
    /// Sends a message once all records before it are synced.
    pub(super) fn send_logged(&mut self, to: To, bytes: Bytes) {
        let Some((to, bytes)) = self.log.uncommitted.hold((to, bytes)) else { return };
        match self.log.commits.back_mut() {
            Some((_, deferred)) => deferred.sends.push((to, bytes)),
            None => self.send(to, bytes),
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
        self.pool.bytes().saturating_sub(self.simplex.notarized().map(|block| block.len()).sum())
    }

    /// Commits the pending records.
    pub(super) fn commit_records(&mut self) {
        let (records, sends) = self.log.uncommitted.take();
        if records.is_empty() {
            return;
        }
        let batch = self.log.file.write(&records, self.simplex.memory(), self.chain.height());
        let then = Deferred { sends, answers: Vec::new() };
        self.log.commits.push_back((self.store.commit(batch, Durability::Synced), then));
    }

    pub(super) fn on_log_synced(&mut self, result: Result<Deferred<S>, CommitError>) {
        match result {
            Ok(Deferred { sends, answers }) => {
                self.log.file.on_synced();
                if !sends.is_empty() {
                    self.broadcast_commands();
                }
                sends.into_iter().for_each(|(to, bytes)| self.send(to, bytes));
                self.execution.complete(answers);
            }
            Err(error) => self.on_disk_error(error),
        }
    }

    /// Replies to finalized requests. Finality may depend on this member's own vote, which must be
    /// on disk before anybody relies on it.
    pub(super) fn complete(&mut self, mut done: Vec<Completion<S>>) {
        self.commit_records();
        match self.log.commits.back_mut() {
            Some((_, deferred)) => deferred.answers.append(&mut done),
            None => self.execution.complete(done),
        }
    }
}
