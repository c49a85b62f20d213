//! Client methods for the sharded map named `lab`.

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::{Value, json};

use super::Api;

const MAP: &str = "/v1/shardmaps/lab";

/// One node's view of the map.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct MapStatus {
    pub(crate) is_settled: bool,
    pub(crate) nodes: Vec<Value>,
    pub(crate) shards: Vec<Value>,
}

impl Api {
    pub(crate) fn shardmap_url(&self) -> String {
        format!("{}{MAP}", self.url)
    }

    pub(crate) async fn create_shardmap(&self, shards: usize) -> Result<()> {
        self.post("/v1/shardmaps", &json!({ "name": "lab", "shards": shards })).await.map(drop)
    }

    /// Starts joining the sharded map that `member` belongs to.
    pub(crate) async fn join_shardmap(&self, member: &Self) -> Result<()> {
        let ticket: Value = member.get(&format!("{MAP}/ticket")).await?;
        let ticket = ticket["ticket"].as_str().context("the response has no ticket")?;
        self.post("/v1/shardmaps/join", &json!({ "ticket": ticket })).await.map(drop)
    }

    /// Fails if the node isn't in the map.
    pub(crate) async fn shardmap_status(&self) -> Result<MapStatus> {
        self.get(MAP).await
    }

    pub(crate) async fn start_drain(&self, peer: &str) -> Result<()> {
        self.post(&format!("{MAP}/nodes/{peer}/drain"), &json!({})).await.map(drop)
    }

    pub(crate) async fn start_split(&self, shard: usize) -> Result<()> {
        self.post(&format!("{MAP}/shards/{shard}/split"), &json!({})).await.map(drop)
    }

    pub(crate) async fn forget_shardmap(&self) -> Result<()> {
        self.ensure_absent(MAP).await
    }
}
