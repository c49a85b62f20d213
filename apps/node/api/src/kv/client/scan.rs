//! Client methods for scans of stores and sharded maps.

use crate::{
    client::{Client, ClientError},
    spaces::MapPage,
};

impl Client {
    /// Returns a page of a store's keys and values. `after` is the previous page's `next`.
    pub async fn store_page(
        &self,
        store: &str,
        prefix: &str,
        after: Option<&str>,
    ) -> Result<MapPage, ClientError> {
        self.items(["v1", "stores", store, "items"], prefix, after).await
    }

    /// Returns a page of a sharded map's keys and values. `after` is the previous page's `next`.
    pub async fn shardmap_page(
        &self,
        map: &str,
        prefix: &str,
        after: Option<&str>,
    ) -> Result<MapPage, ClientError> {
        self.items(["v1", "shardmaps", map, "items"], prefix, after).await
    }

    async fn items(
        &self,
        path: [&str; 4],
        prefix: &str,
        after: Option<&str>,
    ) -> Result<MapPage, ClientError> {
        let mut url = self.path(path)?;
        let after = after.map(|key| ("after", key));
        url.query_pairs_mut().append_pair("prefix", prefix).extend_pairs(after);
        // No timeout: a prefix with few matches may scan a whole sharded map.
        self.json(self.http.get(url)).await
    }
}
