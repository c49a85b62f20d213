//! The lifecycle of applications that Raft replicates, written once for all of them.
//!
//! A feature implements [`RaftApp`], and keeps its handles in a [`Registry`], which creates, joins,
//! restores and forgets them. An application that is a single Raft group implements [`SingleGroup`]
//! too, and so gets member changes, leaving and recovery. `client.rs`, `commands.rs` and
//! `backup.rs` are the other side of the same operations.

pub(crate) mod backup;
pub(crate) mod checks;
mod client;
pub(crate) mod commands;
pub(crate) mod health;
mod members;
pub(crate) mod params;
mod registry;
mod types;

use aether_consensus::raft::{self, Health, OpenError, Ticket};
use aether_core::PublicKey;
use aether_mesh::Node;

pub use self::{
    client::BackupSource,
    types::{KvMember, KvQuota, KvTicket},
};
pub(crate) use self::{
    members::Overview,
    registry::{Observer, Registry, namesakes},
    types::BackupFile,
};
use crate::{
    replication::{Kind, Replication, Stopped, Subject},
    server::Problem,
};

/// The handle of an application that Raft replicates.
pub(crate) trait RaftApp: Clone + Send + Sync + 'static {
    /// Its kind, which must have a namespace.
    const KIND: &'static Kind;

    fn open(node: &Node, name: &str) -> impl Future<Output = Result<Self, OpenError>> + Send;

    fn join(node: &Node, ticket: &Ticket) -> impl Future<Output = Result<Self, OpenError>> + Send;

    /// Deletes the node's copy without telling the other members.
    fn forget(node: &Node, name: &str) -> impl Future<Output = Result<(), OpenError>> + Send;

    fn ticket(&self, node: &Node) -> impl Future<Output = Result<Ticket, Problem>> + Send;

    /// Whether the other members have removed this node.
    fn is_removed(&self) -> bool;

    /// Returns why it has stopped on this node, if it has.
    fn stopped(&self) -> Option<Stopped>;

    /// Waits until this node has caught up with a majority, and returns whether it did.
    fn is_ready(&self) -> impl Future<Output = bool> + Send;

    /// Asks the members, and describes their answers.
    fn describe(&self, subject: Subject<'_>) -> impl Future<Output = Replication> + Send;

    /// Closes it before it is replaced or deleted, if it needs that, and returns whether it did.
    fn close(self) -> impl Future<Output = bool> + Send {
        async { false }
    }

    /// Whether the node's `current` one of that name must be closed to join a ticket.
    fn yields_to(
        _node: &Node,
        _current: Option<&Self>,
        _ticket: &Ticket,
    ) -> impl Future<Output = Result<bool, Problem>> + Send {
        async { Ok(false) }
    }
}

/// An application that consists of one Raft group.
pub(crate) trait SingleGroup: RaftApp {
    type Error: Into<Problem>;

    /// Makes a new one of the node's copy.
    fn recover(node: &Node, name: &str) -> impl Future<Output = Result<Self, OpenError>> + Send;

    /// Refuses to recover a copy that is unusable.
    fn check_recoverable(&self) -> Result<(), Problem> {
        Ok(())
    }

    fn local_status(&self) -> Result<LocalStatus, Self::Error>;

    fn health(&self) -> impl Future<Output = Result<Health, Self::Error>> + Send;

    fn remove_member(
        &self,
        node: &PublicKey,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send;

    fn move_leader(&self, node: &PublicKey)
    -> impl Future<Output = Result<(), Self::Error>> + Send;
}

/// A member's own view of a [`SingleGroup`].
#[derive(Clone, Debug)]
pub(crate) struct LocalStatus {
    pub(crate) group: raft::Status,
    /// The bytes that count against the quota.
    pub(crate) size: u64,
    pub(crate) quota: u64,
}
