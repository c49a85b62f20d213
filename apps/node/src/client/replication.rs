//! Client methods that stores, sharded maps and the broker share: health, backups and recovery.

use std::{io, path::Path};

use aether_mesh::PeerId;
use reqwest::{Method, RequestBuilder};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use super::{Client, ClientError, TIMEOUT};
use crate::api::{
    BackupFile, Broker, KvRestore, KvStore, NewBroker, Replication, ReplicationKind, Shardmap,
    ShardmapRecovery,
};

/// The value of a query parameter.
type Value<'a> = &'a (dyn ToString + Sync);

/// The replicas that a backup is read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BackupSource {
    /// Replicas that have every acknowledged write. Requires a majority.
    Current,
    /// Any available replicas. They may lack the latest writes.
    Local,
    /// Like `Local`, but skips a map's shards that have no available replica.
    Partial,
}

impl Client {
    /// Builds a request for a path under `/v1`.
    fn to(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, Value<'_>)],
    ) -> Result<RequestBuilder, ClientError> {
        let mut url = self.path(["v1"].iter().chain(path).copied())?;
        for (name, value) in query {
            url.query_pairs_mut().append_pair(name, &value.to_string());
        }
        Ok(self.http.request(method, url))
    }

    /// Returns the health of the node's stores, sharded maps, broker, groups and ledgers.
    pub async fn replication(&self) -> Result<Vec<Replication>, ClientError> {
        self.json(self.to(Method::GET, &["replication"], &[])?.timeout(TIMEOUT)).await
    }

    /// Returns the health of one store, sharded map, broker, group or ledger; `None` if the node
    /// isn't a member. Here and below, `name` is ignored for the broker, since a node has at most
    /// one.
    pub async fn replication_of(
        &self,
        kind: ReplicationKind,
        name: &str,
    ) -> Result<Option<Replication>, ClientError> {
        let query: [(_, Value<'_>); 2] = [("kind", &kind.as_str()), ("name", &name)];
        let query = if kind == ReplicationKind::Broker { &query[..1] } else { &query[..] };
        let request = self.to(Method::GET, &["replication"], query)?;
        Ok(self.json::<Vec<Replication>>(request.timeout(TIMEOUT)).await?.pop())
    }

    /// Returns the other nodes that run a store, sharded map or broker with this name.
    pub async fn namesakes(
        &self,
        kind: ReplicationKind,
        name: &str,
    ) -> Result<Vec<PeerId>, ClientError> {
        let path = ["replication", "namesakes"];
        let request = self.to(Method::GET, &path, &[("kind", &kind.as_str()), ("name", &name)])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Writes a backup of a store, a sharded map or the broker. The outer error comes from the
    /// node, and the inner one from the writer.
    pub async fn back_up(
        &self,
        (kind, name): (ReplicationKind, &str),
        source: BackupSource,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<io::Result<()>, ClientError> {
        let path = [&place(kind, name)[..], &["backup"]].concat();
        let query: &[(_, Value<'_>)] = match source {
            BackupSource::Current => &[],
            BackupSource::Local => &[("local", &true)],
            BackupSource::Partial => &[("local", &true), ("partial", &true)],
        };
        let mut response = self.send(self.to(Method::GET, &path, query)?).await?;
        while let Some(chunk) = response.chunk().await.map_err(|error| self.broken(error))? {
            if let Err(error) = to.write_all(&chunk).await {
                return Ok(Err(error));
            }
        }
        Ok(to.flush().await)
    }

    /// Transfers the leadership of a store or the broker to a voter.
    pub async fn move_leader(
        &self,
        (kind, name): (ReplicationKind, &str),
        peer: PeerId,
    ) -> Result<(), ClientError> {
        let peer = peer.to_string();
        let path = [&place(kind, name)[..], &["members", &peer, "lead"]].concat();
        self.done(self.to(Method::POST, &path, &[])?).await
    }

    /// Like [`restore_store`](Self::restore_store); with `replace`, replaces the node's existing
    /// store.
    pub async fn restore_store_over(
        &self,
        restore: &KvRestore,
        replace: bool,
    ) -> Result<KvStore, ClientError> {
        let request = self.to(Method::POST, &["stores", "restore"], &[("replace", &replace)])?;
        self.json(request.json(restore)).await
    }

    /// Creates a sharded map from a backup on the node's machine; with `replace`, replaces the
    /// node's existing map. The request has no timeout.
    pub async fn restore_shardmap(
        &self,
        map: &str,
        path: &Path,
        replace: bool,
    ) -> Result<Shardmap, ClientError> {
        let request =
            self.to(Method::POST, &["shardmaps", map, "restore"], &[("replace", &replace)])?;
        self.json(request.json(&BackupFile { path: path.to_owned() })).await
    }

    /// Creates the broker from a backup on the node's machine. With `replace`, replaces the node's
    /// existing broker, and proceeds even if the mesh has another. The request has no timeout.
    pub async fn restore_broker(
        &self,
        path: &Path,
        members: u8,
        replace: bool,
    ) -> Result<Broker, ClientError> {
        let query: [(_, Value<'_>); 2] = [("members", &members), ("replace", &replace)];
        let request = self.to(Method::POST, &["broker", "restore"], &query)?;
        self.json(request.json(&BackupFile { path: path.to_owned() })).await
    }

    /// Like [`create_broker`](Self::create_broker); with `force`, proceeds even if the mesh already
    /// has a broker.
    pub async fn create_another_broker(
        &self,
        members: u8,
        force: bool,
    ) -> Result<Broker, ClientError> {
        let request = self.to(Method::POST, &["broker"], &[("force", &force)])?;
        self.json(request.json(&NewBroker { members }).timeout(TIMEOUT)).await
    }

    /// Recovers a store or the broker; with `force`, even if another surviving member is more up to
    /// date.
    pub async fn recover(
        &self,
        (kind, name): (ReplicationKind, &str),
        force: bool,
    ) -> Result<(), ClientError> {
        let path = [&place(kind, name)[..], &["recover"]].concat();
        self.done(self.to(Method::POST, &path, &[("force", &force)])?).await
    }

    /// Recovers a sharded map; with `force`, even if shards with no surviving replica must start
    /// empty.
    pub async fn recover_shardmap(
        &self,
        map: &str,
        force: bool,
    ) -> Result<ShardmapRecovery, ClientError> {
        let request =
            self.to(Method::POST, &["shardmaps", map, "recover"], &[("force", &force)])?;
        self.json(request.timeout(TIMEOUT)).await
    }
}

/// Returns the path of a store, a sharded map or the broker, under `/v1`.
fn place(kind: ReplicationKind, name: &str) -> Vec<&str> {
    match kind {
        ReplicationKind::Store => vec!["stores", name],
        ReplicationKind::Shardmap => vec!["shardmaps", name],
        ReplicationKind::Broker => vec!["broker"],
        ReplicationKind::Group => vec!["groups", name],
        ReplicationKind::Ledger => vec!["ledgers", name],
    }
}
