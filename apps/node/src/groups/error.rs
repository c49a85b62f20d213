//! Errors of group operations, with advice for the user.

use aether_consensus::{FoundingError, TicketError, proto::founding::AlreadySigned};

use crate::registry::RegistryInitError;

/// An error founding, joining, finding or leaving a group.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GroupsError {
    #[error("there is no group {name:?} here; `aether group list` shows those that there are")]
    Missing { name: String },
    #[error("several groups are called {name:?}; say which by its id, as `aether group list` does")]
    Ambiguous { name: String },
    #[error("the group {name:?} hasn't begun: {next}")]
    NotStarted { name: String, next: String },
    #[error("the group {name:?} can't be opened: {why}")]
    Failed { name: String, why: String },
    #[error("{name:?} is a ledger: `aether ledger` asks it")]
    Ledger { name: String },
    #[error("{name:?} is no ledger: `aether group` asks it, and `aether ledger init` founds one")]
    NoLedger { name: String },
    #[error("{0}; `aether group leave --force` leaves all the same, and they do without its vote")]
    Signed(#[from] AlreadySigned),
    #[error(
        "the others count on this node's vote in {name:?}: have them expel it first, with `aether \
         group expel`, or leave with --force"
    )]
    Needed { name: String },
    #[error(
        "the others count on this node's vote in the ledger {name:?}: have them expel it first, \
         with `aether group expel`, or if coins say who votes `aether ledger unstake`; or leave \
         with --force"
    )]
    NeededInLedger { name: String },
    #[error(transparent)]
    Founding(#[from] FoundingError),
    #[error(transparent)]
    Ticket(#[from] TicketError),
    #[error(transparent)]
    Beginning(#[from] RegistryInitError),
    #[error("the state to restore can't be kept: {why}")]
    Archive { why: String },
}
