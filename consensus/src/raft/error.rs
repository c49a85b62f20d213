//! Errors of opening a Raft group.

use aether_core::wire::WireError;
use aether_mesh::private_mesh::ForeignTicket;
use aether_store::{CommitError, KeyspaceError, LogError, ReadError};

use super::proto::ConfigError;
use crate::founding::ticket::TicketError;

/// An error founding, joining or reopening a Raft group.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The name is empty, too long or has an invalid character.
    #[error("invalid group name {name:?}: use 1 to 48 characters from a-z A-Z 0-9 . _ -")]
    Name {
        /// The name.
        name: String,
    },
    /// The number of voters is out of bounds.
    #[error(
        "invalid number of voters: {voters}, expected 1 to 9 (3 tolerate one failure, 5 tolerate \
         two)"
    )]
    Voters {
        /// The number.
        voters: u8,
    },
    /// The options are out of bounds. Nothing was stored.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// An application built on Raft groups rejected its settings.
    #[error("{reason}")]
    Invalid {
        /// The reason.
        reason: &'static str,
    },
    /// The text is not a ticket of a Raft group.
    #[error("invalid ticket: tickets for Raft groups and stores begin with \"raft-\"")]
    NoTicket,
    /// The ticket is damaged, or from a later release.
    #[error(transparent)]
    Ticket(TicketError),
    /// The ticket is for another mesh.
    #[error("the ticket is for a different mesh than this node's")]
    Mesh,
    /// The ticket is of another private mesh.
    #[error(transparent)]
    Foreign(#[from] ForeignTicket),
    /// The node is in another group of that name.
    #[error("this node is already in a different group named {name}: leave that group first")]
    Exists {
        /// The name.
        name: String,
    },
    /// The node is in no group of that name.
    #[error("group {name} not found on this node")]
    NotFound {
        /// The name.
        name: String,
    },
    /// The group is already open in this program.
    #[error("the group is already open in this process")]
    Taken,
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
    /// The stored data is from a later release.
    #[error("unsupported Raft storage format {version}: upgrade Aether")]
    Version {
        /// The format's version.
        version: u8,
    },
    /// The stored data is incomplete or malformed.
    #[error(
        "this node's copy of the group is corrupt: force it to leave the group, then join again"
    )]
    Corrupt,
    /// A keyspace can't be opened.
    #[error("failed to open the group's keyspace")]
    Keyspace(#[from] KeyspaceError),
    /// Rows can't be read.
    #[error("failed to read the group's data")]
    Read(#[from] ReadError),
    /// Rows can't be written.
    #[error("failed to write the group's data")]
    Store(#[from] CommitError),
    /// The initial rows of a restored group can't be read.
    #[error("failed to read the initial data for the new group")]
    Rows(#[source] std::io::Error),
    /// The groups' thread can't be spawned.
    #[error("failed to start the Raft thread")]
    Thread(#[source] std::io::Error),
    /// The groups' journal can't be read.
    #[error("failed to open the journal of the Raft groups")]
    Journal(#[from] LogError),
}

impl From<WireError> for OpenError {
    fn from(_: WireError) -> Self {
        Self::Corrupt
    }
}

impl From<aether_mesh::Closed> for OpenError {
    fn from(_: aether_mesh::Closed) -> Self {
        Self::Closed
    }
}
