//! Client methods for groups.

use anyhow::{Context as _, Result};
use serde::Deserialize;
use serde_json::{Value, json};

use super::Api;

/// The fields that the lab reads from `GET /v1/groups/{group}`.
#[derive(Clone, Debug, Deserialize)]
pub struct GroupStatus {
    /// The group.
    pub group: Group,
    /// The consensus state, once the group has started.
    pub agreed: Option<Agreed>,
}

/// A group, in a [`GroupStatus`].
#[derive(Clone, Debug, Deserialize)]
pub struct Group {
    /// The group id, in hexadecimal.
    pub id: String,
}

/// A group's consensus state, in a [`GroupStatus`].
#[derive(Clone, Debug, Deserialize)]
pub struct Agreed {
    /// The height of the latest final block.
    pub height: u64,
    /// The state root after that block.
    pub root: String,
    /// The validators' current view.
    pub view: u64,
    /// Whether the node is a voting validator.
    pub is_voting: bool,
    /// Validators that are proven to have equivocated.
    pub liars: Vec<Accused>,
}

/// A validator that is proven to have equivocated, in [`Agreed`].
#[derive(Clone, Debug, Deserialize)]
pub struct Accused {
    /// The validator's peer id.
    pub peer: String,
}

#[derive(Debug, Deserialize)]
struct Members {
    members: Vec<Member>,
}

#[derive(Debug, Deserialize)]
struct Member {
    peer: String,
}

impl Api {
    /// Creates a group with this many validators, and returns its ticket.
    pub async fn create_group(&self, name: &str, validators: usize) -> Result<String> {
        let body = json!({ "name": name, "validators": validators });
        self.post("/v1/groups", &body).await?;
        self.group_ticket(name).await
    }

    /// Returns the ticket for joining a group.
    pub async fn group_ticket(&self, group: &str) -> Result<String> {
        let ticket: Value = self.get(&format!("/v1/groups/{group}/ticket")).await?;
        Ok(ticket["ticket"].as_str().context("the response has no ticket")?.to_owned())
    }

    /// Joins a group as a validator or a follower.
    pub async fn join_group(&self, ticket: &str, follow: bool) -> Result<()> {
        let body = json!({ "ticket": ticket, "follow": follow });
        self.post("/v1/groups/join", &body).await.map(drop)
    }

    /// Returns a group's status.
    pub async fn group_status(&self, group: &str) -> Result<GroupStatus> {
        self.get(&format!("/v1/groups/{group}")).await
    }

    /// Returns the peer ids of a group's validators, in validator order.
    pub async fn validators(&self, group: &str) -> Result<Vec<String>> {
        let found: Members = self.get(&format!("/v1/groups/{group}/members")).await?;
        Ok(found.members.into_iter().map(|member| member.peer).collect())
    }

    /// Increments a counter in a group and returns the new value.
    pub async fn count(&self, group: &str, name: &str) -> Result<u64> {
        let path = format!("/v1/groups/{group}/items/{name}/add");
        let change = self.post(&path, &json!({ "add": 1 })).await?;
        change["after"]["value"].as_u64().context("the sum is not a number")
    }

    /// Reads a counter in a group. The value reflects all previously finalized commands.
    pub async fn counted(&self, group: &str, name: &str) -> Result<u64> {
        let found: Value = self.get(&format!("/v1/groups/{group}/items/{name}")).await?;
        found["value"].as_u64().context("the count is not a number")
    }
}
