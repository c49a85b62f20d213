//! Errors of opening and using a group.

use aether_light::GenesisError;
use aether_mesh::PeerId;
use aether_store::{CommitError, KeyspaceError, LogError, ReadError};

use crate::{comparison::proto::Halt, simplex::proto::record::RecordError};

/// An error opening a group.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The group belongs to another mesh.
    #[error("the group belongs to a different mesh than this node")]
    Mesh,
    /// The group is already open in this program.
    #[error("the group is already open in this process")]
    Taken,
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
    /// A field of the genesis is out of bounds.
    #[error("invalid genesis")]
    Genesis(#[from] GenesisError),
    /// A keyspace can't be opened.
    #[error("failed to open the group's keyspace")]
    Keyspace(#[from] KeyspaceError),
    /// The vote log can't be read. Without it, the member does not know how it voted.
    #[error("failed to open the vote log")]
    Log(#[from] LogError),
    /// The vote log contains an invalid record.
    #[error("invalid record in the vote log")]
    Record(#[from] RecordError),
    /// Rows can't be read.
    #[error("failed to read the group's data")]
    Read(#[from] ReadError),
    /// Rows can't be written.
    #[error("failed to write the group's data")]
    Store(#[from] CommitError),
    /// A row is corrupt.
    #[error("corrupt {row} row in the group's data: restore a backup of the data folder")]
    Row {
        /// The kind of row.
        row: &'static str,
    },
    /// A finalized block is missing or damaged in a segment of the vote log. The member keeps
    /// running, and fetches the block again once a member that has it is linked.
    #[error(
        "block {height} is missing or corrupt on this member: start a member that has it, or \
         restore a backup"
    )]
    Block {
        /// The block's height.
        height: u64,
        /// The error that names the file.
        #[source]
        source: LogError,
    },
    /// The driver thread can't be spawned.
    #[error("failed to start the group's thread")]
    Thread(#[source] std::io::Error),
}

/// An error submitting a command or running a query.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SubmitError {
    /// The command can't be encoded. It was not accepted.
    #[error("failed to encode the command: {reason}")]
    Encode {
        /// The reason.
        reason: String,
    },
    /// The command is too long, and the state machine doesn't accept [large
    /// commands](crate::StateMachine::max_command). The command was not accepted.
    #[error("command too large: {len} bytes, the limit is 65,536")]
    Long {
        /// Length in bytes.
        len: usize,
    },
    /// The state machine refused the command. It was not accepted.
    #[error("refused: {reason}")]
    Refused {
        /// The reason.
        reason: String,
    },
    /// Too many commands are pending. The command was not accepted: try again later.
    #[error("too many pending commands: try again later")]
    Busy,
    /// The command expired before it was seen to be final. Its outcome is unknown.
    #[error(
        "timed out waiting for consensus: a quorum of the group's voters must be up and connected, \
         by links that can carry the commands in time"
    )]
    Expired,
    /// Like [`Expired`](Self::Expired), with a known cause: this member has no blocks and no links
    /// to other members, and the validator nodes that it is connected to don't have the group open.
    /// The command's outcome is unknown.
    #[error(
        "group not found on {} of the connected validators: they have not opened it, or their \
         genesis differs from this node's",
        peers.len()
    )]
    UnknownGroup {
        /// Those validators.
        peers: Vec<PeerId>,
    },
    /// The command, or a part of a large one, became final while this member was far behind. The
    /// member then caught up from a snapshot, which has no replies. The outcome is unknown.
    #[error(
        "the command's reply was lost because this member caught up from a snapshot: query the \
         state to learn the outcome"
    )]
    ReplyLost,
    /// A panic has stopped the member. The command's outcome is unknown. If a finalized command
    /// panics, it panics on every member, and again on reopening, until the state machine is fixed.
    #[error("the group stopped because its state machine panicked: {message}")]
    Panicked {
        /// The panic message.
        message: String,
    },
    /// The state machine does not make this row provable.
    #[error("the state machine does not support proofs for this key")]
    Unproved,
    /// The state can't be read.
    #[error("failed to read the state: {reason}")]
    Read {
        /// The reason.
        reason: String,
    },
    /// The member's store failed. The command's outcome is unknown.
    #[error("the group's store failed, or this member has halted: see its log")]
    Store(#[from] CommitError),
    /// This node is no longer a member of the Raft group. The command's outcome is unknown.
    #[error("this node was removed from the group: join it again with a ticket")]
    Removed,
    /// This member of a Raft group has halted, because the leader lacks entries that it has
    /// committed, or because it was the only voter and runs on an old copy of its disk. It keeps
    /// its data. The command's outcome is unknown.
    #[error(
        "this member's history up to entry {index} is not the one that {peer} knows, so a disk has \
         lost data or is an old copy: back up this copy, then join again or recover the group"
    )]
    LogDiffers {
        /// The leader, or the node that has seen a later state of this disk.
        peer: PeerId,
        /// The last entry that this member has committed.
        index: u64,
    },
    /// This member of a Raft group has halted, because its state differs from other voters': the
    /// state machine isn't deterministic, or a disk has lost data. The outcome is unknown.
    #[error(
        "this member's state differs from that of {peer} after entry {index}: back up this copy, \
         delete it, and join again"
    )]
    StateDiffers {
        /// One of those voters.
        peer: PeerId,
        /// The entry after which the states were compared.
        index: u64,
    },
    /// This member of a Raft group has halted until it is reopened. The command's outcome is
    /// unknown.
    #[error("another process runs with this node's key: stop one, and restart the other")]
    KeyInUse,
    /// Another Raft group has replaced this one, and this member has stopped permanently. It keeps
    /// its data. The command's outcome is unknown.
    #[error("the group was superseded by a recovered or restored one: get a new ticket from {by}")]
    Superseded {
        /// A node of the new group.
        by: PeerId,
    },
    /// The member has stopped. The command's outcome is unknown.
    #[error("the group is closed on this node")]
    Closed,
    /// This member can't trust its own state or key. The command's outcome is unknown.
    #[error("this member doesn't serve, because {halt}")]
    Halted {
        /// The reason.
        halt: Halt,
    },
    /// This validator lacks memory, and nobody admits it. The command's outcome is unknown.
    #[error(
        "this validator has joined or runs on an old copy, and no other validator admits it: start \
         the others, or see `aether group admit --help` and `aether group recover --help`"
    )]
    Unadmitted,
    /// This member lacks final blocks, so its answer would be out of date.
    #[error("this node is still catching up with its group: try again later, or ask another node")]
    Behind,
}

/// Returns the text of a caught panic.
pub(crate) fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref().copied()).unwrap_or("no message")
}
