//! Client methods for the replication health endpoint.

use anyhow::Result;
use serde::Deserialize;
use serde_json::json;

use super::Api;

/// The health of a store, a sharded map or the broker.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Replication {
    pub(crate) state: String,
    pub(crate) summary: String,
    pub(crate) advice: Option<String>,
    members: Vec<Replica>,
}

#[derive(Clone, Debug, Deserialize)]
struct Replica {
    peer: String,
    may_stop: bool,
}

impl Replication {
    /// Whether the status reports that this member is safe to stop.
    pub(crate) fn may_stop(&self, peer: &str) -> bool {
        self.members.iter().any(|member| member.peer == peer && member.may_stop)
    }
}

impl Api {
    pub(crate) async fn replication(&self) -> Result<Vec<Replication>> {
        self.get("/v1/replication").await
    }

    /// Tells the node to dial an address.
    pub(crate) async fn dial(&self, address: &str) -> Result<()> {
        self.post("/v1/peers/dial", &json!({ "address": address })).await.map(drop)
    }
}
