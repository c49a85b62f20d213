//! Client methods for the key-value store named `default`. The broker has the same routes.

use anyhow::{Context as _, Result};
use reqwest::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Api, CALL_TIMEOUT, check};

/// The API paths for creating a Raft group and for accessing it afterwards.
pub(crate) type Paths = (&'static str, &'static str);

pub(crate) const STORE: Paths = ("/v1/stores", "/v1/stores/default");
pub(crate) const BROKER: Paths = ("/v1/broker", "/v1/broker");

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
    /// Returns this node's entry in the member list, once the node has caught up.
    pub(crate) fn me(&self) -> Option<&StoreMember> {
        self.members.iter().find(|member| member.is_self)
    }
}

impl Api {
    /// Creates the store with this target number of voters.
    pub(crate) async fn create_store(&self, paths: Paths, voters: usize) -> Result<()> {
        self.post(paths.0, &json!({ "name": "default", "members": voters })).await.map(drop)
    }

    /// Starts joining the store that `member` belongs to.
    pub(crate) async fn join_store(&self, (all, own): Paths, member: &Self) -> Result<()> {
        let ticket: Value = member.get(&format!("{own}/ticket")).await?;
        let ticket = ticket["ticket"].as_str().context("the response has no ticket")?;
        self.post(&format!("{all}/join"), &json!({ "ticket": ticket })).await.map(drop)
    }

    pub(crate) async fn store_status(&self, paths: Paths) -> Result<StoreStatus> {
        self.get(paths.1).await
    }

    /// Removes a peer from the store, if it is a member.
    pub(crate) async fn remove_store_member(&self, (_, own): Paths, peer: &str) -> Result<()> {
        self.ensure_absent(&format!("{own}/members/{peer}")).await
    }

    /// Deletes the node's copy of the store, if it has one, without telling the others.
    pub(crate) async fn forget_store(&self, (_, own): Paths) -> Result<()> {
        self.ensure_absent(&format!("{own}?force=true")).await
    }

    pub(super) async fn ensure_absent(&self, path: &str) -> Result<()> {
        let call = self.http.delete(format!("{}{path}", self.url)).timeout(CALL_TIMEOUT);
        match call.send().await? {
            response if response.status() == StatusCode::NOT_FOUND => Ok(()),
            response => check(response).await.map(drop),
        }
    }
}
