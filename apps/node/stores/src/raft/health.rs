//! The health of an application that is one Raft group.

use aether_consensus::raft::{Condition, Health};
use aether_mesh::identity::peer_id;
use aether_node_api::replication::{Replica, ReplicaCondition, ReplicaHealth};
use aether_node_frame::replication::{
    Stopped, Subject, Verdict, advice, replica_state, spare_text,
};

use super::{LocalStatus, SingleGroup, concerns};

/// Returns the local replica's status, or the reason why the replica has stopped.
pub(super) fn status<A: SingleGroup>(handle: &A) -> Result<LocalStatus, Stopped> {
    let failed = |error: A::Error| Stopped::failed(error.into().detail);
    handle.local_status().map_err(|error| handle.stopped().unwrap_or_else(|| failed(error)))
}

/// Queries a group's members, and builds a health report from their responses.
pub(crate) async fn describe<A: SingleGroup>(subject: Subject<'_>, handle: &A) -> ReplicaHealth {
    let health = &handle.health().await.unwrap_or_default();
    let own = status(handle);
    let has_joined = own.is_ok() && health.has_joined(&subject.me);
    // If a recovery or restore has superseded this group, its members have moved to the new group.
    let is_superseded = own.as_ref().is_err_and(|stopped| stopped.successor.is_some());
    let mut verdict = match own {
        Ok(own) => match health.condition(&own.group) {
            Condition::LostVote => restored(subject),
            condition => with_usage(subject, explain(subject, health, condition), &own),
        },
        Err(stopped) => concerns::stopped(subject, &stopped, [health].into_iter()),
    };
    verdict.concerns =
        concerns::explain(subject, health.concerns.iter().filter(|_| !is_superseded));
    let members = health.members.iter().map(|member| Replica {
        may_stop: health.is_available() && health.may_stop(&member.id.node),
        ..subject.replica(member)
    });
    let members = members.filter(|_| !is_superseded).collect();
    ReplicaHealth { spare: health.spare(), has_joined, ..subject.report_members(verdict, members) }
}

/// Restored members answer as new replicas, so their reports would call them down or empty.
fn restored(subject: Subject<'_>) -> Verdict {
    let summary = "no leader: restored members such as this node have no vote, and show as having \
                   no copy";
    Verdict::new(ReplicaCondition::LostVotes, summary).advise(subject.advice(advice::RESTORED))
}

/// Puts a group's condition into words, with advice.
pub fn explain(subject: Subject<'_>, health: &Health, condition: Condition) -> Verdict {
    let all = health.voters().count();
    let up = health.voters().filter(|voter| voter.state.is_up()).count();
    let works = match usize::from(health.target) {
        target if all < target && up == all => {
            format!("works, with {all} of {target} voters: add more nodes")
        }
        _ => format!("works, {up} of {all} voters up; {}", spare_text(health.spare())),
    };
    match condition {
        Condition::CutOff(leader) => {
            let leader = peer_id(&leader);
            let summary =
                format!("this node can't reach the leader {leader}, but other members can");
            Verdict::new(ReplicaCondition::CutOff, summary)
                .advise(subject.advice_on(advice::CUT_OFF, leader))
        }
        Condition::Unanswered => subject.unanswered(),
        Condition::NoMajority => {
            let needed = health.majority();
            Verdict::new(
                ReplicaCondition::NoQuorum,
                format!("no leader: {up} of {all} voters are up, but {needed} are needed"),
            )
            .advise(subject.advice(advice::LOST_MAJORITY))
        }
        Condition::AwaitsMembers(voter) => {
            let summary = format!(
                "no leader: {} runs on a copy of its data folder, and waits to hear every member",
                peer_id(&voter)
            );
            Verdict::new(ReplicaCondition::NoQuorum, summary)
                .advise(subject.advice(advice::AWAITS_MEMBERS))
        }
        Condition::DiskFull(voter) => {
            Verdict::new(ReplicaCondition::DiskFull, "writes fail, because a voter's disk is full")
                .advise(subject.advice_on(advice::DISK_FULL, peer_id(&voter)))
        }
        Condition::Electing => {
            let summary = "a majority of the voters is up, but has not agreed on a leader";
            Verdict::new(ReplicaCondition::Electing, summary)
                .advise(subject.advice(advice::ELECTING))
        }
        Condition::Joining => {
            Verdict::new(ReplicaCondition::Joining, format!("this node is catching up; {works}"))
        }
        Condition::Degraded(voter) => {
            let remedy = subject.remedy(peer_id(&voter.id.node), replica_state(voter.state));
            Verdict::new(ReplicaCondition::ShortOfMembers, works).advise(remedy)
        }
        Condition::TooFewVoters => Verdict::new(ReplicaCondition::ShortOfMembers, works)
            .advise(subject.advice(advice::TOO_FEW_MEMBERS)),
        Condition::Healthy => Verdict::new(ReplicaCondition::Working, works),
        other => Verdict::new(ReplicaCondition::Unknown, format!("{other:?}")),
    }
}

/// Appends a warning to the health summary if the quota is nearly used up, keeping what the summary
/// says about the members.
fn with_usage(subject: Subject<'_>, verdict: Verdict, own: &LocalStatus) -> Verdict {
    let LocalStatus { size, quota, .. } = *own;
    let warning = match size {
        _ if size >= quota => "full",
        _ if size > quota / 16 * 15 => "nearly full",
        _ => return verdict,
    };
    let condition = match verdict.condition {
        ReplicaCondition::Working => ReplicaCondition::NearQuota,
        condition => condition,
    };
    let summary = format!("{}; {warning}", verdict.summary);
    Verdict { condition, summary, ..verdict }.advise(subject.advice(advice::NEAR_QUOTA))
}
