//! Client methods for the health of replicas.

use reqwest::Method;

use super::{
    OnlyCopy, ReplicaHealth, Replication,
    kind::{Cluster, Selector},
};
use crate::client::{Client, ClientError, Query, TIMEOUT};

impl Client {
    /// Returns the health of everything that the node replicates by consensus.
    pub async fn replication(&self) -> Result<Vec<Replication>, ClientError> {
        self.json(self.request(Method::GET, &["replication"], &[])?.timeout(TIMEOUT)).await
    }

    /// Like [`replication`](Self::replication), with typed conditions and concerns.
    pub async fn replica_health(&self) -> Result<Vec<ReplicaHealth>, ClientError> {
        let request = self.request(Method::GET, &["replication", "health"], &[])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Returns the blobs, spaces, partitioned maps and results of jobs that only this node keeps.
    pub async fn only_copies(&self) -> Result<Vec<OnlyCopy>, ClientError> {
        let request = self.request(Method::GET, &["replication", "copies"], &[])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Like [`only_copies`](Self::only_copies), for a node that leaves for good. It hands over what
    /// it can, and until it restarts, its blobs and results don't count as copies for other nodes.
    pub async fn hand_over(&self) -> Result<Vec<OnlyCopy>, ClientError> {
        let request = self.request(Method::POST, &["replication", "handover"], &[])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Returns the health of one group, ledger or chain, by its id or name.
    pub async fn group_health(&self, group: &str) -> Result<ReplicaHealth, ClientError> {
        let request = self.request(Method::GET, &["groups", group, "health"], &[])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Returns the health of one cluster, or `None` if the node isn't in it.
    pub async fn replication_of(
        &self,
        Cluster { kind, name }: Cluster<'_>,
    ) -> Result<Option<Replication>, ClientError> {
        let query: Query<'_> = &[("kind", &kind.id.as_str()), ("name", &name)];
        let query = if kind.selector == Selector::Single { &query[..1] } else { query };
        let request = self.request(Method::GET, &["replication"], query)?;
        Ok(self.json::<Vec<Replication>>(request.timeout(TIMEOUT)).await?.pop())
    }
}
