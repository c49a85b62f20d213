//! Client methods for sharded maps.

use std::path::Path;

use aether_mesh::PeerId;
use bytes::Bytes;
use reqwest::{Method, RequestBuilder};

use super::{NewShardmap, Shardmap, ShardmapKeys, ShardmapRecovery, Shardmaps};
use crate::{
    client::{Client, ClientError, TIMEOUT},
    raft::BackupFile,
    replication::kind::Cluster,
};

impl Client {
    fn to_shardmaps(&self, method: Method, rest: &[&str]) -> Result<RequestBuilder, ClientError> {
        let url = self.path(["v1", "shardmaps"].iter().chain(rest).copied())?;
        Ok(self.http.request(method, url).timeout(TIMEOUT))
    }

    /// Lists the node's sharded maps.
    pub async fn shardmaps(&self) -> Result<Shardmaps, ClientError> {
        self.json(self.to_shardmaps(Method::GET, &[])?).await
    }

    /// Returns the node's view of a sharded map.
    pub async fn shardmap(&self, map: &str) -> Result<Shardmap, ClientError> {
        self.json(self.to_shardmaps(Method::GET, &[map])?).await
    }

    /// Creates a sharded map.
    pub async fn create_shardmap(&self, new: &NewShardmap) -> Result<Shardmap, ClientError> {
        self.json(self.to_shardmaps(Method::POST, &[])?.json(new)).await
    }

    /// Starts to drain a node of a sharded map.
    pub async fn drain_shardmap(&self, map: &str, peer: PeerId) -> Result<(), ClientError> {
        let path = [map, "nodes", &peer.to_string(), "drain"];
        self.done(self.to_shardmaps(Method::POST, &path)?).await
    }

    /// Starts to split a shard.
    pub async fn split_shard(&self, map: &str, shard: usize) -> Result<(), ClientError> {
        let path = [map, "shards", &shard.to_string(), "split"];
        self.done(self.to_shardmaps(Method::POST, &path)?).await
    }

    /// Deletes the node's data for a sharded map without notifying the other nodes.
    pub async fn forget_shardmap(&self, map: &str) -> Result<(), ClientError> {
        self.done(self.to_shardmaps(Method::DELETE, &[map])?).await
    }

    /// Returns a page of the keys with a prefix, from the start or after a key.
    pub async fn shardmap_keys(
        &self,
        map: &str,
        prefix: &str,
        after: Option<&str>,
    ) -> Result<ShardmapKeys, ClientError> {
        let mut url = self.path(["v1", "shardmaps", map, "keys"])?;
        let after = after.map(|key| ("after", key));
        url.query_pairs_mut().append_pair("prefix", prefix).extend_pairs(after);
        // No timeout: a prefix with few matches may scan the whole map.
        self.json(self.http.get(url)).await
    }

    /// Returns the value of a key. A missing key fails with status 404.
    pub async fn shardmap_value(&self, map: &str, key: &str) -> Result<Bytes, ClientError> {
        self.replicated(self.to_shardmaps(Method::GET, &[map, "keys", key])?).await
    }

    /// Sets a key.
    pub async fn put_in_shardmap(
        &self,
        map: &str,
        key: &str,
        value: Vec<u8>,
    ) -> Result<(), ClientError> {
        self.replicated(self.to_shardmaps(Method::PUT, &[map, "keys", key])?.body(value))
            .await
            .map(drop)
    }

    /// Deletes a key, if it exists.
    pub async fn delete_from_shardmap(&self, map: &str, key: &str) -> Result<(), ClientError> {
        self.replicated(self.to_shardmaps(Method::DELETE, &[map, "keys", key])?).await.map(drop)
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
            self.request(Method::POST, &["shardmaps", map, "restore"], &[("replace", &replace)])?;
        self.json(request.json(&BackupFile { path: path.to_owned() })).await
    }

    /// Recovers a sharded map; with `force`, even if shards with no surviving replica must start
    /// empty.
    pub async fn recover_shardmap(
        &self,
        map: &str,
        force: bool,
    ) -> Result<ShardmapRecovery, ClientError> {
        self.recover_as(Cluster::shardmap(map), force).await
    }
}
