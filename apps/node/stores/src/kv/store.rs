//! A store as a Raft application.

use aether_consensus::raft::{Health, Status};
use aether_core::PublicKey;
use aether_kv::{Error, OpenError, Store, Ticket};
use aether_mesh::Node;
use aether_node_api::{
    errors::error_chain,
    kv::STORE,
    problem::Problem,
    replication::{ReplicaHealth, kind::Kind},
};
use aether_node_frame::replication::{Stopped, Subject};

use crate::raft::{self, LocalStatus, RaftApp, SingleGroup, config::store_options};

/// Describes the error that a store or map returns once it has stopped.
pub(super) fn stopped_by(error: Error) -> Stopped {
    match error {
        Error::Group(error) => Stopped::by(&error),
        error => Stopped::failed(error_chain(&error)),
    }
}

impl RaftApp for Store {
    const KIND: &'static Kind = &STORE;

    async fn create(node: &Node, name: &str, voters: u8) -> Result<Self, OpenError> {
        Self::create(node, name, voters, store_options(node)).await
    }

    async fn open(node: &Node, name: &str) -> Result<Self, OpenError> {
        Self::open(node, name, store_options(node)).await
    }

    async fn join(node: &Node, ticket: &Ticket) -> Result<Self, OpenError> {
        Self::join(node, ticket, store_options(node)).await
    }

    async fn forget(node: &Node, name: &str) -> Result<(), OpenError> {
        Self::forget(node, name).await
    }

    async fn ticket(&self, node: &Node) -> Result<Ticket, Problem> {
        Ok(self.ticket(node).await?)
    }

    fn is_removed(&self) -> bool {
        self.is_removed()
    }

    fn stopped(&self) -> Option<Stopped> {
        self.status().err().map(stopped_by)
    }

    async fn is_ready(&self) -> bool {
        self.ready().await.is_ok()
    }

    fn raft_status(&self) -> Option<Status> {
        Some(self.local_status().ok()?.group)
    }

    async fn describe(&self, subject: Subject<'_>) -> ReplicaHealth {
        raft::health::describe(subject, self).await
    }
}

impl SingleGroup for Store {
    type Error = Error;

    async fn recover(node: &Node, name: &str) -> Result<Self, OpenError> {
        Self::recover(node, name, store_options(node)).await
    }

    fn check_recoverable(&self) -> Result<(), Problem> {
        match self.status() {
            Err(incomplete @ Error::Incomplete) => Err(Problem::conflict(incomplete)),
            _ => Ok(()),
        }
    }

    fn local_status(&self) -> Result<LocalStatus, Error> {
        let aether_kv::Status { group, size, quota, .. } = self.status()?;
        Ok(LocalStatus { group, size, quota })
    }

    async fn health(&self) -> Result<Health, Error> {
        self.health().await
    }

    async fn remove_member(&self, node: &PublicKey) -> Result<(), Error> {
        self.remove_member(node).await
    }

    async fn move_leader(&self, node: &PublicKey) -> Result<(), Error> {
        self.transfer_leadership(node).await
    }
}
