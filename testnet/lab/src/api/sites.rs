//! Client methods for the site that a node serves.

use anyhow::Result;
use serde::Deserialize;
use serde_json::json;

use super::{Api, CALL_TIMEOUT, check};

/// The response to `GET /v1/cdn`.
#[derive(Clone, Debug, Deserialize)]
pub struct Site {
    /// The URL at which the node serves the site.
    pub url: String,
    /// The number of edges that serve the site.
    pub edges: usize,
    /// The ticket with which other edges join.
    pub ticket: String,
}

/// The result of a purge.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct Purged {
    /// The number of edge nodes that were asked to purge.
    pub edges: usize,
    /// The number of edges that confirmed.
    pub done: usize,
}

impl Api {
    /// Returns the site that the node serves.
    pub async fn site(&self) -> Result<Site> {
        self.get("/v1/cdn").await
    }

    /// Purges all paths with this prefix on all edges.
    pub async fn purge(&self, prefix: &str) -> Result<Purged> {
        let call = self.http.post(format!("{}/v1/cdn/purge", self.url));
        let call = call.json(&json!({ "prefix": prefix })).timeout(CALL_TIMEOUT);
        Ok(check(call.send().await?).await?.json().await?)
    }
}
