//! The broker as a Raft application.

use aether_consensus::raft::{Health, Status, Ticket};
use aether_core::PublicKey;
use aether_mesh::Node;
use aether_node_api::{
    problem::Problem,
    queues::BROKER,
    replication::{ReplicaHealth, kind::Kind},
};
use aether_node_frame::replication::{Stopped, Subject};
use aether_queue::{Broker, Error, OpenError};

use crate::raft::{self, LocalStatus, RaftApp, SingleGroup, config::broker_options};

impl RaftApp for Broker {
    const KIND: &'static Kind = &BROKER;

    async fn create(node: &Node, name: &str, voters: u8) -> Result<Self, OpenError> {
        Self::create(node, name, voters, broker_options(node)).await
    }

    async fn open(node: &Node, name: &str) -> Result<Self, OpenError> {
        Self::open(node, name, broker_options(node)).await
    }

    async fn join(node: &Node, ticket: &Ticket) -> Result<Self, OpenError> {
        Self::join(node, ticket, broker_options(node)).await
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
        let error = self.status().err()?;
        let unexplained = || Stopped::failed(error.to_string());
        Some(self.stop_reason().map_or_else(unexplained, |reason| Stopped::by(&reason)))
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

impl SingleGroup for Broker {
    type Error = Error;

    async fn recover(node: &Node, name: &str) -> Result<Self, OpenError> {
        Self::recover(node, name, broker_options(node)).await
    }

    fn local_status(&self) -> Result<LocalStatus, Error> {
        let aether_queue::Status { group, size, quota, .. } = self.status()?;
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
