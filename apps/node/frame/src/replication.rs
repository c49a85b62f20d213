//! Human-readable health reports, with recommended actions, for everything that is replicated by
//! consensus.
//!
//! The status, the readiness check, `aether doctor` and the commands that wait all use the same
//! report. A feature queries the members of its cluster, and builds the report from their responses
//! with [`Subject`]. Each engine has words for its own conditions, and takes its [`advice`] from
//! one table.

pub mod advice;
pub mod departures;
pub mod readers;

use std::{fmt::Display, time::Duration};

use aether_consensus::{
    SubmitError,
    raft::{self, MemberState},
};
use aether_core::PublicKey;
use aether_mesh::{Node, PeerId, identity::peer_id};
use aether_node_api::{
    errors::error_chain,
    problem::Problem,
    replication::{
        ConcernKind, Replica, ReplicaConcern, ReplicaCondition, ReplicaHealth, ReplicaState,
        ReplicationState,
        kind::{Cluster, Kind, Membership, Selector},
    },
};
use futures::future::BoxFuture;

use self::advice::Advice;
use crate::terminal::output;

/// A peer is pinged after ten seconds of silence, so a silence this long is a loss.
pub const MAX_SILENCE: Duration = Duration::from_secs(15);

/// How an advice names the node that gives it.
pub const THIS_NODE: &str = "this node";

/// A resource on this node that consensus replicates.
pub trait Replicated: Send + Sync {
    fn cluster(&self) -> Cluster<'_>;

    /// Returns why the resource has stopped on this node, if it has. Contacts no peers.
    fn halt(&self) -> BoxFuture<'_, Option<ReplicaCondition>>;

    /// Returns this node's view of the resource's main Raft group, if it has one that is running.
    fn raft_status(&self) -> Option<raft::Status> {
        None
    }

    /// Whether the resource counts on a node's copy, as far as this node knows. Contacts no peers.
    fn has_member(&self, node: PublicKey) -> BoxFuture<'_, bool>;

    /// Whether this node has caught up and can reach a majority. Doesn't wait for members that are
    /// down.
    fn is_ready<'a>(&'a self, subject: Subject<'a>) -> BoxFuture<'a, bool>;

    /// Queries the members, and builds a health report from their responses.
    fn describe<'a>(&'a self, subject: Subject<'a>) -> BoxFuture<'a, ReplicaHealth>;
}

/// A replicated resource, as seen from this node.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    pub kind: &'static Kind,
    pub name: &'a str,
    /// This node.
    pub me: PublicKey,
}

/// A condition, with a summary, a recommended action, and what else is wrong.
#[derive(Debug)]
pub struct Verdict {
    pub condition: ReplicaCondition,
    pub summary: String,
    pub advice: Option<String>,
    pub concerns: Vec<ReplicaConcern>,
}

/// Returns a concern. Its summary should name the member, and its advice a command.
pub fn concern(
    kind: ConcernKind,
    member: Option<&PublicKey>,
    summary: String,
    advice: String,
) -> ReplicaConcern {
    ReplicaConcern { kind, peer: member.map(peer_id), summary, advice }
}

impl Verdict {
    pub fn new(condition: ReplicaCondition, summary: impl Into<String>) -> Self {
        Self { condition, summary: summary.into(), advice: None, concerns: Vec::new() }
    }

    /// Adds an advice, after any that the verdict has.
    pub fn advise(self, advice: String) -> Self {
        let first = self.advice.map(|first| first + "; ").unwrap_or_default();
        Self { advice: Some(first + &advice), ..self }
    }
}

impl<'a> Subject<'a> {
    pub fn new(Cluster { kind, name }: Cluster<'a>, node: &Node) -> Self {
        Self { kind, name, me: node.secret_key().public() }
    }

    /// Formats a CLI command for this resource, in backticks. The verb `forget` stands for the
    /// command that deletes this node's replica without notifying the other members.
    pub fn command(&self, verb: &str, arguments: &str) -> String {
        let Self { kind, name, .. } = *self;
        if verb == "forget" && kind.membership == Membership::Voters {
            return self.command("leave", "--force");
        }
        let selector = match kind.selector {
            // `join` needs no name argument, because the ticket contains the name.
            _ if verb == "join" => String::new(),
            Selector::Single => String::new(),
            Selector::Flag { default, .. } if name == default => String::new(),
            Selector::Flag { flag, .. } => format!(" {flag} {}", output::quote(name)),
            Selector::Argument => format!(" {}", output::quote(name)),
        };
        format!("`{}`", format!("{} {verb}{selector} {arguments}", kind.command).trim_end())
    }

    /// Returns an advice about this node.
    pub fn advice(&self, advice: Advice) -> String {
        self.advice_on(advice, THIS_NODE)
    }

    /// Returns an advice about a member.
    pub fn advice_on(&self, advice: Advice, node: impl Display) -> String {
        let text = advice.0.replace("{node}", &node.to_string());
        let mut parts = text.split("`$ ");
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (command, rest) = part.split_once('`').unwrap_or((part, ""));
            let (verb, arguments) = command.split_once(' ').unwrap_or((command, ""));
            filled += &(self.command(verb, arguments) + rest);
        }
        filled
    }

    /// Returns a concern about a member. Even this node is named by its peer id, so that the
    /// overview can merge the members' findings.
    pub fn concern(
        &self,
        kind: ConcernKind,
        member: &PublicKey,
        says: &str,
        advice: Advice,
    ) -> ReplicaConcern {
        let peer = peer_id(member);
        concern(kind, Some(member), format!("{peer} {says}"), self.advice_on(advice, peer))
    }

    pub fn wrong_clock(&self, member: &PublicKey, by: Duration, is_ahead: bool) -> ReplicaConcern {
        let side = if is_ahead { "ahead of" } else { "behind" };
        let says = format!("has a clock that is {} {side} the other members'", span(by));
        self.concern(ConcernKind::Clock, member, &says, advice::CLOCK)
    }

    pub fn time_jump(&self, member: &PublicKey, by: Duration, advice: Advice) -> ReplicaConcern {
        let says =
            format!("has a clock that jumped {} ahead of the {}'s time", span(by), self.kind);
        self.concern(ConcernKind::TimeJump, member, &says, advice)
    }

    pub fn time_ahead(&self, by: Duration, advice: Advice) -> ReplicaConcern {
        let says = format!("the {}'s time is {} ahead of the clocks", self.kind, span(by));
        concern(ConcernKind::BlockTime, None, says, self.advice(advice))
    }

    pub fn duplicate_key(&self, member: &PublicKey) -> ReplicaConcern {
        self.concern(ConcernKind::DuplicateKey, member, "runs twice", advice::DUPLICATE_KEY)
    }

    /// Returns a report without members, in which only a halted node may stop.
    pub fn report(&self, verdict: Verdict) -> ReplicaHealth {
        let Verdict { condition, summary, advice, concerns } = verdict;
        let state = match condition.state() {
            ReplicationState::Healthy if !concerns.is_empty() => ReplicationState::Degraded,
            state => state,
        };
        ReplicaHealth {
            kind: self.kind.id,
            name: self.name.to_owned(),
            id: None,
            condition,
            state,
            summary,
            advice,
            concerns,
            spare: 0,
            has_joined: false,
            may_stop: condition.is_halt(),
            missing_blocks: 0,
            is_fetching_blocks: false,
            lost_blocks: 0,
            has_last_copy: false,
            members: Vec::new(),
        }
    }

    /// Returns a report whose members tell whether this node may stop.
    pub fn report_members(&self, verdict: Verdict, members: Vec<Replica>) -> ReplicaHealth {
        let may_stop = verdict.condition.is_halt() || can_spare_self(&members);
        ReplicaHealth { may_stop, members, ..self.report(verdict) }
    }

    /// Returns the health report of a resource that has stopped on this node, or could not be
    /// opened.
    pub fn stopped(&self, why: &str) -> ReplicaHealth {
        self.report(self.stopped_verdict(why, None))
    }

    pub fn stopped_verdict(&self, why: &str, successor: Option<PeerId>) -> Verdict {
        let summary = format!("stopped on this node: {why}");
        match successor {
            None => {
                Verdict::new(ReplicaCondition::Failed, summary).advise(self.advice(advice::FAILED))
            }
            Some(successor) => Verdict::new(ReplicaCondition::Superseded, summary)
                .advise(self.advice_on(advice::SUPERSEDED, successor)),
        }
    }

    /// Returns the verdict of a joining node to which no member has responded yet.
    pub fn unanswered(&self) -> Verdict {
        Verdict::new(ReplicaCondition::Joining, "joining: no member has responded yet")
            .advise(self.advice(advice::UNANSWERED))
    }

    /// Returns the recommended action for a member that is not up to date.
    pub fn remedy(&self, peer: PeerId, state: ReplicaState) -> String {
        let advice = match state {
            ReplicaState::Down if self.kind.membership == Membership::Shards => advice::NODE_DOWN,
            ReplicaState::Down => advice::VOTER_DOWN,
            ReplicaState::NoCopy => advice::NO_COPY,
            ReplicaState::Stopped => advice::STOPPED_ELSEWHERE,
            ReplicaState::DiskFull => advice::DISK_FULL,
            ReplicaState::NoLeader => advice::NO_LEADER,
            ReplicaState::Behind | ReplicaState::Current => advice::BEHIND,
            _ => advice::NO_REPORT,
        };
        self.advice_on(advice, peer)
    }

    pub fn replica(&self, member: &raft::Member) -> Replica {
        Replica {
            peer: peer_id(&member.id.node),
            host: None,
            is_self: member.id.node == self.me,
            is_voter: member.is_voter,
            is_leader: member.is_leader,
            state: replica_state(member.state),
            behind: member.lag,
            may_stop: false,
        }
    }
}

/// Why a replicated resource has stopped on this node.
#[derive(Clone, Debug)]
pub struct Stopped {
    pub why: String,
    pub condition: ReplicaCondition,
    /// If a newer store, map or broker has superseded this one, a member of the newer one.
    pub successor: Option<PeerId>,
}

impl Stopped {
    pub const fn failed(why: String) -> Self {
        Self { why, condition: ReplicaCondition::Failed, successor: None }
    }

    /// Describes the error that a group returns once it has stopped.
    pub fn by(error: &SubmitError) -> Self {
        let successor = match error {
            SubmitError::Superseded { by } => Some(*by),
            _ => None,
        };
        let condition = match error {
            SubmitError::Superseded { .. } => ReplicaCondition::Superseded,
            SubmitError::LogDiffers { .. } => ReplicaCondition::Forked,
            SubmitError::StateDiffers { .. } => ReplicaCondition::Diverged,
            SubmitError::KeyInUse => ReplicaCondition::DuplicateKey,
            _ => ReplicaCondition::Failed,
        };
        Self { why: error_chain(error), condition, successor }
    }
}

pub const fn replica_state(state: MemberState) -> ReplicaState {
    match state {
        MemberState::Current => ReplicaState::Current,
        MemberState::Behind => ReplicaState::Behind,
        MemberState::NoLeader | MemberState::AwaitsMembers => ReplicaState::NoLeader,
        MemberState::DiskFull => ReplicaState::DiskFull,
        MemberState::Stopped => ReplicaState::Stopped,
        MemberState::NoCopy => ReplicaState::NoCopy,
        MemberState::Down => ReplicaState::Down,
        _ => ReplicaState::Unknown,
    }
}

/// Whether the members of a store, map or broker can do without this node.
fn can_spare_self(members: &[Replica]) -> bool {
    // No members are listed if they couldn't be asked.
    members.iter().find(|member| member.is_self).map_or(!members.is_empty(), |own| own.may_stop)
}

/// Writes a length of time for people.
pub fn span(time: Duration) -> String {
    output::duration(time.as_secs_f64())
}

/// Describes how many more member failures can be tolerated.
pub fn spare_text(spare: usize) -> String {
    match spare {
        0 => "cannot lose any".to_owned(),
        spare => format!("can lose {spare}"),
    }
}

/// Returns the other nodes of the mesh that are in another group of the same kind and name.
pub async fn name_conflicts(node: &Node, cluster: Cluster<'_>) -> Result<Vec<PeerId>, Problem> {
    let Some(namespace) = cluster.kind.namespace else { return Ok(Vec::new()) };
    Ok(namespace.name_conflicts(node, cluster.name).await?.iter().map(peer_id).collect())
}
