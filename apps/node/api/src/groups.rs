//! API types for groups, whose members agree on the order of changes.

pub mod client;
pub mod recovery;

use aether_consensus::proto::ballots::Motion;
use aether_mesh::{PeerId, identity::peer_id};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// The node's groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = GroupList)]
pub struct Groups {
    /// The groups, ordered by name.
    pub groups: Vec<Group>,
}

/// A group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Group {
    /// The group's id, in hex. It changes once, when the group starts.
    pub id: String,
    /// The name chosen by the founder.
    pub name: String,
    /// Whether the group has started.
    pub has_begun: bool,
    /// Whether the group runs a ledger rather than a registry.
    #[serde(default)]
    pub is_ledger: bool,
    /// The current or planned number of validators.
    pub validators: usize,
    /// The step needed before the group can start or be opened; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub next: Option<String>,
}

/// Parameters for founding a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewGroup {
    /// The group's name, 1 to 64 bytes.
    pub name: String,
    /// Number of validators including this node, 1 to 256. Four tolerate one failed or malicious
    /// validator.
    pub validators: u16,
    /// Peer ids allowed to join as validators. If empty, anyone with the ticket can.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub allow: Vec<PeerId>,
}

/// A group's ticket, with options for joining.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupTicket {
    /// The ticket, as text.
    #[schema(example = "group-...")]
    pub ticket: String,
    /// Join as a follower: never vote, even if a slot is free or the group elects this node.
    #[serde(default)]
    pub follow: bool,
}

/// A group's status on the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupStatus {
    /// The group.
    pub group: Group,
    /// The consensus status; absent until the group has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub agreed: Option<GroupAgreed>,
}

/// A group's consensus status, as seen by this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupAgreed {
    /// Height of the latest final block.
    pub height: u64,
    /// Hash of that block.
    pub block: String,
    /// Hash of the state after that block, equal on all members at the same height.
    pub root: String,
    /// Number of changes to the registry; 0 for a ledger, and at a member that has halted.
    pub version: u64,
    /// Whether the group's initial state is still being restored.
    pub is_restoring: bool,
    /// The epoch of the next block. Each epoch has its own validator set.
    pub epoch: u64,
    /// The validators' current view.
    pub view: u64,
    /// The validator that may propose the next block.
    #[schema(value_type = String)]
    pub leader: PeerId,
    /// Whether this node is a validator.
    pub is_validator: bool,
    /// Whether this node is voting. After a validator starts, it waits to hear from a quorum before
    /// it votes. One that has halted or lost its votes is not voting.
    pub is_voting: bool,
    /// Validators connected to this node.
    #[schema(value_type = Vec<String>)]
    pub linked: Vec<PeerId>,
    /// Number of other members connected to this node.
    pub followers: usize,
    /// Number of commands pending on this node.
    pub waiting: usize,
    /// Height of the stored snapshot, from which other nodes can start; 0 before the first.
    pub snapshot: u64,
    /// This node has the blocks above this height. It is 0 unless the node joined late.
    pub begins_after: u64,
    /// Validators proven to have equivocated.
    pub liars: Vec<GroupLiar>,
}

/// A validator that equivocated, by signing conflicting messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupLiar {
    /// The validator.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The epoch of the equivocation.
    pub epoch: u64,
    /// The view of the equivocation, or 0 if this node hasn't recorded it, as after a snapshot.
    pub view: u64,
    /// Height of the block with the evidence, or 0 if there is none yet, or it isn't recorded.
    pub height: u64,
}

/// A group's validators or applicants, and the proposed changes to the validator set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupMembers {
    /// The current epoch.
    pub epoch: u64,
    /// The members, ordered by key; before the group starts, in the order they joined.
    pub members: Vec<GroupMember>,
    /// The minimum stake needed for a decision.
    pub quorum: u64,
    /// Proposed changes to the validator set. They are dropped when the epoch ends.
    pub motions: Vec<GroupSupport>,
    /// Whether a proposed change has passed, so that the next epoch is about to start.
    pub is_decided: bool,
}

/// A current or prospective validator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupMember {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// Whether the member is this node.
    pub is_self: bool,
    /// The member's voting weight.
    pub stake: u64,
    /// The epoch since which the member has been a validator.
    pub since: u64,
    /// Whether the member has signed the group's genesis.
    pub has_signed: bool,
    /// Whether this node is connected to the member, once the group has started.
    pub is_linked: bool,
    /// Whether the member was proven to have equivocated; the group's status shows when.
    pub has_lied: bool,
}

/// A change to the validator set: an addition, a removal, or both at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupMotion {
    /// Peer id of a node to add as a validator, or of a validator whose stake should change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub elect: Option<PeerId>,
    /// The elected node's voting weight: 1 by default, at most 2^48.
    #[serde(default = "one")]
    pub stake: u64,
    /// Peer id of a validator to remove.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub expel: Option<PeerId>,
}

const fn one() -> u64 {
    1
}

/// The votes for a proposed change to the validator set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupSupport {
    /// The change.
    pub motion: GroupMotion,
    /// The validators that have voted for it.
    #[schema(value_type = Vec<String>)]
    pub voters: Vec<PeerId>,
    /// The voters' total stake.
    pub stake: u64,
    /// Whether the candidate has consented, which is automatic unless it joined as a follower.
    pub has_agreed: bool,
}

/// A registry entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GroupEntry {
    /// The name.
    pub name: String,
    /// The value.
    pub value: Value,
    /// The registry version at which the entry was written.
    pub version: u64,
    /// Height of the block with that write.
    pub height: u64,
}

/// A page of a registry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GroupPage {
    /// The block height that the page reflects.
    pub height: u64,
    /// The entries, in ascending byte order of their names.
    pub entries: Vec<GroupEntry>,
    /// The `after` value for the next page, if there is one.
    pub next: Option<String>,
}

/// The result of a finalized command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GroupChange {
    /// Whether the command took effect; `false` only for a compare-and-swap whose condition wasn't
    /// met.
    pub is_done: bool,
    /// The entry before the command.
    pub before: Option<GroupEntry>,
    /// The entry after the command.
    pub after: Option<GroupEntry>,
    /// Height of the block that contains the command.
    pub height: u64,
    /// The command's index in the block. Use it with the height to request a proof.
    pub index: u32,
}

/// A compare-and-swap request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupSwap {
    /// The condition that the current entry must meet.
    pub expected: GroupExpected,
    /// The new value; omit it to remove the name.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
}

/// Deserializes `null` as a value rather than as `None`.
fn given<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

/// The condition of a compare-and-swap: `"nothing"`, `{"version": 7}` or `{"value": ...}`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum GroupExpected {
    /// The entry must not exist.
    Nothing,
    /// The entry must have this version.
    Version(u64),
    /// The entry must have this value.
    Value(Value),
}

/// A request to add to an integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupSum {
    /// The amount to add; may be negative.
    pub add: i64,
}

/// A registry change. Each variant is sent as a server-sent event named after the variant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum GroupEvent {
    /// The stream has started. All changes after this version follow.
    Begun {
        /// The registry version at the start.
        version: u64,
        /// The block height at the start.
        height: u64,
    },
    /// A name was set.
    Put {
        /// The name.
        name: String,
        /// The new value.
        value: Value,
        /// The registry version of the change.
        version: u64,
        /// The block's height.
        height: u64,
        /// The block's time, in milliseconds since 1970.
        time_ms: u64,
    },
    /// A name was removed.
    Removed {
        /// The name.
        name: String,
        /// The registry version of the change.
        version: u64,
        /// The block's height.
        height: u64,
        /// The block's time, in milliseconds since 1970.
        time_ms: u64,
    },
    /// Changes were skipped: the subscriber lagged, or this node was offline and resumed from a
    /// snapshot. Read the relevant entries again.
    Missed {
        /// Number of skipped changes.
        count: u64,
    },
}

impl GroupEvent {
    /// Returns the event's name.
    #[doc(hidden)]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Begun { .. } => "begun",
            Self::Put { .. } => "put",
            Self::Removed { .. } => "removed",
            Self::Missed { .. } => "missed",
        }
    }
}

impl From<&Motion> for GroupMotion {
    fn from(Motion { leaves, comes }: &Motion) -> Self {
        Self {
            elect: comes.map(|validator| peer_id(&validator.key)),
            stake: comes.map_or(1, |validator| validator.stake),
            expel: leaves.as_ref().map(peer_id),
        }
    }
}
