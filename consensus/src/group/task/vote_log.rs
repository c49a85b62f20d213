//! The write-ahead log of votes.
//!
//! A validator's vote, and the block that it votes for, are synced to this log before any message
//! or reply that depends on them is sent. The protocol determines which [`Record`]s are written.
//!
//! A validator votes twice per view. When many commands are pending, the next proposal is imminent,
//! so the finalize vote is held back until the vote on that proposal. Both votes then share one
//! sync and one packet.

use std::{collections::VecDeque, time::Duration};

use aether_light::{Choice, Vote};
use aether_store::{CommitError, Durability, Ticket};
use tokio::time::Instant;
use tokio_util::bytes::Bytes;

use super::Driver;
use crate::{
    env::now,
    execution::{machine::StateMachine, replies::Completion},
    simplex::proto::{record::Record, replica::To},
    storage::log_file::LogFile,
};

/// A finalize vote is delayed if at least this many bytes of commands are not yet in a notarized
/// block.
const MIN_BACKLOG: usize = 128 << 10;
/// The maximum delay of a finalize vote.
const MAX_HOLD: Duration = Duration::from_millis(10);

/// Outputs deferred until a log commit completes.
pub(super) struct Deferred<S: StateMachine> {
    /// The messages to send, with their recipients.
    sends: Vec<(To, Bytes)>,
    /// The finalized requests to reply to once the commit completes.
    answers: Vec<Completion<S>>,
}

pub(super) struct VoteLog<S: StateMachine> {
    pub(super) file: LogFile,
    /// Records that have not been committed yet.
    records: Vec<Record>,
    /// The messages that depend on the uncommitted records.
    sends: Vec<(To, Bytes)>,
    /// The deadline for committing records that are held back for the next vote.
    pub(super) hold_until: Option<Instant>,
    /// Pending commits of the vote log, each with the messages and replies that depend on it. They
    /// are independent of the commits that store finalized blocks.
    pub(super) commits: VecDeque<(Ticket, Deferred<S>)>,
}

impl<S: StateMachine> VoteLog<S> {
    pub(super) const fn new(file: LogFile) -> Self {
        Self {
            file,
            records: Vec::new(),
            sends: Vec::new(),
            hold_until: None,
            commits: VecDeque::new(),
        }
    }

    /// Returns the size of the messages that wait for a sync.
    pub(super) fn unsent_bytes(&self) -> usize {
        let committed = self.commits.iter().flat_map(|(_, deferred)| &deferred.sends);
        committed.chain(&self.sends).map(|(_, bytes)| bytes.len()).sum()
    }

    pub(super) fn push(&mut self, record: Record) {
        self.records.push(record);
    }
}

/// Whether the next proposal can be made and voted on without this record.
const fn can_wait(record: &Record) -> bool {
    matches!(
        record,
        Record::Vote(Vote { choice: Choice::Finalize(_), .. })
            | Record::Certificate(_)
            | Record::Floor { .. }
    )
}

impl<S: StateMachine> Driver<S> {
    /// Sends a message once all records before it are synced.
    pub(super) fn send_logged(&mut self, to: To, bytes: Bytes) {
        match self.log.commits.back_mut() {
            _ if !self.log.records.is_empty() => self.log.sends.push((to, bytes)),
            Some((_, deferred)) => deferred.sends.push((to, bytes)),
            None => self.send(to, bytes),
        }
    }

    /// Commits the pending records, unless they are being held back for the next vote.
    pub(super) fn offer_records(&mut self) {
        let may_wait = !self.log.records.is_empty()
            && self.log.records.iter().all(can_wait)
            && self.backlog() >= MIN_BACKLOG;
        if !may_wait || *self.log.hold_until.get_or_insert_with(|| now() + MAX_HOLD) <= now() {
            self.commit_records();
        }
    }

    /// Returns about how many bytes of commands wait for a block.
    fn backlog(&self) -> usize {
        self.pool.bytes().saturating_sub(self.simplex.notarized().map(|block| block.len()).sum())
    }

    /// Commits the pending records.
    pub(super) fn commit_records(&mut self) {
        self.log.hold_until = None;
        if self.log.records.is_empty() {
            return;
        }
        let records = std::mem::take(&mut self.log.records);
        let batch = self.log.file.write(&records, self.simplex.memory(), self.chain.height());
        let then = Deferred { sends: std::mem::take(&mut self.log.sends), answers: Vec::new() };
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
