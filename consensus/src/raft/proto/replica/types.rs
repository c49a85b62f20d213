//! A replica's stored state, inputs and outputs.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use crate::raft::proto::{
    log::{Base, Entry, Log, Payload},
    membership::{Membership, ReplicaId},
    message::{Change, Message},
};

/// The state that a replica persists besides its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HardState {
    /// The latest term seen.
    pub term: u64,
    /// The candidate voted for in that term.
    pub vote: Option<ReplicaId>,
}

/// The contents of a replica's disk. The default value describes a replica that has yet to join.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Stored {
    /// The term and vote.
    pub hard: HardState,
    /// The log.
    pub log: Log,
    /// The index of the last entry that the state machine has applied. It must be in the log.
    pub applied: u64,
}

/// An inconsistency in a replica's stored state. No crash can cause any of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoredError {
    /// The state machine is behind the log's base, so the entries in between are gone.
    #[error("log entries were discarded before they were applied")]
    Compacted,
    /// The state machine is ahead of the log.
    #[error("applied entries are missing from the log")]
    Truncated,
    /// The terms in the log decrease, or exceed the current term.
    #[error("the terms in the log are out of order")]
    Terms,
}

impl Stored {
    /// Checks that the stored state is consistent. A replica must not be started from state that
    /// fails this check.
    pub fn check(&self) -> Result<(), StoredError> {
        let (base, last) = (self.log.base().last, self.log.last());
        let terms = (base.index..=last.index).filter_map(|index| Some(self.log.id(index)?.term));
        if self.applied < base.index {
            Err(StoredError::Compacted)
        } else if self.applied > last.index {
            Err(StoredError::Truncated)
        } else if !terms.chain([self.hard.term]).is_sorted() {
            Err(StoredError::Terms)
        } else {
            Ok(())
        }
    }

    /// Makes `me` the only member of a *new* group that continues this log, and returns the writes
    /// that must be synced before the replica starts. The old group's replicas must not be able to
    /// reach it.
    pub fn found(&mut self, me: ReplicaId, target: u8) -> [Write; 2] {
        self.hard = HardState { term: self.hard.term + 1, vote: Some(me) };
        let (voters, learners) = (BTreeSet::from([me]), BTreeSet::new());
        let payload = Payload::Membership(Arc::new(Membership { voters, learners, target }));
        let entry = Entry { term: self.hard.term, time: 0, payload };
        self.log.push(entry.clone());
        [Write::HardState(self.hard), Write::Append { index: self.log.last().index, entry }]
    }
}

/// A replica's role in the current term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// The replica follows a leader, or waits for one. Learners are always followers.
    Follower,
    /// The replica is collecting pre-votes, to learn whether it could win an election.
    PreCandidate,
    /// The replica is collecting votes.
    Candidate,
    /// It leads.
    Leader,
}

/// The replication progress of a member, as seen by the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication {
    /// The member.
    pub id: ReplicaId,
    /// The index up to which the member has synced the log.
    pub matched: u64,
    /// Whether the member has replied within an election timeout.
    pub is_active: bool,
}

/// An event for a replica. Proposals, reads and changes may be dropped without notice, and must be
/// repeated until their effect is seen.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// A message that was addressed to this replica's incarnation.
    Message {
        /// The sender.
        from: ReplicaId,
        /// The message.
        message: Message,
    },
    /// Data to append to the log. A proposal that is repeated may be appended twice.
    Propose(Arc<[u8]>),
    /// A request for [`Output::Read`]. The id must never be reused, even after a restart.
    Read(u64),
    /// An operator's request.
    Change(Change),
    /// A request to transfer leadership to another voter, if this replica is the leader.
    StepDown,
    /// The [`Output::Sync`] with this serial number has completed, as have all earlier ones.
    Synced(u64),
    /// A snapshot of another replica's state machine, ready to be [installed](Write::Install).
    Snapshot {
        /// The term of the snapshot's source, read when the snapshot was taken or later.
        term: u64,
        /// The last entry in the snapshot, and the membership at that entry.
        base: Base,
    },
    /// A request to discard applied entries that are no longer worth keeping.
    Compact,
    /// The wall clock in milliseconds since 1970, with which a leader stamps new entries.
    Wall(u64),
    /// Time has passed, so a timer may be due.
    Timeout,
}

/// An action for the driver. Writes and applied entries must reach the disk in output order: a
/// crash may lose the most recent ones, but must not leave gaps.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// Send a message, without waiting for the disk.
    Send {
        /// The recipient.
        to: ReplicaId,
        /// The message.
        message: Message,
    },
    /// Change the disk, atomically.
    Write(Write),
    /// Sync all writes so far, then report [`Input::Synced`] with this serial.
    Sync(u64),
    /// Apply a committed entry.
    Apply {
        /// The entry's index: one more than that of the last applied entry or installed snapshot.
        index: u64,
        /// The entry.
        entry: Entry,
    },
    /// Serve the read once `index` is applied.
    Read {
        /// The id given to [`Input::Read`].
        id: u64,
        /// An index that covers everything committed before the read began.
        index: u64,
    },
    /// Fetch a snapshot from this replica, unless one is being fetched. Repeated while needed.
    FetchSnapshot(ReplicaId),
    /// Stop: this replica is no longer a member, and its data may be deleted.
    Removed,
}

/// A change to a replica's disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Write {
    /// Replace the term and vote.
    HardState(HardState),
    /// Add an entry at the end of the log.
    Append {
        /// Its index.
        index: u64,
        /// The entry.
        entry: Entry,
    },
    /// Remove these entries from the end of the log.
    Truncate(Range<u64>),
    /// Replace a prefix of the log with a new base.
    Compact {
        /// The new base.
        base: Base,
        /// The entries to remove.
        remove: Range<u64>,
    },
    /// Replace the whole log with a new base, and the state machine's state with the snapshot just
    /// passed in.
    Install {
        /// The new base.
        base: Base,
        /// The entries to remove.
        remove: Range<u64>,
    },
}
