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
    #[error("this node has no space {name:?}; join it with a ticket from a node that has it")]
    NotFound {
        /// The name or id.
        name: String,
    },
    /// The space was closed or deleted on this node.
    #[error("the space {name:?} is closed on this node; open it again, or join it")]
    Left {
        /// The name or id.
        name: String,
    },
    /// Several spaces have this name.
    #[error("{count} spaces are named {name:?}; say which by its id")]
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
    #[error("spaces of mode {0:?} are not offered by this release; upgrade")]
    Mode(Mode),
    /// The stored space can't be read.
    #[error("what is stored of the space can't be read")]
    Read(#[from] ReadError),
    /// The space can't be stored.
    #[error("the space can't be stored")]
    Write(#[from] CommitError),
}

impl From<replica::OpenError<ReadError>> for OpenError {
    fn from(error: replica::OpenError<ReadError>) -> Self {
        match error {
            replica::OpenError::Mode(mode) => Self::Mode(mode),
            replica::OpenError::Rows(error) => Self::Read(error),
        }
    }
}
