//! Sharded maps: one Raft group for the shard table, and one for each shard.

pub(super) mod cli;
pub(super) mod commands;
mod health;
pub(super) mod routes;

use aether_consensus::{SubmitError, raft};
use aether_kv::{OpenError, ShardedMap, Ticket, sharded::Layout};
use aether_mesh::Node;
use aether_node_api::{
    kv::maps::MAP,
    problem::Problem,
    replication::{ReplicaHealth, kind::Kind},
};
use aether_node_frame::replication::{Stopped, Subject};

use super::store::stopped_by;
use crate::raft::{RaftApp, concerns, config::store_options};

impl RaftApp for ShardedMap {
    const KIND: &'static Kind = &MAP;

    async fn create(node: &Node, name: &str, voters: u8) -> Result<Self, OpenError> {
        let usual = Layout::default();
        let layout = Layout { replicas: usual.replicas.min(voters), ..usual };
        Self::create(node, name, layout, store_options(node)).await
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

    async fn ticket(&self, _: &Node) -> Result<Ticket, Problem> {
        Ok(self.ticket().await?)
    }

    fn is_removed(&self) -> bool {
        self.is_removed()
    }

    fn stopped(&self) -> Option<Stopped> {
        // The map itself replaces shards that were moved, recovered or superseded.
        let lasts = |error: &&SubmitError| {
            !matches!(
                error,
                SubmitError::Removed | SubmitError::Closed | SubmitError::Superseded { .. }
            )
        };
        let shard = || self.shard_failures().iter().find(lasts).map(Stopped::by);
        self.table().err().map(stopped_by).or_else(shard)
    }

    async fn is_ready(&self) -> bool {
        futures::future::try_join(self.ready(), self.check_remote_shards()).await.is_ok()
    }

    fn raft_status(&self) -> Option<raft::Status> {
        self.table_status().ok()
    }

    async fn describe(&self, subject: Subject<'_>) -> ReplicaHealth {
        match self.health().await {
            Ok(health) => health::describe(subject, self.stopped(), &health),
            Err(error) => {
                let stopped = self.stopped().unwrap_or_else(|| stopped_by(error));
                subject.report(concerns::stopped(subject, &stopped, std::iter::empty()))
            }
        }
    }

    async fn close(self) -> bool {
        self.shutdown().await;
        true
    }

    async fn yields_to(
        node: &Node,
        current: Option<&Self>,
        ticket: &Ticket,
    ) -> Result<bool, Problem> {
        raft::check_successor(node, ticket).await?;
        match current {
            Some(map) if map.is_replaceable() => Ok(map.ticket().await?.id() != ticket.id()),
            // A halted map keeps its first reason for stopping.
            Some(map) if map.table_status().is_err() => {
                Ok(map.health().await.is_ok_and(|health| health.directory.successor.is_some()))
            }
            _ => Ok(false),
        }
    }
}
