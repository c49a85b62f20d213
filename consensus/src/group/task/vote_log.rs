//! The write-ahead log of votes.
//!
//! A validator's vote, and the block that it votes for, are synced to this log before any message
//! or reply that depends on them is sent. The protocol decides on the [`Record`]s.

use std::collections::VecDeque;

use aether_light::{GroupId, Header};
use aether_store::{Batch, CommitError, Durability, Log, MAX_RECORD, Store, Ticket};
use tokio_util::bytes::Bytes;

use super::Driver;
use crate::{
    error::OpenError,
    execution::{machine::StateMachine, replies::Completion},
    simplex::proto::{
        block::MAX_PAYLOAD,
        record::{LogState, Record},
        replica::To,
    },
    storage::short_id,
};

// A validator writes the blocks that it votes for to its log.
const _: () = assert!(1 + Header::MAX_LEN + MAX_PAYLOAD <= MAX_RECORD);

/// The number of records at which the log is compacted.
const MAX_RECORDS: usize = 8192;

/// Outputs deferred until a log commit completes.
pub(super) struct Deferred<S: StateMachine> {
    /// The messages to send, with their recipients.
    sends: Vec<(To, Bytes)>,
    /// The requests that are finalized by then.
    answers: Vec<Completion<S>>,
}

pub(super) struct VoteLog<S: StateMachine> {
    log: Log,
    /// Records that have not been committed yet.
    records: Vec<Vec<u8>>,
    /// The number of records in the log since it was last compacted.
    len: usize,
    /// Pending commits, each with the messages and replies that depend on it. They do not wait for
    /// chain commits.
    pub(super) commits: VecDeque<(Ticket, Deferred<S>)>,
}

impl<S: StateMachine> VoteLog<S> {
    /// Opens a group's log and reads its records.
    pub(super) fn open(store: &Store, group: &GroupId) -> Result<(Self, Vec<Record>), OpenError> {
        let opened = store.log_apart(&format!("group-{}", short_id(group)))?;
        let read = |bytes: &Vec<u8>| Record::decode(group, bytes);
        let records: Vec<Record> = opened.records.iter().map(read).collect::<Result<_, _>>()?;
        let (log, len) = (opened.log, records.len());
        Ok((Self { log, records: Vec::new(), len, commits: VecDeque::new() }, records))
    }

    pub(super) fn push(&mut self, record: &Record) {
        self.records.push(record.encode());
    }

    /// Takes the pending records. A log that has grown too long is rewritten from `state` instead.
    fn take_batch(&mut self, state: &LogState) -> Batch {
        let mut batch = Batch::new();
        self.len += self.records.len();
        if self.len > MAX_RECORDS {
            let records = state.records();
            self.len = records.len();
            self.records.clear();
            batch.rewrite(&self.log, records.iter().map(Record::encode).collect());
        }
        for record in std::mem::take(&mut self.records) {
            batch.append(&self.log, &record);
        }
        batch.wait_for_room();
        batch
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
        let batch = self.log.take_batch(self.simplex.memory());
        let then = Deferred { sends: then, answers: Vec::new() };
        self.log.commits.push_back((self.store.commit(batch, Durability::Synced), then));
    }

    pub(super) fn on_log_synced(&mut self, result: Result<Deferred<S>, CommitError>) {
        match result {
            Ok(Deferred { sends, answers }) => {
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
