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
    #[error(
        "the map's settings have not been received yet; check that a node with the map is \
         reachable"
    )]
    NotReady,
    /// No partition owner was known by the deadline.
    #[error("the map has no members yet; add a node as a member first")]
    NoMembers,
    /// Too few owners answered a read.
    #[error(
        "read timed out: {answered} of the {need} replicas required for consistency level \
         {level:?} answered; retry, or use a lower level"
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
        "write timed out at consistency level {level:?}, but may still take effect; retry, or use \
         a lower level"
    )]
    Unconfirmed {
        /// The requested consistency level.
        level: Level,
    },
    /// The values of a key or page don't fit in one response.
    #[error("the values are too large for one response; overwrite the key, or request fewer keys")]
    TooLarge,
    /// Leaving would leave the map without owners.
    #[error(
        "this node is the map's last member and has nobody to hand its data to; add another \
         member first"
    )]
    LastMember,
    /// The handoff didn't finish before the deadline.
    #[error(
        "timed out waiting for this node's partitions to be handed over; the handover continues, \
         see the map's status"
    )]
    StillLeaving,
    /// The space isn't writable by all ticket holders, as a partitioned map must be.
    #[error(
        "the ticket is not for a partitioned map: its space is not writable by all ticket holders"
    )]
    Mode,
    /// The ticket was made in another private mesh.
    #[error(
        "the ticket is from node {issuer} of another private mesh, and a partitioned map works \
         only within one: run `aether mesh invite` there, and `aether join` here"
    )]
    OtherMesh {
        /// The node that made the ticket.
        issuer: aether_mesh::PeerId,
    },
    /// The space isn't a partitioned map on this node.
    #[error("space {name:?} is not a partitioned map on this node; join the map with its ticket")]
    NotPartitioned {
        /// The name or id of the space.
        name: String,
    },
    /// The member's id contains no public key.
    #[error(
        "invalid member id: it contains no Ed25519 key; use the id that the member's node reports"
    )]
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
    #[error("failed to register the map's RPC service")]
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
