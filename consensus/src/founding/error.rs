//! Errors of founding, joining and leaving a group.

use aether_light::{Genesis, Validators};
use aether_mesh::{Closed, PeerId, ServeError};
use aether_store::{CommitError, LogError};

use super::{
    proto::{AlreadySigned, Fault},
    ticket::TicketError,
};
use crate::error::OpenError;

/// An error founding, joining, reopening or leaving a group.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FoundingError {
    /// The name is empty or too long.
    #[error("invalid group name of {len} bytes: expected 1 to 64 bytes")]
    Name {
        /// Its length in bytes.
        len: usize,
    },
    /// The number of validators is out of bounds.
    #[error(
        "invalid number of validators: {count}, expected 1 to {} (4 tolerate one failure)",
        Validators::MAX
    )]
    Validators {
        /// The requested number.
        count: u16,
    },
    /// Too few or too many keys are allowed.
    #[error(
        "{count} validators requested, but {able} keys are allowed, including this node's: allow \
         {count} to {} keys",
        Validators::MAX
    )]
    Allowed {
        /// The requested number of validators.
        count: u16,
        /// The number of eligible keys.
        able: usize,
    },
    /// The node is in too many groups.
    #[error("too many groups: this node is in {count}, which is the limit; leave one first")]
    Full {
        /// The limit.
        count: usize,
    },
    /// The group belongs to another mesh.
    #[error("the ticket is for a group in a different mesh than this node's")]
    Mesh,
    /// The stored group list is corrupt.
    #[error("the stored group list is corrupt: restore a backup of the data folder")]
    List,
    /// The group list can't be opened.
    #[error("failed to open the group list")]
    Log(#[from] LogError),
    /// The group list can't be written.
    #[error("failed to write the group list")]
    Write(#[from] CommitError),
    /// The founding service can't be offered.
    #[error("failed to start the service for founding groups")]
    Serve(#[from] ServeError),
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
    /// The application data is too long.
    #[error(
        "the group's application data is too large: the limit is {} bytes",
        Genesis::MAX_APPLICATION
    )]
    Application,
    /// The ticket is invalid.
    #[error(transparent)]
    Ticket(#[from] TicketError),
    /// This node has founded a group of this name with other parameters.
    #[error(
        "this node already founded a group of that name with different settings; choose another \
         name"
    )]
    Exists,
    /// The node is not, or no longer, in the group.
    #[error("group not found on this node; create or join it first")]
    Missing,
    /// Several of the node's groups have this name.
    #[error("ambiguous name: this node is in several groups of that name; use the group's id")]
    Ambiguous,
    /// A required node left the founding.
    #[error(
        "a validator left before all had signed the genesis, so the group will never start; create \
         a new group"
    )]
    Aborted,
    /// This node can no longer withdraw from the founding.
    #[error(transparent)]
    Signed(#[from] AlreadySigned),
    /// A peer's transcript failed verification.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The group has started, but can't be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The group has started, but the state machine doesn't accept its genesis.
    #[error("failed to build the state machine from the group's genesis")]
    Machine(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The group has a recovery that this node has not [accepted](crate::PinnedTicket::accept).
    #[error(
        "node {by} has recovered the group, and this node has not accepted that: parse a current \
         ticket as a `PinnedTicket`, and call `accept` before you join"
    )]
    Recovered {
        /// The ticket's seed that has the recovery.
        by: PeerId,
    },
}
