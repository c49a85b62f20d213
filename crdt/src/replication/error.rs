//! The error of operations on whole spaces.

use aether_store::{CommitError, ReadError};

use super::{TicketError, proto::replica};
use crate::log::proto::space::{GenesisError, Mode};

/// An error opening a space.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
    /// No space has this name or id.
    #[error("space {name:?} not found on this node; join it with a ticket from a node that has it")]
    NotFound {
        /// The name or id.
        name: String,
    },
    /// The space was closed or deleted on this node.
    #[error("space {name:?} is closed on this node; reopen or rejoin it")]
    Left {
        /// The name or id.
        name: String,
    },
    /// Several spaces have this name.
    #[error("{count} spaces are named {name:?}; specify the space by its id")]
    Ambiguous {
        /// The name.
        name: String,
        /// The number of spaces with that name.
        count: usize,
    },
    /// The genesis breaks a rule.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// The ticket is invalid.
    #[error(transparent)]
    Ticket(#[from] TicketError),
    /// The space's mode isn't supported.
    #[error("unsupported space mode {0:?}; upgrade to a newer release")]
    Mode(Mode),
    /// The stored space can't be read.
    #[error("failed to read the space from the store")]
    Read(#[from] ReadError),
    /// The space can't be stored.
    #[error("failed to write the space to the store")]
    Write(#[from] CommitError),
    /// An invite can't be redeemed, or this node's person can't have the space. It holds a
    /// [`PeopleError`](crate::PeopleError).
    #[error(transparent)]
    People(Box<dyn std::error::Error + Send + Sync>),
}

impl From<replica::OpenError<ReadError>> for OpenError {
    fn from(error: replica::OpenError<ReadError>) -> Self {
        match error {
            replica::OpenError::Mode(mode) => Self::Mode(mode),
            replica::OpenError::Rows(error) => Self::Read(error),
        }
    }
}
