//! Client methods for spaces and their maps.

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Api, CALL_TIMEOUT, check};

/// The fields that the lab compares from `GET /v1/spaces/{space}?state=true`.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
pub struct SpaceState {
    /// A hash of the visible state of all collections.
    pub state: String,
    /// The space's status.
    pub status: SpaceStatus,
}

/// A space's status, in a [`SpaceState`].
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
pub struct SpaceStatus {
    /// A hash of all stored entries.
    pub digest: String,
    /// The number of feeds whose author signed two entries with the same sequence number.
    pub forked: usize,
}

/// The response to `GET /v1/spaces/{space}/maps/{map}`.
#[derive(Clone, Debug, Deserialize)]
pub struct MapPage {
    /// Keys and values.
    pub entries: Vec<MapEntry>,
    /// The cursor for the next page.
    pub next: Option<String>,
}

/// A key and its value, in a [`MapPage`].
#[derive(Clone, Debug, Deserialize)]
pub struct MapEntry {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Value,
}

impl Api {
    /// Creates a space and returns its id and ticket.
    pub async fn create_space(&self, name: &str) -> Result<(String, String)> {
        let space = self.post("/v1/spaces", &json!({ "name": name })).await?;
        let id = space["id"].as_str().context("the response has no space id")?.to_owned();
        let ticket: Value = self.get(&format!("/v1/spaces/{id}/ticket")).await?;
        let ticket = ticket["ticket"].as_str().context("the response has no ticket")?.to_owned();
        Ok((id, ticket))
    }

    /// Joins a space.
    pub async fn join_space(&self, ticket: &str) -> Result<()> {
        self.post("/v1/spaces/join", &json!({ "ticket": ticket })).await.map(drop)
    }

    /// Returns a space's hashes.
    pub async fn space_state(&self, space: &str) -> Result<SpaceState> {
        self.get(&format!("/v1/spaces/{space}?state=true")).await
    }

    /// Puts all entries of `put` into a map in one batch.
    pub async fn put_all(&self, space: &str, map: &str, put: &Value) -> Result<()> {
        let path = format!("/v1/spaces/{space}/maps/{map}");
        self.post(&path, &json!({ "put": put })).await.map(drop)
    }

    /// Returns a page of a map.
    pub async fn map_page(&self, space: &str, map: &str, after: Option<&str>) -> Result<MapPage> {
        let after = after.map(|after| format!("&after={after}")).unwrap_or_default();
        self.get(&format!("/v1/spaces/{space}/maps/{map}?limit=1000{after}")).await
    }

    /// Returns all concurrent values of a key.
    pub async fn map_values(&self, space: &str, map: &str, key: &str) -> Result<Vec<Value>> {
        self.get(&format!("/v1/spaces/{space}/maps/{map}/{key}?all=true")).await
    }

    /// Posts JSON and returns the response; an empty body becomes `null`.
    pub(super) async fn post(&self, path: &str, body: &Value) -> Result<Value> {
        let call = self.http.post(format!("{}{path}", self.url)).timeout(CALL_TIMEOUT);
        let call = call.header("content-type", "application/json").body(body.to_string());
        let text = check(call.send().await?).await?.text().await?;
        if text.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_str(&text)
            .with_context(|| format!("unexpected response from {path}: {text}"))
    }
}
