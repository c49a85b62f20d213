//! Operations on an application that is one Raft group: status, member changes and recovery.

use aether_consensus::raft::{self, Health};
use aether_core::PublicKey;
use aether_mesh::identity::{peer_id, public_key};
use aether_node_api::{problem::Problem, raft::KvMember};
use aether_node_frame::replication::departures;
use aether_node_frame::server::parse_peer;
use axum::http::StatusCode;

use super::{
    LocalStatus, Registry, SingleGroup,
    checks::{self, Leave},
};

/// This node's view of a group, including which members respond.
#[derive(Debug, Default)]
pub(crate) struct Overview {
    /// The reason why the group has stopped on this node. If set, the other fields are empty.
    pub(crate) error: Option<String>,
    pub(crate) wanted_voters: u8,
    pub(crate) members: Vec<KvMember>,
    pub(crate) term: u64,
    pub(crate) size: u64,
    pub(crate) quota: u64,
}

impl<A: SingleGroup> Registry<A> {
    /// Describes a group. Needs no majority.
    pub(crate) async fn overview(&self, name: &str) -> Result<Overview, Problem> {
        let stopped = |why| Overview { error: Some(why), ..Overview::default() };
        let handle = match self.find(name)? {
            Ok(handle) => handle,
            Err(why) => return Ok(stopped(why)),
        };
        let health = handle.health().await.unwrap_or_default();
        Ok(match super::health::status(&handle) {
            Ok(LocalStatus { group, size, quota }) => Overview {
                error: None,
                wanted_voters: group.membership.target,
                members: members(&group, &health),
                term: group.term,
                size,
                quota,
            },
            Err(reason) => stopped(reason.why),
        })
    }

    /// Removes a member, which may be this node.
    pub(crate) async fn remove_member(&self, name: &str, peer: &str) -> Result<(), Problem> {
        let handle = self.get(name)?;
        let member = self.member(&handle, name, peer)?;
        handle.remove_member(&member).await.map_err(Into::into)
    }

    /// Transfers the leadership to a voter that is up.
    pub(crate) async fn move_leader(&self, name: &str, peer: &str) -> Result<(), Problem> {
        let handle = self.get(name)?;
        let member = self.member(&handle, name, peer)?;
        let health = handle.health().await.map_err(Into::into)?;
        if !health.voters().any(|voter| voter.id.node == member && voter.state.is_up()) {
            return Err(Problem::conflict(format!(
                "{peer} can't lead: it is down, or not a voter"
            )));
        }
        handle.move_leader(&member).await.map_err(Into::into)
    }

    /// Returns the key of the member with a peer id, or 404.
    fn member(&self, handle: &A, name: &str, peer: &str) -> Result<PublicKey, Problem> {
        let membership = handle.local_status().map_err(Into::into)?.group.membership;
        let key = public_key(&parse_peer(peer)?);
        key.filter(|key| membership.members().any(|id| id.node == *key)).ok_or_else(|| {
            let status = self.subject(name).command("status", "");
            let why = format!("{peer} is not a member of the {}: see {status}", A::KIND);
            Problem::new(StatusCode::NOT_FOUND, why)
        })
    }

    /// Leaves a group and deletes this node's copy. With `force`, the other members aren't
    /// notified.
    pub(crate) async fn leave(&self, name: &str, force: bool) -> Result<(), Problem> {
        if force {
            return self.forget(name).await;
        }
        let name = name.to_owned();
        self.change(async move |registry| {
            let subject = registry.subject(&name);
            let entry = registry.find(&name)?;
            let handle = entry.map_err(|why| checks::stopped_leaver(subject, &why))?;
            let health = handle.health().await.map_err(Into::into)?;
            match checks::check_leave(subject, &health)? {
                Leave::Ask => handle.remove_member(&subject.me).await.map_err(Into::into)?,
                Leave::Forget => A::forget(registry.node(), &name).await?,
            }
            departures::note(registry.node(), A::KIND, &name).await;
            registry.remove(&name).await;
            Ok(())
        })
        .await
    }

    /// Creates a new group from this node's copy of a group that has permanently lost its majority.
    pub(crate) async fn recover(&self, name: &str, force: bool) -> Result<(), Problem> {
        let name = name.to_owned();
        self.change(async move |registry| {
            let old = registry.get(&name)?;
            old.check_recoverable()?;
            let health = old.health().await.map_err(Into::into)?;
            checks::check_recovery(registry.subject(&name), &health, force)?;
            let recovered = A::recover(registry.node(), &name).await?;
            registry.insert(&name, Ok(recovered)).await;
            registry.wait_for_predecessor(&name).await;
            Ok(())
        })
        .await
    }
}

/// Describes the members that this node knows.
fn members(group: &raft::Status, health: &Health) -> Vec<KvMember> {
    let members = group.membership.members().map(|id| KvMember {
        peer: peer_id(&id.node),
        is_voter: group.membership.voters.contains(id),
        is_leader: group.leader == Some(*id),
        is_self: group.me == *id,
        is_up: health.members.iter().any(|member| member.id == *id && member.state.is_up()),
    });
    members.collect()
}
