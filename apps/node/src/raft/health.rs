//! The health of an application that is one Raft group.

use aether_consensus::raft::{Health, MemberState};
use aether_mesh::identity::peer_id;

use super::{LocalStatus, SingleGroup};
use crate::replication::{
    Replica, Replication, ReplicationState, Stopped, Subject, Verdict, replica_state, spare_text,
};

/// Returns the local replica's status, or the reason why the replica has stopped.
pub(super) fn status<A: SingleGroup>(handle: &A) -> Result<LocalStatus, Stopped> {
    let failed = |error: A::Error| Stopped { why: error.into().detail, successor: None };
    handle.local_status().map_err(|error| handle.stopped().unwrap_or_else(|| failed(error)))
}

/// Queries a group's members, and builds a health report from their responses.
pub(crate) async fn describe<A: SingleGroup>(subject: Subject<'_>, handle: &A) -> Replication {
    let health = &handle.health().await.unwrap_or_default();
    let own = status(handle);
    let has_joined = own.is_ok() && health.has_joined(&subject.me);
    // If a recovery or restore has superseded this group, its members have moved to the new group.
    let is_superseded = own.as_ref().is_err_and(|stopped| stopped.successor.is_some());
    let verdict = match own {
        Ok(own) => with_usage(subject, judge(subject, health), &own),
        Err(Stopped { why, successor }) => subject.stopped_verdict(&why, successor),
    };
    let members = health.members.iter().map(|member| Replica {
        may_stop: health.is_available() && health.may_stop(&member.id.node),
        ..subject.replica(member)
    });
    let members = members.filter(|_| !is_superseded).collect();
    Replication { spare: health.spare(), has_joined, members, ..subject.report(verdict) }
}

fn judge(subject: Subject<'_>, health: &Health) -> Verdict {
    let all = health.voters().count();
    let up = health.voters().filter(|voter| voter.state.is_up()).count();
    if all == 0 {
        return subject.unanswered();
    }
    if !health.has_majority() {
        let summary =
            format!("no leader: {up} of {all} voters are up, but {} are needed", health.majority());
        return Verdict::new(ReplicationState::Unavailable, summary)
            .advise(subject.lost_majority());
    }
    if !health.is_available() {
        let summary = "a majority of the voters is up, but has not agreed on a leader";
        return Verdict::new(ReplicationState::Unavailable, summary).advise(
            "an election takes a few seconds; if this persists, check the voters' connections and \
             disks",
        );
    }
    let spare = spare_text(health.spare());
    let summary = match usize::from(health.target) {
        target if all < target && up == all => {
            format!("works, with {all} of {target} voters: add more nodes")
        }
        _ => format!("works, {up} of {all} voters up; {spare}"),
    };
    let ailing = health.voters().find(|voter| voter.state != MemberState::Current);
    if !health.has_joined(&subject.me) {
        Verdict::new(ReplicationState::Joining, format!("this node is catching up; {summary}"))
    } else if let Some(voter) = ailing {
        let remedy = subject.remedy(peer_id(&voter.id.node), replica_state(voter.state));
        Verdict::new(ReplicationState::Degraded, summary).advise(remedy)
    } else if all < health.target.into() {
        let advice = format!("run {} on more nodes", subject.command("join", "TICKET"));
        Verdict::new(ReplicationState::Degraded, summary).advise(advice)
    } else {
        Verdict::new(ReplicationState::Healthy, summary)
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
    let remedy = format!("delete some data, or run {}", subject.command("quota", "SIZE"));
    Verdict {
        state: match verdict.state {
            ReplicationState::Healthy => ReplicationState::Degraded,
            state => state,
        },
        summary: format!("{}; {warning}", verdict.summary),
        advice: Some(verdict.advice.map_or(remedy.clone(), |first| format!("{first}; {remedy}"))),
    }
}
