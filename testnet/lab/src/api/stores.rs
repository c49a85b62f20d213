//! The routes for the key-value store named `default`.

use anyhow::{Context as _, Result};
use reqwest::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Api, CALL_TIMEOUT, check};

const STORE: &str = "/v1/stores/default";

/// One node's view of the store.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct StoreStatus {
    /// Why the store has stopped on this node, if it has.
    pub(crate) error: Option<String>,
    pub(crate) doors: Vec<String>,
    pub(crate) members: Vec<StoreMember>,
    pub(crate) term: usize,
}

/// A member, in a [`StoreStatus`].
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct StoreMember {
    pub(crate) is_voter: bool,
    pub(crate) is_leader: bool,
    pub(crate) is_self: bool,
}

impl StoreStatus {
    /// Returns the node's own entry, once it has caught up.
    pub(crate) fn me(&self) -> Option<&StoreMember> {
        self.members.iter().find(|member| member.is_self)
    }
}

impl Api {
    /// Creates the store, which is to have this many voters.
    pub(crate) async fn create_store(&self, voters: usize) -> Result<()> {
        self.post("/v1/stores", &json!({ "name": "default", "members": voters })).await.map(drop)
    }

    /// Starts to join the store of which `member` is a member.
    pub(crate) async fn join_store(&self, member: &Self) -> Result<()> {
        let ticket: Value = member.get(&format!("{STORE}/ticket")).await?;
        let ticket = ticket["ticket"].as_str().context("a store has a ticket")?;
        self.post("/v1/stores/join", &json!({ "ticket": ticket })).await.map(drop)
    }

    pub(crate) async fn store_status(&self) -> Result<StoreStatus> {
        self.get(STORE).await
    }

    /// Removes a peer from the store, if it is a member.
    pub(crate) async fn remove_store_member(&self, peer: &str) -> Result<()> {
        self.ensure_absent(&format!("{STORE}/members/{peer}")).await
    }

    /// Deletes the node's copy of the store, if it has one, without telling the others.
    pub(crate) async fn forget_store(&self) -> Result<()> {
        self.ensure_absent(&format!("{STORE}?force=true")).await
    }

    pub(super) async fn ensure_absent(&self, path: &str) -> Result<()> {
        let call = self.http.delete(format!("{}{path}", self.url)).timeout(CALL_TIMEOUT);
        match call.send().await? {
            response if response.status() == StatusCode::NOT_FOUND => Ok(()),
            response => check(response).await.map(drop),
        }
    }
}
