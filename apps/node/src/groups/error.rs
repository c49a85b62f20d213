//! Errors of group operations, with advice for the user.

use aether_light::Validators;
use aether_mesh::{Closed, ServeError};
use aether_store::{CommitError, LogError};

use super::TicketError;
use crate::{
    proto::founding::{AlreadySigned, Fault},
    registry::RegistryInitError,
};

/// An error founding, joining, finding or leaving a group.
#[derive(Debug, thiserror::Error)]
pub(crate) enum GroupsError {
    #[error("there is no group {name:?} here; `aether group list` shows those that there are")]
    Missing { name: String },
    #[error("several groups are called {name:?}; say which by its id, as `aether group list` does")]
    Ambiguous { name: String },
    #[error("a group's name has 1 to 64 bytes, not {len}")]
    Name { len: usize },
    #[error("a group has 1 to {} validators, not {count}; with 4 one may fail", Validators::MAX)]
    Validators { count: u16 },
    #[error(
        "{able} may vote, this node among them, and {count} are to; allow as many at least, and {} \
         at most",
        Validators::MAX
    )]
    Allowed { count: u16, able: usize },
    #[error("the node takes part in {count} groups, which is the limit; leave one")]
    Full { count: usize },
    #[error("the group {name:?} hasn't begun: {next}")]
    NotStarted { name: String, next: String },
    #[error("the group {name:?} can't be opened: {why}")]
    Failed { name: String, why: String },
    #[error("{name:?} is a ledger: `aether ledger` asks it")]
    Ledger { name: String },
    #[error("{name:?} is no ledger: `aether group` asks it, and `aether ledger init` founds one")]
    NoLedger { name: String },
    #[error("the ticket is of a group in another mesh than this node's")]
    Mesh,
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
    Founding(#[from] Fault),
    #[error(transparent)]
    Ticket(#[from] TicketError),
    #[error(transparent)]
    Beginning(#[from] RegistryInitError),
    #[error("this system gives no random numbers")]
    Entropy,
    #[error("the state to restore can't be kept: {why}")]
    Archive { why: String },
    #[error("the list of groups isn't what was written: restore a backup of the data folder")]
    List,
    #[error("the list of groups can't be opened")]
    Log(#[from] LogError),
    #[error("the list of groups can't be written")]
    Write(#[from] CommitError),
    #[error("other nodes can't ask this one")]
    Serve(#[from] ServeError),
    #[error(transparent)]
    Closed(#[from] Closed),
}
