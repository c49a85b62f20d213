//! The health of a sharded map: the Raft group of its shard table, and that of each shard.

use aether_consensus::raft::{self, Condition, MemberState};
use aether_kv::sharded::Health;
use aether_mesh::{PeerId, identity::peer_id};
use aether_node_api::replication::{Replica, ReplicaCondition, ReplicaHealth, ReplicaState};
use aether_node_frame::replication::{Stopped, Subject, Verdict, advice, replica_state};

use crate::raft::{concerns, health::explain};

/// Describes a map from its nodes' health reports. If the map has stopped on this node, `stopped`
/// gives the reason.
pub(crate) fn describe(
    subject: Subject<'_>,
    stopped: Option<Stopped>,
    health: &Health,
) -> ReplicaHealth {
    let has_joined = stopped.is_none() && health.has_joined(&peer_id(&subject.me));
    let is_superseded = stopped.as_ref().is_some_and(|stopped| stopped.successor.is_some());
    let nodes = health.table.nodes.iter().filter(|_| !is_superseded);
    let members: Vec<_> = nodes.map(|n| node(subject, health, n)).collect();
    let mut verdict = match stopped {
        Some(stopped) => concerns::stopped(subject, &stopped, health.groups()),
        None if health.table.epoch == 0 && health.directory.members.is_empty() => {
            subject.unanswered()
        }
        None if !health.is_available() => outage(subject, health),
        None => judge(subject, health, &members),
    };
    let groups = health.groups().filter(|_| !is_superseded);
    verdict.concerns = concerns::explain(subject, groups.flat_map(|group| &group.concerns));
    ReplicaHealth { spare: health.spare(), has_joined, ..subject.report_members(verdict, members) }
}

/// Describes a node by the state of its least healthy replica.
fn node(subject: Subject<'_>, health: &Health, peer: &PeerId) -> Replica {
    let is_it = |member: &&raft::Member| peer_id(&member.id.node) == *peer;
    let in_directory = || health.directory.members.iter().filter(is_it);
    let mut copies = health.groups().flat_map(|group| group.members.iter().filter(is_it));
    let missing = health.missing(peer);
    let state = match health.state_of(peer) {
        MemberState::Current if copies.any(|copy| copy.state == MemberState::Stopped) => {
            ReplicaState::Stopped
        }
        MemberState::Current if missing > 0 => ReplicaState::Behind,
        state => replica_state(state),
    };
    Replica {
        peer: *peer,
        host: None,
        is_self: *peer == peer_id(&subject.me),
        is_voter: in_directory().any(|member| member.is_voter),
        is_leader: in_directory().any(|member| member.is_leader),
        state,
        behind: Some(missing as u64),
        may_stop: health.may_stop(peer),
    }
}

/// Returns why a group doesn't work, if one node is the cause.
fn obstacle(group: &raft::Health) -> Option<Condition> {
    let voter =
        |state| group.voters().find(|voter| voter.state == state).map(|voter| voter.id.node);
    match group.unreachable_leader {
        Some(leader) => Some(Condition::CutOff(leader)),
        None if !group.has_majority() => {
            voter(MemberState::AwaitsMembers).map(Condition::AwaitsMembers)
        }
        None if !group.is_available() => voter(MemberState::DiskFull).map(Condition::DiskFull),
        None => None,
    }
}

fn outage(subject: Subject<'_>, health: &Health) -> Verdict {
    let blocked = health.groups().find_map(|group| Some((group, obstacle(group)?)));
    if let Some((group, condition)) = blocked {
        return explain(subject, group, condition);
    }
    let no_quorum = |summary| {
        Verdict::new(ReplicaCondition::NoQuorum, summary)
            .advise(subject.advice(advice::LOST_MAJORITY))
    };
    let shards = || health.table.shards.iter().zip(&health.shards);
    let all = health.shards.len();
    let lost = shards().filter(|(shard, group)| {
        shard.recovering.is_none() && group.as_ref().is_some_and(|group| !group.has_majority())
    });
    let lost = lost.count();
    let mut recovering = health.table.shards.iter().filter_map(|shard| shard.recovering);
    if !health.directory.has_majority() {
        no_quorum(format!("no majority for the shard table, nor for {lost} of {all} shards"))
    } else if lost > 0 {
        no_quorum(format!("no majority for {lost} of {all} shards"))
    } else if let Some(node) = recovering.next() {
        let summary = format!("{} of {all} shards are being recovered", 1 + recovering.count());
        Verdict::new(ReplicaCondition::Recovering, summary)
            .advise(subject.advice_on(advice::SHARDS_RECOVERING, node))
    } else {
        let leaderless = health.groups().filter(|group| !group.is_available()).count();
        let summary = format!("no leader in {leaderless} of the map's {} Raft groups", all + 1);
        Verdict::new(ReplicaCondition::Electing, summary).advise(subject.advice(advice::ELECTING))
    }
}

fn judge(subject: Subject<'_>, health: &Health, nodes: &[Replica]) -> Verdict {
    let table = &health.table;
    let degraded = |summary: String| Verdict::new(ReplicaCondition::ShortOfMembers, summary);
    let moving = table.shards.iter().filter(|s| !s.joining.is_empty() || !s.leaving.is_empty());
    let splitting = table.shards.iter().filter(|shard| shard.is_splitting).count();
    let work = format!("{} shards are moving, {splitting} splitting", moving.count());
    let is_short = |group: &&raft::Health| {
        let current = group.voters().filter(|voter| voter.state == MemberState::Current);
        current.count() < usize::from(table.replicas).min(table.nodes.len())
    };
    let short = health.shards.iter().flatten().filter(is_short).count();
    let is_ailing = |node: &&Replica| {
        !matches!(node.state, ReplicaState::Current | ReplicaState::Behind)
            && !table.draining.contains(&node.peer)
    };
    let me = peer_id(&subject.me);
    if let Some(node) = nodes.iter().find(is_ailing) {
        let up = nodes.iter().filter(|node| health.state_of(&node.peer).is_up()).count();
        let copies = format!("{short} of {} shards are missing a replica", health.shards.len());
        degraded(format!("works, {up} of {} nodes up; {copies}", nodes.len()))
            .advise(subject.remedy(node.peer, node.state))
    } else if !table.nodes.contains(&me) || health.missing(&me) > 0 {
        let summary = format!("this node is fetching {} shards; {work}", health.missing(&me));
        Verdict::new(ReplicaCondition::Joining, summary)
    } else if short > 0 {
        degraded(format!("{short} of {} shards are missing a replica; {work}", health.shards.len()))
            .advise(subject.advice(advice::SHARDS_MOVING))
    } else if !health.is_settled() {
        Verdict::new(ReplicaCondition::Working, work)
    } else if table.nodes.len() < table.replicas.into() {
        let copies = format!("{} of {} replicas", table.nodes.len(), table.replicas);
        degraded(format!("settled, with {copies}: add more nodes"))
            .advise(subject.advice(advice::TOO_FEW_MEMBERS))
    } else {
        Verdict::new(ReplicaCondition::Working, "settled")
    }
}
