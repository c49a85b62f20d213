//! Lifecycle code that all Raft-replicated applications share.
//!
//! A feature implements [`RaftApp`], and keeps its handles in a [`Registry`], which creates, joins,
//! restores and deletes them. An application that is a single Raft group also implements
//! [`SingleGroup`], which provides membership changes, leaving and recovery. `commands.rs` and
//! `backup.rs` are the client side of these operations.

pub(crate) mod backup;
pub(crate) mod checks;
pub(crate) mod commands;
pub mod concerns;
pub mod config;
mod founded;
pub mod health;
mod members;
pub(crate) mod params;
mod registry;

use aether_consensus::raft::{self, Health, OpenError, Ticket};
use aether_core::PublicKey;
use aether_mesh::Node;
use aether_node_api::{
    problem::Problem,
    replication::{ReplicaHealth, kind::Kind},
};
use aether_node_frame::replication::{Stopped, Subject};

pub(crate) use self::{
    members::Overview,
    registry::{Observer, Registry},
};

/// The handle of an application that Raft replicates.
pub trait RaftApp: Clone + Send + Sync + 'static {
    /// The application's kind, which must have a Raft namespace.
    const KIND: &'static Kind;

    /// Creates an application with the node's options. Its Raft groups have up to `voters` voters.
    fn create(
        node: &Node,
        name: &str,
        voters: u8,
    ) -> impl Future<Output = Result<Self, OpenError>> + Send;

    fn open(node: &Node, name: &str) -> impl Future<Output = Result<Self, OpenError>> + Send;

    fn join(node: &Node, ticket: &Ticket) -> impl Future<Output = Result<Self, OpenError>> + Send;

    /// Deletes the node's copy without telling the other members.
    fn forget(node: &Node, name: &str) -> impl Future<Output = Result<(), OpenError>> + Send;

    fn ticket(&self, node: &Node) -> impl Future<Output = Result<Ticket, Problem>> + Send;

    /// Whether the other members have removed this node.
    fn is_removed(&self) -> bool;

    /// Returns the reason why the application has stopped on this node, or `None` if it is running.
    fn stopped(&self) -> Option<Stopped>;

    /// Returns this node's view of the application's main Raft group, unless it has stopped.
    fn raft_status(&self) -> Option<raft::Status>;

    /// Waits until this node has caught up with a majority, and returns whether it did.
    fn is_ready(&self) -> impl Future<Output = bool> + Send;

    /// Queries the members, and builds a health report from their responses.
    fn describe(&self, subject: Subject<'_>) -> impl Future<Output = ReplicaHealth> + Send;

    /// Closes the application before it is replaced or deleted, if that is necessary. Returns
    /// whether it was closed.
    fn close(self) -> impl Future<Output = bool> + Send {
        async { false }
    }

    /// Whether `current`, the node's existing application of the same name, must be closed before
    /// the node joins with this ticket.
    fn yields_to(
        _node: &Node,
        _current: Option<&Self>,
        _ticket: &Ticket,
    ) -> impl Future<Output = Result<bool, Problem>> + Send {
        async { Ok(false) }
    }
}

/// An application that consists of one Raft group.
pub trait SingleGroup: RaftApp {
    type Error: Into<Problem>;

    /// Creates a new group from this node's copy of the data.
    fn recover(node: &Node, name: &str) -> impl Future<Output = Result<Self, OpenError>> + Send;

    /// Returns an error if this node's copy can't be used for a recovery.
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
pub struct LocalStatus {
    pub(crate) group: raft::Status,
    /// The bytes that count against the quota.
    pub(crate) size: u64,
    pub(crate) quota: u64,
}
