//! Errors of founding, joining and leaving a group.

use aether_light::{Genesis, Validators};
use aether_mesh::{Closed, ServeError};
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
    #[error("a group's name has 1 to 64 bytes, not {len}")]
    Name {
        /// Its length in bytes.
        len: usize,
    },
    /// The number of validators is out of bounds.
    #[error("a group has 1 to {} validators, not {count}; with 4 one may fail", Validators::MAX)]
    Validators {
        /// The requested number.
        count: u16,
    },
    /// Too few or too many keys are allowed.
    #[error(
        "{able} may vote, this node among them, and {count} are to; allow as many at least, and {} \
         at most",
        Validators::MAX
    )]
    Allowed {
        /// The requested number of validators.
        count: u16,
        /// The number of eligible keys.
        able: usize,
    },
    /// The node is in too many groups.
    #[error("the node takes part in {count} groups, which is the limit; leave one")]
    Full {
        /// The limit.
        count: usize,
    },
    /// The group belongs to another mesh.
    #[error("the ticket is of a group in another mesh than this node's")]
    Mesh,
    /// The stored group list is corrupt.
    #[error("the list of groups isn't what was written: restore a backup of the data folder")]
    List,
    /// The group list can't be opened.
    #[error("the list of groups can't be opened")]
    Log(#[from] LogError),
    /// The group list can't be written.
    #[error("the list of groups can't be written")]
    Write(#[from] CommitError),
    /// The founding service can't be offered.
    #[error("other nodes can't ask this one")]
    Serve(#[from] ServeError),
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
    /// The application data is too long.
    #[error("a group's application data has at most {} bytes", Genesis::MAX_APPLICATION)]
    Application,
    /// The ticket is invalid.
    #[error(transparent)]
    Ticket(#[from] TicketError),
    /// This node has founded a group of this name with other parameters.
    #[error("this node has founded a group of that name with another charter; choose another name")]
    Exists,
    /// The node is not, or no longer, in the group.
    #[error("this node is in no such group; found or join it first")]
    Missing,
    /// Several of the node's groups have this name.
    #[error("this node is in several groups of that name; give the group's id")]
    Ambiguous,
    /// A required node left the founding.
    #[error("a validator left before all had signed, so the group will never start; found another")]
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
}
