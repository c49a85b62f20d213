//! Errors of partitioned maps.

use super::proto::{Level, PartitioningError};
use crate::{
    log::proto::map::EditError,
    maps::{LookupError, WriteError},
    replication::{OpenError, WriteFailed},
};

/// An error from an operation on a partitioned map.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PartitionError {
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
    /// The map's settings haven't been received from another node yet.
    #[error("the map's settings are not here yet; is a node reachable that has the map?")]
    NotReady,
    /// No partition owner was known by the deadline.
    #[error("the map has no members yet; let a node join its members first")]
    NoMembers,
    /// Too few owners answered a read.
    #[error(
        "{answered} of the {need} owners that level {level:?} needs answered in time; try again, \
         or at a lower level"
    )]
    Short {
        /// The number of owners that responded.
        answered: usize,
        /// The number of responses required.
        need: usize,
        /// The requested consistency level.
        level: Level,
    },
    /// The write wasn't confirmed at the requested level. It may still take effect.
    #[error(
        "the write wasn't confirmed at level {level:?} in time, and may be done all the same; \
         write it again, or at a lower level"
    )]
    Unconfirmed {
        /// The requested consistency level.
        level: Level,
    },
    /// The values of a key or page don't fit in one response.
    #[error("the values are too large to be answered together; write the key anew, or read less")]
    TooLarge,
    /// Leaving would leave the map without owners.
    #[error("this node is the last member; let another join first, or what it holds stays here")]
    LastMember,
    /// The handoff didn't finish before the deadline.
    #[error("what this node holds isn't handed over yet; that goes on, see the map's status")]
    StillLeaving,
    /// The space isn't writable by all ticket holders, as a partitioned map must be.
    #[error("the ticket is that of no partitioned map: its space isn't open to everyone")]
    Mode,
    /// This node doesn't have the space as a partitioned map.
    #[error("the space {name:?} is no partitioned map on this node; join the map by its ticket")]
    NotPartitioned {
        /// The name or id of the space.
        name: String,
    },
    /// The member's id contains no public key.
    #[error("the member's id holds no Ed25519 key; give the id that its node shows")]
    Key,
    /// The partitioning is invalid.
    #[error(transparent)]
    Partitioning(#[from] PartitioningError),
    /// A key or a value is too large, or can't be encoded.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// The stored data can't be read, or isn't of the expected type.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// A space can't be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The service can't be offered.
    #[error("the map's service can't be offered to other nodes")]
    Serve(#[source] aether_mesh::ServeError),
}

impl From<EditError> for PartitionError {
    fn from(error: EditError) -> Self {
        Self::Write(error.into())
    }
}

impl From<WriteFailed> for PartitionError {
    fn from(error: WriteFailed) -> Self {
        Self::Write(error.into())
    }
}
