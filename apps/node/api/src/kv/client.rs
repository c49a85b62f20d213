//! Client methods for key-value stores.

mod scan;

use aether_mesh::PeerId;
use bytes::Bytes;
use reqwest::{Method, RequestBuilder};

use super::{KvLocks, KvRestore, KvStore, KvStores, NewKvStore, STORE};
use crate::{
    client::{Client, ClientError, TIMEOUT},
    replication::kind::Cluster,
};

impl Client {
    fn to_stores(&self, method: Method, rest: &[&str]) -> Result<RequestBuilder, ClientError> {
        Ok(self.http.request(method, self.path(["v1", "stores"].iter().chain(rest).copied())?))
    }

    /// Lists the node's stores.
    pub async fn stores(&self) -> Result<KvStores, ClientError> {
        self.json(self.to_stores(Method::GET, &[])?.timeout(TIMEOUT)).await
    }

    /// Returns the node's view of a store.
    pub async fn store(&self, store: &str) -> Result<KvStore, ClientError> {
        self.json(self.to_stores(Method::GET, &[store])?.timeout(TIMEOUT)).await
    }

    /// Lists a store's locks, elections and leases from the node's copy, which may be stale.
    pub async fn store_locks(&self, store: &str) -> Result<KvLocks, ClientError> {
        self.json(self.to_stores(Method::GET, &[store, "locks"])?.timeout(TIMEOUT)).await
    }

    /// Creates a store.
    pub async fn create_store(&self, new: &NewKvStore) -> Result<KvStore, ClientError> {
        self.json(self.to_stores(Method::POST, &[])?.json(new).timeout(TIMEOUT)).await
    }

    /// Joins a store, without waiting until the node has caught up.
    pub async fn join_store(&self, ticket: &str) -> Result<KvStore, ClientError> {
        self.join_cluster(&STORE, ticket).await
    }

    /// Removes a member of a store.
    pub async fn remove_store_member(&self, store: &str, peer: PeerId) -> Result<(), ClientError> {
        self.remove_cluster_member(Cluster::store(store), peer).await
    }

    /// Leaves a store. With `force`, deletes the node's replica without notifying the other
    /// members.
    pub async fn leave_store(&self, store: &str, force: bool) -> Result<(), ClientError> {
        self.leave_cluster(Cluster::store(store), force).await
    }

    /// Sets a store's quota.
    pub async fn set_store_quota(&self, store: &str, bytes: u64) -> Result<(), ClientError> {
        self.set_cluster_quota(Cluster::store(store), bytes).await
    }

    /// Returns the value of a key. A missing key fails with status 404.
    pub async fn store_value(&self, store: &str, key: &str) -> Result<Bytes, ClientError> {
        self.replicated(self.to_stores(Method::GET, &[store, "keys", key])?).await
    }

    /// Sets a key.
    pub async fn put_in_store(
        &self,
        store: &str,
        key: &str,
        value: Vec<u8>,
    ) -> Result<(), ClientError> {
        self.replicated(self.to_stores(Method::PUT, &[store, "keys", key])?.body(value))
            .await
            .map(drop)
    }

    /// Deletes a key, if it exists.
    pub async fn delete_from_store(&self, store: &str, key: &str) -> Result<(), ClientError> {
        self.replicated(self.to_stores(Method::DELETE, &[store, "keys", key])?).await.map(drop)
    }

    /// Restores a store from a backup. With `replace`, it replaces the node's existing
    /// store.
    pub async fn restore_store_over(
        &self,
        restore: &KvRestore,
        replace: bool,
    ) -> Result<KvStore, ClientError> {
        let request =
            self.request(Method::POST, &["stores", "restore"], &[("replace", &replace)])?;
        self.json(request.json(restore)).await
    }
}
