//! Errors of opening a Raft group.

use aether_core::wire::WireError;
use aether_store::{CommitError, KeyspaceError, ReadError};

use super::proto::ConfigError;
use crate::founding::ticket::TicketError;

/// An error founding, joining or reopening a Raft group.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The name is empty, too long or not plain.
    #[error("{name:?} can't name a group: use up to 48 of a-z A-Z 0-9 . _ -")]
    Name {
        /// The name.
        name: String,
    },
    /// The number of voters is out of bounds.
    #[error("a group has 1 to 9 voters, not {voters}: 3 survive one failure, and 5 two")]
    Voters {
        /// The number.
        voters: u8,
    },
    /// The options are out of bounds. Nothing was stored.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Something that is built on groups refuses its settings.
    #[error("{reason}")]
    Invalid {
        /// The reason.
        reason: &'static str,
    },
    /// The text is not a ticket of a Raft group.
    #[error("this is no ticket of a Raft group or a store: those begin with \"raft-\"")]
    NoTicket,
    /// The ticket is damaged, or from a later release.
    #[error(transparent)]
    Ticket(TicketError),
    /// The ticket is for another mesh.
    #[error("the ticket is for another mesh than the node's")]
    Mesh,
    /// The node is in another group of that name.
    #[error("this node is in another group named {name}: leave that one first")]
    Exists {
        /// The name.
        name: String,
    },
    /// The node is in no group of that name.
    #[error("this node is in no group named {name}")]
    NotFound {
        /// The name.
        name: String,
    },
    /// The group is already open in this program.
    #[error("the group is open in this program already")]
    Taken,
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
    /// The stored data is from a later release.
    #[error("the groups are stored in format {version}, which this release doesn't know: upgrade")]
    Version {
        /// The format's version.
        version: u8,
    },
    /// The stored data is incomplete or malformed.
    #[error("this node's copy of the group is damaged: leave it by force, and join it again")]
    Corrupt,
    /// A keyspace can't be opened.
    #[error("the group's rows can't be opened")]
    Keyspace(#[from] KeyspaceError),
    /// Rows can't be read.
    #[error("the group's rows can't be read")]
    Read(#[from] ReadError),
    /// Rows can't be written.
    #[error("the group's rows can't be written")]
    Store(#[from] CommitError),
    /// The rows that a group was to start from can't be read.
    #[error("the rows for the new group can't be read")]
    Rows(#[source] std::io::Error),
    /// The groups' thread can't be spawned.
    #[error("the groups' thread can't be started")]
    Thread(#[source] std::io::Error),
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
