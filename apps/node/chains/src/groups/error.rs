//! Errors of group operations, with advice for the user.

use aether_consensus::{
    FoundingError, OpenError, RecoveryError, TicketError, proto::founding::AlreadySigned,
};
use aether_node_api::replication::kind::Kind;

/// An error founding, joining, finding or leaving a group.
#[derive(Debug, thiserror::Error)]
pub enum GroupsError {
    #[error("the cluster has not founded {name:?} yet: see `aether doctor`")]
    Reserved { name: String },
    #[error("group {name:?} not found: run `aether group list` to see this node's groups")]
    Missing { name: String },
    #[error("group name {name:?} is ambiguous: use the id shown by `aether group list`")]
    Ambiguous { name: String },
    #[error(
        "{kind} {name:?} already exists on this node: `aether group ticket {name}` prints its \
         ticket; choose another name for a new one"
    )]
    Exists { name: String, kind: &'static Kind },
    #[error("group {name:?} has not started: {next}")]
    NotStarted { name: String, next: String },
    #[error("failed to open group {name:?}: {why}")]
    Failed { name: String, why: String },
    #[error("{name:?} is a {kind}: use the `{}` commands", .kind.command)]
    NotRegistry { name: String, kind: &'static Kind },
    #[error(
        "{0}; to leave anyway, run `aether group leave --force`: the group then loses this node's \
         vote"
    )]
    Signed(#[from] AlreadySigned),
    #[error(
        "{kind} {name:?} depends on this node's vote: have the validators remove it first with \
         {removal_commands}, or leave with --force{}",
        if *has_last_copy {
            ", which also deletes old blocks that no linked member has"
        } else {
            ""
        }
    )]
    Needed {
        name: String,
        kind: &'static Kind,
        removal_commands: &'static str,
        has_last_copy: bool,
    },
    #[error(
        "this node has old blocks of {kind} {name:?} that no linked member has: wait until a \
         member with `groups.archive = true` has fetched them (see `aether doctor` there), or \
         leave with --force"
    )]
    LastCopy { name: String, kind: &'static Kind },
    #[error(
        "this node made that ticket, and no longer has the group: join with the ticket that \
         `aether group ticket {name}` prints on another member"
    )]
    OwnDraft { name: String },
    #[error(transparent)]
    Founding(#[from] FoundingError),
    #[error(transparent)]
    Ticket(#[from] TicketError),
    #[error("unsupported group: it belongs to an application other than `aether group`")]
    UnknownApplication,
    #[error(transparent)]
    InvalidGenesis(anyhow::Error),
    #[error("failed to store the snapshot to restore: {why}")]
    Archive { why: String },
    #[error("not recovered: {0}. --dry-run compares the copies, and --force recovers anyway")]
    Objections(String),
    #[error(
        "{0}; to discard this copy and accept that loss, run `aether group join TICKET --force`"
    )]
    OtherHistory(RecoveryError),
    #[error("{name:?} has not halted on this node: pass --force to discard its copy anyway")]
    NotHalted { name: String },
    #[error(transparent)]
    Recovery(RecoveryError),
}

impl From<RecoveryError> for GroupsError {
    fn from(error: RecoveryError) -> Self {
        match error {
            RecoveryError::Conflict { .. } => Self::OtherHistory(error),
            RecoveryError::Open(OpenError::Mesh) => FoundingError::Mesh.into(),
            RecoveryError::Open(OpenError::Store(error)) => FoundingError::Write(error).into(),
            _ => Self::Recovery(error),
        }
    }
}
