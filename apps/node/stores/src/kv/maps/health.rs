//! The health of a sharded map: the Raft group of its shard table, and that of each shard.

use aether_consensus::raft::{self, MemberState};
use aether_kv::sharded::Health;
use aether_mesh::{PeerId, identity::peer_id};
use aether_node_api::replication::{Replica, ReplicaCondition, ReplicaHealth, ReplicaState};
use aether_node_frame::replication::{Stopped, Subject, Verdict, replica_state};

use crate::raft::concerns;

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
        _non_exhaustive: (),
    }
}

fn outage(subject: Subject<'_>, health: &Health) -> Verdict {
    if let Some(leader) = health.groups().find_map(|group| group.unreachable_leader) {
        return Verdict::cut_off(&leader);
    }
    let no_quorum = |summary| Verdict::new(ReplicaCondition::NoQuorum, summary);
    let shards = || health.table.shards.iter().zip(&health.shards);
    let all = health.shards.len();
    let lost = shards().filter(|(shard, group)| {
        shard.recovering.is_none() && group.as_ref().is_some_and(|group| !group.has_majority())
    });
    let lost = lost.count();
    let mut recovering = health.table.shards.iter().filter_map(|shard| shard.recovering);
    if !health.directory.has_majority() {
        no_quorum(format!("no majority for the shard table, nor for {lost} of {all} shards"))
            .advise(subject.lost_majority())
    } else if lost > 0 {
        no_quorum(format!("no majority for {lost} of {all} shards")).advise(subject.lost_majority())
    } else if let Some(node) = recovering.next() {
        let join = subject.command("join", "TICKET");
        let summary = format!("{} of {all} shards are being recovered", 1 + recovering.count());
        Verdict::new(ReplicaCondition::Recovering, summary)
            .advise(format!("if this persists, run {join} on {node}, which has a replica"))
    } else {
        let leaderless = health.groups().filter(|group| !group.is_available()).count();
        let summary = format!("no leader in {leaderless} of the map's {} Raft groups", all + 1);
        Verdict::new(ReplicaCondition::Electing, summary).advise(
            "an election takes a few seconds; if this persists, check the nodes' connections \
                 and disks",
        )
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
            .advise("wait until shards have stopped moving before you stop a node")
    } else if !health.is_settled() {
        Verdict::new(ReplicaCondition::Working, work)
    } else if table.nodes.len() < table.replicas.into() {
        let copies = format!("{} of {} replicas", table.nodes.len(), table.replicas);
        degraded(format!("settled, with {copies}: add more nodes"))
            .advise(format!("run {} on more nodes", subject.command("join", "TICKET")))
    } else {
        Verdict::new(ReplicaCondition::Working, "settled")
    }
}
