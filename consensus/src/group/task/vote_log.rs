//! The write-ahead log of votes.
//!
//! A validator's vote, and the block that it votes for, are synced to this log before any message
//! that depends on them is sent. Likewise a final block and its certificate are synced before the
//! block is applied, so no reply, read or event shows what a crash could take back. The protocol
//! determines which records are written, and [when](Uncommitted).

use std::{collections::VecDeque, time::Duration};

use aether_core::{Hash, Time};
use aether_store::{CommitError, Durability, Position, Store, Ticket};
use tokio::time::Instant;
use tokio_util::bytes::Bytes;

use super::{chain_writer::next_commit, standing::AdmitReply};
use crate::{
    env::now,
    simplex::proto::{
        record::{LogState, Record},
        replica::To,
        uncommitted::Uncommitted,
    },
    storage::log_file::LogFile,
};

/// The bytes of messages that may wait for a sync, before a member serves no more old blocks.
const MAX_UNSENT: usize = 16 << 20;

/// An action that waits until the records before it are synced.
pub(super) enum Held {
    Send(To, Bytes),
    /// Applying the final blocks up to this height.
    Apply(u64),
    Admitted(AdmitReply, bool),
}

/// A commit of the log: when it began, and the actions that wait for it.
struct Deferred {
    since: Instant,
    actions: Vec<Held>,
}

pub(super) struct VoteLog {
    store: Store,
    file: LogFile,
    uncommitted: Uncommitted<Held>,
    /// Pending commits of the vote log. They are independent of those that store finalized blocks.
    commits: VecDeque<(Ticket, Deferred)>,
}

impl VoteLog {
    pub(super) fn new(store: Store, file: LogFile) -> Self {
        Self { store, file, uncommitted: Uncommitted::default(), commits: VecDeque::new() }
    }

    pub(super) fn push(&mut self, record: Record) {
        self.uncommitted.push(record);
    }

    /// Keeps an action until all records so far are synced, or returns it if they are.
    #[must_use]
    pub(super) fn hold(&mut self, action: Held) -> Option<Held> {
        let action = self.uncommitted.hold(action)?;
        let Some((_, deferred)) = self.commits.back_mut() else { return Some(action) };
        deferred.actions.push(action);
        None
    }

    /// Whether to commit now. `backlog` is about how many bytes of commands wait for a block.
    pub(super) fn is_due(&mut self, now: Time, backlog: usize) -> bool {
        self.uncommitted.is_due(now, backlog)
    }

    /// Returns the time at which records that are held back are due.
    pub(super) const fn due(&self) -> Option<Time> {
        self.uncommitted.poll_timeout()
    }

    /// Commits the pending records. `state` includes them, and `height` is that of the chain.
    pub(super) fn commit(&mut self, state: &LogState, height: u64) {
        let (records, actions) = self.uncommitted.take();
        if !records.is_empty() {
            let batch = self.file.write(&records, state, height);
            let deferred = Deferred { since: now(), actions };
            self.commits.push_back((self.store.commit(batch, Durability::Synced), deferred));
        }
    }

    /// Waits for the oldest commit, and returns the actions that it frees. Cancel safe.
    pub(super) async fn synced(&mut self) -> Result<Vec<Held>, CommitError> {
        let deferred = next_commit(&mut self.commits).await?;
        self.file.on_synced();
        Ok(deferred.actions)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.commits.is_empty()
    }

    /// Whether too many bytes of messages wait for a sync.
    pub(super) fn is_congested(&self) -> bool {
        let committed = self.commits.iter().flat_map(|(_, deferred)| &deferred.actions);
        let len = |held: &Held| if let Held::Send(_, bytes) = held { bytes.len() } else { 0 };
        committed.chain(self.uncommitted.messages()).map(len).sum::<usize>() > MAX_UNSENT
    }

    /// Returns how long the oldest pending commit has taken.
    pub(super) fn waited(&self) -> Duration {
        self.commits.front().map_or(Duration::ZERO, |(_, deferred)| deferred.since.elapsed())
    }

    /// Returns a block's position, if the log stores it for good.
    pub(super) fn position(&self, block: &Hash) -> Option<Position> {
        self.file.position(block)
    }
}

#[cfg(test)]
mod tests {
    use aether_light::GroupId;
    use aether_store::Options;

    use super::*;

    #[tokio::test]
    async fn an_action_waits_for_exactly_the_records_before_it() {
        let store = Store::temporary(Options::default()).unwrap();
        let group = GroupId::from_hash(Hash::from_bytes([1; 32]));
        let mut log = VoteLog::new(store.clone(), LogFile::open(&store, &group).unwrap().0);
        let mut state = LogState::replay(0, []);
        for view in [1, 2] {
            let record = Record::Floor { through: (0, view) };
            state.apply(&record);
            log.push(record);
            assert!(log.hold(Held::Apply(view)).is_none());
            log.commit(&state, 0);
        }
        assert!(log.hold(Held::Apply(3)).is_none());
        assert!(matches!(log.synced().await.unwrap()[..], [Held::Apply(1)]));
        assert!(matches!(log.synced().await.unwrap()[..], [Held::Apply(2), Held::Apply(3)]));
        assert!(log.hold(Held::Apply(4)).is_some());
    }
}
