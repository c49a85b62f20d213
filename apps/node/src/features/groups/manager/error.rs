//! Errors of group operations, with advice for the user.

use aether_consensus::{FoundingError, TicketError, proto::founding::AlreadySigned};

use crate::features::groups::registry::init::RegistryInitError;

/// An error founding, joining, finding or leaving a group.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GroupsError {
    #[error("group {name:?} not found: run `aether group list` to see this node's groups")]
    Missing { name: String },
    #[error("group name {name:?} is ambiguous: use the id shown by `aether group list`")]
    Ambiguous { name: String },
    #[error("group {name:?} has not started: {next}")]
    NotStarted { name: String, next: String },
    #[error("failed to open group {name:?}: {why}")]
    Failed { name: String, why: String },
    #[error("{name:?} is a ledger: use the `aether ledger` commands")]
    Ledger { name: String },
    #[error(
        "{name:?} is not a ledger: use the `aether group` commands, or create a ledger with \
         `aether ledger init`"
    )]
    NoLedger { name: String },
    #[error(
        "{0}; to leave anyway, run `aether group leave --force`: the group then loses this node's \
         vote"
    )]
    Signed(#[from] AlreadySigned),
    #[error(
        "group {name:?} depends on this node's vote: have the validators remove it first with \
         `aether group expel`, or leave with --force"
    )]
    Needed { name: String },
    #[error(
        "ledger {name:?} depends on this node's vote: have the validators remove it first with \
         `aether group expel` (`aether ledger unstake` if the ledger uses staking), or leave with \
         --force"
    )]
    NeededInLedger { name: String },
    #[error(transparent)]
    Founding(#[from] FoundingError),
    #[error(transparent)]
    Ticket(#[from] TicketError),
    #[error(transparent)]
    Beginning(#[from] RegistryInitError),
    #[error("failed to store the snapshot to restore: {why}")]
    Archive { why: String },
}
