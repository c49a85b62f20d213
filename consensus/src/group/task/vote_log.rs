//! The write-ahead log of votes.
//!
//! A validator's vote, and the block that it votes for, are synced to this log before any message
//! or reply that depends on them is sent. The protocol decides on the [`Record`]s.

use std::collections::VecDeque;

use aether_store::{CommitError, Durability, Ticket};
use tokio_util::bytes::Bytes;

use super::Driver;
use crate::{
    execution::{machine::StateMachine, replies::Completion},
    simplex::proto::{record::Record, replica::To},
    storage::log_file::LogFile,
};

/// Outputs deferred until a log commit completes.
pub(super) struct Deferred<S: StateMachine> {
    /// The messages to send, with their recipients.
    sends: Vec<(To, Bytes)>,
    /// The requests that are finalized by then.
    answers: Vec<Completion<S>>,
}

pub(super) struct VoteLog<S: StateMachine> {
    pub(super) file: LogFile,
    /// Records that have not been committed yet.
    records: Vec<Record>,
    /// Pending commits, each with the messages and replies that depend on it. They do not wait for
    /// chain commits.
    pub(super) commits: VecDeque<(Ticket, Deferred<S>)>,
}

impl<S: StateMachine> VoteLog<S> {
    pub(super) const fn new(file: LogFile) -> Self {
        Self { file, records: Vec::new(), commits: VecDeque::new() }
    }

    pub(super) fn push(&mut self, record: Record) {
        self.records.push(record);
    }
}

impl<S: StateMachine> Driver<S> {
    /// Commits the pending log records, and sends the messages once they are synced. Sends
    /// immediately if no records or log commits are pending.
    pub(super) fn commit_records(&mut self, then: Vec<(To, Bytes)>) {
        if self.log.records.is_empty() {
            match self.log.commits.back_mut() {
                Some((_, waiting)) => waiting.sends.extend(then),
                None => then.into_iter().for_each(|(to, bytes)| self.send(to, bytes)),
            }
            return;
        }
        let records = std::mem::take(&mut self.log.records);
        let batch = self.log.file.write(&records, self.simplex.memory(), self.chain.height());
        let then = Deferred { sends: then, answers: Vec::new() };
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
        self.commit_records(Vec::new());
        match self.log.commits.back_mut() {
            Some((_, deferred)) => deferred.answers.append(&mut done),
            None => self.execution.complete(done),
        }
    }
}
