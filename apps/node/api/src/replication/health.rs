//! The typed health of a replicated service, which probes, commands, metrics and pages all read.

use std::fmt;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Replica, Replication, ReplicationKind, ReplicationState};

/// The health of a store, sharded map, broker, group, ledger or chain on one node, with its causes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaHealth {
    /// The kind of service.
    pub kind: ReplicationKind,
    /// The service's name.
    pub name: String,
    /// The id of a group, ledger or chain, whose name need not be unique.
    pub id: Option<String>,
    /// What this node's member does, or why it can't.
    pub condition: ReplicaCondition,
    /// The overall state, which follows from the condition and the concerns.
    pub state: ReplicationState,
    /// The condition in one line, for people.
    pub summary: String,
    /// What to do about the condition, if anything.
    pub advice: Option<String>,
    /// What else is wrong, with this member or another.
    pub concerns: Vec<ReplicaConcern>,
    /// How many more members can fail before the service becomes unavailable.
    pub spare: usize,
    /// Whether this node has caught up and has reached its final role.
    pub has_joined: bool,
    /// Whether the service loses neither availability nor data if this node stops now.
    pub may_stop: bool,
    /// The number of first blocks that this node lacks, although it is to keep all.
    #[serde(default)]
    pub missing_blocks: u64,
    /// Whether another member has the missing blocks, so that this node is fetching them.
    #[serde(default)]
    pub is_fetching_blocks: bool,
    /// The number of blocks that this node has lost to a damaged file, and not got back yet.
    #[serde(default)]
    pub lost_blocks: u64,
    /// Whether this node has old blocks that none of its linked members has.
    #[serde(default)]
    pub has_last_copy: bool,
    /// The members of a store or broker, or the nodes of a map.
    pub members: Vec<Replica>,
}

/// What a node's member of a replicated service does, or why it can't.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReplicaCondition {
    /// It serves current data.
    Working,
    /// It serves current data, but the service lacks a vote or a copy.
    ShortOfMembers,
    /// It serves current data, but the quota is used up, or nearly.
    NearQuota,
    /// It serves current data, but doesn't vote yet.
    NotVotingYet,
    /// The service waits for its first validators.
    Founding,
    /// It is fetching its copy, or waits for its role.
    Joining,
    /// It has no memory of earlier votes, and waits for the other validators to admit it.
    Unadmitted,
    /// Other members have later data, or it can't tell yet whether they do.
    Behind,
    /// Too few members take part.
    NoQuorum,
    /// It has lost its votes, and the other members are too few.
    LostVotes,
    /// Enough members are up, but they decide nothing.
    Stalled,
    /// Enough members are up, but they have no leader.
    Electing,
    /// It can't reach a leader that other members follow.
    CutOff,
    /// Writes fail, because a member's disk is full.
    DiskFull,
    /// Shards are being recovered.
    Recovering,
    /// It has halted, because its state differs from that of other members.
    Diverged,
    /// It serves nothing, because no quorum shares its state.
    Disputed,
    /// It has halted, because other members have a different history.
    Forked,
    /// It has halted at rules that this release doesn't have.
    UnknownRules,
    /// It has halted, because another node runs with its key.
    DuplicateKey,
    /// It has halted, because a recovery or a restore has replaced the members.
    Superseded,
    /// It failed to open, or to store or apply a change.
    Failed,
    /// A condition of a later release.
    #[serde(other)]
    Unknown,
}

/// Something that needs an operator, whether or not the service still works.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaConcern {
    /// What is wrong.
    pub kind: ConcernKind,
    /// The member concerned, unless it is the whole service.
    #[schema(value_type = Option<String>)]
    pub peer: Option<PeerId>,
    /// The concern in one line, for people.
    pub summary: String,
    /// What to do about it.
    pub advice: String,
}

/// The kind of a [`ReplicaConcern`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ConcernKind {
    /// A member has halted.
    Halted,
    /// A member has another state or history.
    Differs,
    /// A member doesn't keep up.
    Behind,
    /// A validator runs, but doesn't vote.
    NotVoting,
    /// A member's clock differs from the others'.
    Clock,
    /// A member lacks rules that others have.
    Rules,
    /// A validator's turns as the leader keep failing.
    FailingLeader,
    /// A validator has signed conflicting votes.
    Equivocated,
    /// Two nodes run with the key of one validator.
    DuplicateKey,
    /// This node's clock has jumped ahead, and an operator has to confirm that.
    TimeJump,
    /// The latest block or log entry is dated in the future.
    BlockTime,
    /// A validator has recovered the group, and this node hasn't accepted that.
    Recovered,
    /// Two voters can't reach each other.
    Cut,
    /// An archive is still fetching old blocks that only this node has.
    LastCopy = 14,
    /// A concern of a later release.
    // Serde wants it last, and programs that cast it want the number that it was released with.
    #[serde(other)]
    Unknown = 13,
}

impl ReplicaCondition {
    /// Returns the state of a service that has this condition, and no concerns.
    pub const fn state(self) -> ReplicationState {
        match self {
            Self::Working => ReplicationState::Healthy,
            Self::ShortOfMembers | Self::NearQuota | Self::NotVotingYet => {
                ReplicationState::Degraded
            }
            Self::Founding | Self::Joining => ReplicationState::Joining,
            Self::Unadmitted
            | Self::Behind
            | Self::NoQuorum
            | Self::LostVotes
            | Self::Stalled
            | Self::Electing
            | Self::CutOff
            | Self::DiskFull
            | Self::Recovering
            | Self::Unknown => ReplicationState::Unavailable,
            Self::Diverged
            | Self::Disputed
            | Self::Forked
            | Self::UnknownRules
            | Self::DuplicateKey
            | Self::Superseded
            | Self::Failed => ReplicationState::Stopped,
        }
    }

    /// Whether requests to this member fail, or get stale answers.
    pub const fn is_outage(self) -> bool {
        matches!(self.state(), ReplicationState::Unavailable | ReplicationState::Stopped)
    }

    /// Whether the member takes no part until an operator acts.
    pub const fn is_halt(self) -> bool {
        matches!(self.state(), ReplicationState::Stopped)
    }
}

/// Writes the name that the condition has in JSON.
impl fmt::Display for ReplicaCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// Writes the name that the kind has in JSON.
impl fmt::Display for ConcernKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The shorter report has no list of concerns, so its summary and advice include them.
impl From<ReplicaHealth> for Replication {
    fn from(health: ReplicaHealth) -> Self {
        let ReplicaHealth { kind, name, state, spare, has_joined, members, .. } = health;
        let mut summary = health.summary;
        let mut advice = health.advice;
        for concern in health.concerns {
            summary += &format!("; {}", concern.summary);
            advice.get_or_insert(concern.advice);
        }
        Self { kind, name, state, summary, advice, spare, has_joined, members }
    }
}
