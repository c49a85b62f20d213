//! The inputs and outputs of a replica.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_core::PublicKey;

use crate::{
    log::proto::{
        access::{ChangeError, Full},
        archive::Record,
        entry::{Draft, DraftError, Run, SpaceRuleError},
        feed::{Evidence, Placed},
        id::{EntryId, FeedId, Position},
        map::Edit,
        rows::Changes,
        space::Role,
        time::Wall,
    },
    replication::proto::sync::{Message, Reason},
};

/// The limits of a replica. Their sum bounds the memory that peers can make it use.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum number of feeds, about 500 bytes each. Entries of further feeds are rejected. 65,536
    /// by default. One author may have half of them, or 1,024 if that is more.
    pub max_feeds: usize,
    /// Maximum number of sessions. Each uses about 32 KiB for the rows of 256 feeds, and 121 bytes
    /// per additional feed. 256 by default.
    pub max_sessions: usize,
    /// Maximum number of unsynced local entries. 1,024 by default.
    pub max_writes: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self { max_feeds: 65_536, max_sessions: 256, max_writes: 1024 }
    }
}

/// An input to a replica.
#[derive(Clone, Debug)]
pub enum Input {
    /// The current wall clock time. Send it at startup and whenever the clock is set.
    Wall(Wall),
    /// A stream to a peer is open.
    Connected {
        /// The authenticated peer.
        peer: PublicKey,
        /// Whether this side sends the first hello. Exactly one side does.
        opens: bool,
    },
    /// The stream to a peer was closed.
    Disconnected {
        /// The peer.
        peer: PublicKey,
    },
    /// A message was received.
    Message {
        /// The sender.
        from: PublicKey,
        /// The encoded message.
        bytes: Vec<u8>,
    },
    /// A local user writes an entry.
    Write {
        /// The token that identifies this write in the reply.
        token: u64,
        /// The entry to write. The replica completes its frontier.
        draft: Draft,
        /// Feeds that the operations refer to, at most 32. Their retained tips are cited.
        cites: Vec<FeedId>,
    },
    /// A local user edits maps, sets, counters and registers. The edits become visible and durable
    /// atomically on this replica, in one or more entries; other replicas see one entry at a time.
    Edit {
        /// The token that identifies this write in the reply.
        token: u64,
        /// The edits, in their order.
        edits: Vec<Edit>,
    },
    /// A local user changes a member's access.
    Change {
        /// The token that identifies this write in the reply.
        token: u64,
        /// The member.
        member: PublicKey,
        /// The change.
        change: Change,
    },
    /// A local owner discards payloads, as returned by [`find`](crate::proto::compact::find).
    Discard {
        /// The token that identifies this write in the reply.
        token: u64,
        /// The entries, by feed.
        runs: BTreeMap<FeedId, Vec<Run>>,
    },
    /// A local user offers records, for example an archive's, in order. They are ingested as if a
    /// peer had sent them. The caller must bound the amount of unsynced records.
    Offer {
        /// The token that identifies this offer in the reply, distinct from write tokens.
        token: u64,
        /// The records.
        records: Vec<Record>,
    },
    /// A peer is known to be behind or ahead. Starts a comparison now, unless one is in progress.
    Compare {
        /// The peer.
        peer: PublicKey,
    },
    /// All changes up to this generation are synced to disk and visible in the base.
    Persisted {
        /// The generation from [`Output::Persist`].
        generation: u64,
    },
    /// A write or sync failed. Nothing more is ingested, written or acknowledged.
    Failed,
    /// The deadline from `poll_timeout` has passed.
    Timeout,
}

/// A change of a member's access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Grants the member a role.
    Grant(Role),
    /// Removes the member, preserving its entries that this replica retains.
    Remove,
}

/// An action or event from a replica, to be handled in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Write these changes atomically, after all earlier ones, and report when they are synced.
    Persist {
        /// The generation of the changes, starting at 1.
        generation: u64,
        /// The rows to put and to delete.
        changes: Arc<Changes>,
        /// Each feed's last locally signed entry in the changes, to save along with them.
        own: Vec<EntryId>,
    },
    /// Send a message.
    Send {
        /// The recipient.
        to: PublicKey,
        /// The message.
        message: Message,
    },
    /// An entry is synced: deliver it to readers.
    Held {
        /// The entry's id.
        id: EntryId,
        /// The entry's position in ingestion order, which follows those of its dependencies.
        position: Position,
    },
    /// Collections were rebuilt, because entries that changed them were evicted or live values were
    /// discarded. Their state may differ from the per-entry notifications.
    Rebuilt,
    /// Discarded payloads were dropped and the deletion is synced, so the store may compact its
    /// files.
    Dropped,
    /// The user's write is synced.
    Written {
        /// The write's token.
        token: u64,
        /// The entry, or the last of several; none if there was nothing to write.
        id: Option<EntryId>,
    },
    /// The accepted records of an offer are synced.
    Offered {
        /// The offer's token.
        token: u64,
        /// The outcome.
        offered: Offered,
    },
    /// The user's write was refused and will never take effect. After a disk failure, however, it
    /// may be present when the replica is reopened.
    Refused {
        /// The write's token.
        token: u64,
        /// The reason.
        why: WriteError,
    },
    /// There is new evidence that an author forked a feed, at an entry number no higher than in any
    /// earlier evidence.
    Forked {
        /// The forked feed.
        feed: FeedId,
        /// The conflicting headers.
        evidence: Evidence,
    },
    /// A problem needs attention. The warning is new, or had expired.
    Warned(Warning),
    /// Another node has more of the local feed than this node, so the local disk must be an old
    /// copy. The next write starts a new incarnation.
    Outrun {
        /// The feed that has ended.
        feed: FeedId,
    },
    /// The base couldn't be read, which stops the replica like [`Input::Failed`].
    Unreadable {
        /// The base's error message.
        error: String,
    },
    /// A session has ended: close the stream.
    Close {
        /// The peer.
        peer: PublicKey,
        /// The peer's protocol violation, if that is the reason.
        fault: Option<Fault>,
    },
}

/// A problem that a replica can't fix itself. [`Replica::problems`](super::Replica::problems)
/// lists the current ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// This node's wall clock is ahead of a peer's, which therefore rejects its entries.
    Ahead {
        /// The peer.
        peer: PublicKey,
        /// The clock difference.
        by: Duration,
    },
    /// Some entries were written while this node's clock was ahead, and peers won't accept them
    /// yet.
    Waiting {
        /// The time at which all of them are accepted.
        until: Wall,
    },
    /// Another author's entries are rejected here because their timestamps are in the future.
    Early {
        /// The author.
        author: PublicKey,
        /// The time at which the last such entry seen is accepted.
        until: Wall,
    },
    /// Another node has written with this node's key since this node started.
    Twin,
    /// This node was removed, or its grant became void.
    Expelled,
    /// This node has a lower role than it once had.
    Demoted {
        /// The highest role that it had.
        from: Role,
        /// Its role now.
        to: Role,
    },
    /// Reading requires a role, and no grant has reached this node.
    NoRole,
    /// A peer keeps saying that this node has no role, without proof.
    Denied {
        /// The peer.
        peer: PublicKey,
    },
    /// A peer keeps rejecting this node's entries.
    Refused {
        /// The peer.
        peer: PublicKey,
        /// The reason that it gives.
        reason: Reason,
    },
    /// This replica and a peer's stay different.
    Different {
        /// The peer.
        peer: PublicKey,
        /// The author of a feed in which they differ.
        author: PublicKey,
    },
    /// Three quarters or more of a limit are used up.
    NearLimit(super::Usage),
    /// This node is a keeper, and so reads nothing.
    Keeper,
    /// This node lacks the keys of some entries, so reads miss what they hold.
    Locked {
        /// The number of those entries.
        entries: u64,
        /// The author of one of them.
        author: PublicKey,
    },
}

/// The outcome of offering records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offered {
    /// Records that were accepted.
    pub taken: u64,
    /// Records that were already stored.
    pub known: u64,
    /// Valid records that were rejected: a dependency is missing, another branch of a fork won, or
    /// their timestamps are too far ahead. They may be offered again.
    pub left: u64,
    /// The index of an invalid record, and what is wrong with it. Later records were skipped.
    pub fault: Option<(usize, Fault)>,
}

/// A protocol violation that no honest peer commits. Disagreeing about the time, or about which
/// branches of a fork to retain, isn't a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A message can't be decoded or breaks a rule.
    Malformed,
    /// A signature isn't the author's.
    Forged,
    /// A payload doesn't match its header.
    Payload,
    /// A message was unsolicited or out of order.
    Unasked,
    /// The peer's hello states a version of the protocol that isn't supported.
    Version,
}

/// The reason a write was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// Too many writes are waiting to be synced.
    #[error("too many writes are waiting to be synced to disk; wait for some to complete")]
    Busy,
    /// A disk read or write failed, now or earlier.
    #[error("disk I/O failed (see the node's log); writes are disabled until a restart")]
    Failed,
    /// The feed limit is reached.
    #[error("the space has reached its limit of feeds; copy its data into a new space")]
    Feeds,
    /// The draft doesn't form a valid entry.
    #[error("failed to build a log entry from the write")]
    Draft(#[from] DraftError),
    /// The entry isn't allowed in the space: an owner's key can't write payloads, and no other key
    /// can discard them.
    #[error("the entry is not allowed in this space")]
    Misfit(#[from] SpaceRuleError),
    /// The limit on access operations, which include discards, is reached.
    #[error("limit reached")]
    Full(#[from] Full),
    /// This node may not write in the space.
    #[error(
        "this node has no write access to the space (it was expelled, or is not a writer); ask an \
         admin to grant it the writer role"
    )]
    NotGranted,
    /// The access change would have no effect.
    #[error("access change rejected")]
    Access(#[from] ChangeError),
    /// This author's total contribution to a counter would overflow 64 bits. No part of the write
    /// was applied.
    #[error("counter overflow: this author's total would not fit in 64 bits")]
    Overflow,
    /// The write has a document change that no replica accepts.
    #[error("the write has a malformed document change, or one by another feed's actor")]
    Invalid,
    /// This node's person has removed a device, which is still an admin of this space of theirs.
    #[error(
        "a device that you have removed is still an admin of this space, and could read this \
         write; repeat `aether person remove` for it on this device"
    )]
    LostAdmin,
    /// The space has changed since a checkpoint's entries were selected, or has too many.
    #[error(
        "the space changed while a checkpoint was being made, or is too large for one; try again"
    )]
    Checkpoint,
}

/// The outcome of offering an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intake {
    /// The entry was ingested.
    Accepted(EntryId, Placed),
    /// The entry was already stored.
    Known(Position),
    /// The entry was staged, and is retained once its chain is complete.
    Staged,
    /// The entry was rejected without a protocol violation: another branch of a fork won, or its
    /// parent or a cited entry is missing.
    Rejected,
    /// The entry's timestamp is too far ahead of the local clock. Users are warned if its author
    /// may write.
    Early(Option<Warning>),
}

/// An error that aborts processing an entry: a disk failure, or a protocol violation by the sender.
pub(super) enum IngestError<E> {
    Rows(E),
    Fault(Fault),
}

impl<E> From<Fault> for IngestError<E> {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}
