//! Client methods that all Raft applications share: members, backups and recovery.

use std::io;

use aether_mesh::PeerId;
use reqwest::Method;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use super::{KvQuota, KvTicket, KvVoters};
use crate::{
    client::{Client, ClientError, Query, TIMEOUT},
    replication::kind::{Cluster, Kind},
};

/// Which replicas a backup is read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BackupSource {
    /// Replicas that have every acknowledged write. This needs a majority.
    Current,
    /// Any reachable replicas. They may lack the latest writes.
    Local,
    /// Like `Local`, but a shard without a reachable replica is omitted, and the backup still
    /// succeeds.
    Partial,
}

impl Client {
    /// Returns the other nodes that are in an unrelated cluster of the same kind and name.
    pub async fn name_conflicts(&self, cluster: Cluster<'_>) -> Result<Vec<PeerId>, ClientError> {
        let query: Query<'_> = &[("kind", &cluster.kind.id.as_str()), ("name", &cluster.name)];
        let request = self.request(Method::GET, &["replication", "namesakes"], query)?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Downloads a backup into a writer. The outer error comes from the request to the node, and
    /// the inner error from the writer.
    pub async fn back_up(
        &self,
        cluster: Cluster<'_>,
        source: BackupSource,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<io::Result<()>, ClientError> {
        let query: Query<'_> = match source {
            BackupSource::Current => &[],
            BackupSource::Local => &[("local", &true)],
            BackupSource::Partial => &[("local", &true), ("partial", &true)],
        };
        let request = self.request(Method::GET, &cluster.path(&["backup"]), query)?;
        let mut response = self.send(request).await?;
        while let Some(chunk) = response.chunk().await.map_err(|error| self.broken(error))? {
            if let Err(error) = to.write_all(&chunk).await {
                return Ok(Err(error));
            }
        }
        Ok(to.flush().await)
    }

    /// Transfers the leadership to a voter.
    pub async fn move_leader(&self, cluster: Cluster<'_>, peer: PeerId) -> Result<(), ClientError> {
        let peer = peer.to_string();
        self.done(self.request(Method::POST, &cluster.path(&["members", &peer, "lead"]), &[])?)
            .await
    }

    /// Sets the number of voters. Ask the leader of a store or broker, or any node of a map.
    pub async fn set_voters(&self, cluster: Cluster<'_>, members: u8) -> Result<(), ClientError> {
        let request = self.request(Method::PUT, &cluster.path(&["voters"]), &[])?;
        self.done(request.json(&KvVoters { members })).await
    }

    /// Confirms to the node's stores, maps and broker that its clock is right after a large jump.
    pub async fn confirm_raft_time(&self) -> Result<(), ClientError> {
        self.done(self.request(Method::POST, &["replication", "clock"], &[])?).await
    }

    /// Recovers a cluster from the node's copy after the permanent loss of a majority. With
    /// `force`, proceeds even if another surviving member has more data.
    pub async fn recover(&self, cluster: Cluster<'_>, force: bool) -> Result<(), ClientError> {
        self.recover_as(cluster, force).await.map(|serde::de::IgnoredAny| ())
    }

    /// Like [`recover`](Self::recover), and returns the node's response.
    #[doc(hidden)]
    pub async fn recover_as<T: DeserializeOwned>(
        &self,
        cluster: Cluster<'_>,
        force: bool,
    ) -> Result<T, ClientError> {
        let request =
            self.request(Method::POST, &cluster.path(&["recover"]), &[("force", &force)])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Joins a cluster by ticket without waiting to catch up, and returns the node's response.
    #[doc(hidden)]
    pub async fn join_cluster<T: DeserializeOwned>(
        &self,
        kind: &Kind,
        ticket: &str,
    ) -> Result<T, ClientError> {
        let request = self.request(Method::POST, &[kind.path, "join"], &[])?;
        self.json(request.json(&KvTicket { ticket: ticket.to_owned() }).timeout(2 * TIMEOUT)).await
    }

    #[doc(hidden)]
    pub async fn cluster_ticket(&self, cluster: Cluster<'_>) -> Result<KvTicket, ClientError> {
        self.json(self.request(Method::GET, &cluster.path(&["ticket"]), &[])?.timeout(TIMEOUT))
            .await
    }

    #[doc(hidden)]
    pub async fn remove_cluster_member(
        &self,
        cluster: Cluster<'_>,
        peer: PeerId,
    ) -> Result<(), ClientError> {
        let peer = peer.to_string();
        self.done(self.request(Method::DELETE, &cluster.path(&["members", &peer]), &[])?).await
    }

    #[doc(hidden)]
    pub async fn leave_cluster(
        &self,
        cluster: Cluster<'_>,
        force: bool,
    ) -> Result<(), ClientError> {
        self.done(self.request(Method::DELETE, &cluster.path(&[]), &[("force", &force)])?).await
    }

    pub(crate) async fn set_cluster_quota(
        &self,
        cluster: Cluster<'_>,
        bytes: u64,
    ) -> Result<(), ClientError> {
        let request = self.request(Method::PUT, &cluster.path(&["quota"]), &[])?;
        self.done(request.json(&KvQuota { bytes })).await
    }
}
