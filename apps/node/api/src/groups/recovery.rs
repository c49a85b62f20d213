//! API types and client methods for a group that has lost its quorum, or a member that has halted.

use std::time::Duration;

use aether_consensus::{RecoveryPlan, Survivor};
use aether_mesh::{PeerId, identity::peer_id};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Group;
use crate::client::{Client, ClientError, TIMEOUT};

/// The time allowed for asking the mesh, and for closing, wiping and reopening a group.
const REOPEN_TIMEOUT: Duration = Duration::from_secs(600);

/// A request to recover a group from the node's copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct NewGroupRecovery {
    /// The peer ids of the new validators. If empty: this node, and the validators that answer.
    #[schema(value_type = Vec<String>)]
    pub validators: Vec<PeerId>,
    /// Whether only to compare the copies.
    pub dry_run: bool,
    /// Whether to recover despite objections.
    pub force: bool,
}

/// What a recovery did, or would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct GroupRecovery {
    /// The last block that is kept.
    pub height: u64,
    /// The copies of the members that answered, this node's first.
    pub copies: Vec<GroupCopy>,
    /// The validators that didn't answer. They may have later blocks.
    #[schema(value_type = Vec<String>)]
    pub missing: Vec<PeerId>,
    /// The validators of the new epoch.
    #[schema(value_type = Vec<String>)]
    pub validators: Vec<PeerId>,
    /// The number of later final blocks that another copy has.
    pub lost_blocks: u64,
    /// The number of later blocks with commands that a missing validator may have seen as final.
    pub undecided_blocks: u64,
    /// The reasons not to recover on this node.
    pub objections: Vec<String>,
    /// The ticket with which the other members join; absent after a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ticket: Option<String>,
}

/// A member's account of its copy of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct GroupCopy {
    /// The member's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// Whether it is this node.
    pub is_self: bool,
    /// The epoch of its next block.
    pub epoch: u64,
    /// The height of its latest final block.
    pub height: u64,
    /// That block's hash, in hex.
    pub block: String,
    /// The state root after that block, in hex.
    pub root: String,
    /// Whether it votes, and hasn't been waiting in vain for the others' votes.
    pub is_voting: bool,
    /// Whether it has halted.
    pub has_halted: bool,
    /// The number of recoveries that it has accepted.
    pub recoveries: u64,
}

impl From<&Survivor> for GroupCopy {
    fn from(copy: &Survivor) -> Self {
        Self {
            peer: peer_id(&copy.key),
            is_self: false,
            epoch: copy.epoch,
            height: copy.height,
            block: copy.block.to_string(),
            root: copy.root.to_string(),
            is_voting: copy.is_voting,
            has_halted: copy.has_halted,
            recoveries: copy.recoveries,
        }
    }
}

impl From<&RecoveryPlan> for GroupRecovery {
    fn from(plan: &RecoveryPlan) -> Self {
        let own = GroupCopy { is_self: true, ..GroupCopy::from(&plan.own) };
        let level = plan.others.iter().filter(|other| other.block == plan.own.block);
        Self {
            height: plan.own.height,
            copies: std::iter::once(own).chain(plan.others.iter().map(GroupCopy::from)).collect(),
            missing: plan.missing.iter().map(peer_id).collect(),
            validators: plan.validators.iter().map(|validator| peer_id(&validator.key)).collect(),
            lost_blocks: plan.lost_blocks(),
            undecided_blocks: level.map(|other| other.undecided).fold(plan.own.undecided, u64::max),
            objections: plan.objections.iter().map(ToString::to_string).collect(),
            ticket: None,
        }
    }
}

impl Client {
    /// Recovers a group from the node's copy, or says what that would do.
    pub async fn recover_group(
        &self,
        group: &str,
        recovery: &NewGroupRecovery,
    ) -> Result<GroupRecovery, ClientError> {
        let request = self.http.post(self.path(["v1", "groups", group, "recover"])?);
        self.json(request.json(recovery).timeout(REOPEN_TIMEOUT)).await
    }

    /// Like [`join_group`](Self::join_group), for a ticket of any length. With `force`, the node
    /// discards a copy that has blocks which the ticket's history lacks.
    pub async fn accept_group_ticket(
        &self,
        ticket: &super::GroupTicket,
        force: bool,
    ) -> Result<Group, ClientError> {
        let mut url = self.path(["v1", "groups", "accept"])?;
        url.query_pairs_mut().append_pair("force", &force.to_string());
        self.json(self.http.post(url).json(ticket).timeout(REOPEN_TIMEOUT)).await
    }

    /// Discards the node's copy of a group, and returns the copy that it now catches up with.
    /// Requires `force` unless the member has halted.
    pub async fn resync_group(&self, group: &str, force: bool) -> Result<GroupCopy, ClientError> {
        let mut url = self.path(["v1", "groups", group, "resync"])?;
        url.query_pairs_mut().append_pair("force", &force.to_string());
        self.json(self.http.post(url).timeout(REOPEN_TIMEOUT)).await
    }

    /// Lets a validator without memory vote, although no other member has vouched for its history.
    pub async fn admit_to_group(&self, group: &str) -> Result<Group, ClientError> {
        let request = self.http.post(self.path(["v1", "groups", group, "admit"])?);
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Confirms that the node's clock is right, after a large jump.
    pub async fn confirm_group_time(&self, group: &str) -> Result<Group, ClientError> {
        let request = self.http.post(self.path(["v1", "groups", group, "clock"])?);
        self.json(request.timeout(TIMEOUT)).await
    }
}
