//! The health of an application that is one Raft group.

use aether_consensus::raft::{Health, MemberState, Status};
use aether_core::PublicKey;
use aether_mesh::{PeerId, identity::peer_id};
use aether_node_api::replication::{Replica, ReplicaState, Replication, ReplicationState};
use aether_node_frame::replication::{Stopped, Subject, Verdict, replica_state, spare_text};

use super::{LocalStatus, SingleGroup};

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
        Ok(own) if !health.has_majority() && has_lost_vote(&own.group) => restored(subject),
        Ok(own) => {
            let verdict = match &health.unreachable_leader {
                Some(leader) => Verdict::cut_off(leader),
                None => judge(subject, &Voters::reported(health, &subject.me)),
            };
            with_usage(subject, verdict, &own)
        }
        Err(Stopped { why, successor }) => subject.stopped_verdict(&why, successor),
    };
    let members = health.members.iter().map(|member| Replica {
        may_stop: health.is_available() && health.may_stop(&member.id.node),
        ..subject.replica(member)
    });
    let members = members.filter(|_| !is_superseded).collect();
    Replication { spare: health.spare(), has_joined, members, ..subject.report(verdict) }
}

/// Whether the group knows this node only as it was before its data was restored or lost.
pub fn has_lost_vote(own: &Status) -> bool {
    let mut selves = own.membership.members().filter(|id| id.node == own.me.node).peekable();
    selves.peek().is_some() && selves.all(|id| *id != own.me)
}

/// Restored members answer as new replicas, so their reports would call them down or empty.
fn restored(subject: Subject<'_>) -> Verdict {
    let summary = "no leader: restored members such as this node have no vote, and show as having \
                   no copy";
    Verdict::new(ReplicationState::Unavailable, summary).advise(format!(
        "start the voters that were not restored; if they are no majority, run {}",
        subject.command("recover", "")
    ))
}

/// What is known of a group's voters.
struct Voters {
    states: Vec<(PeerId, MemberState)>,
    target: usize,
    has_majority: bool,
    is_available: bool,
    /// Whether this node has caught up.
    has_joined: bool,
    spare: usize,
}

impl Voters {
    /// Takes the members' own answers.
    fn reported(health: &Health, me: &PublicKey) -> Self {
        Self {
            states: health.voters().map(|voter| (peer_id(&voter.id.node), voter.state)).collect(),
            target: health.target.into(),
            has_majority: health.has_majority(),
            is_available: health.is_available(),
            has_joined: health.has_joined(me),
            spare: health.spare(),
        }
    }
}

fn judge(subject: Subject<'_>, voters: &Voters) -> Verdict {
    let all = voters.states.len();
    let up = voters.states.iter().filter(|(_, state)| state.is_up()).count();
    let unavailable = |summary: &str| Verdict::new(ReplicationState::Unavailable, summary);
    if all == 0 {
        return subject.unanswered();
    }
    if !voters.has_majority {
        let needed = all / 2 + 1;
        return unavailable(&format!(
            "no leader: {up} of {all} voters are up, but {needed} are needed"
        ))
        .advise(subject.lost_majority());
    }
    if !voters.is_available {
        return match voters.states.iter().find(|(_, state)| *state == MemberState::DiskFull) {
            Some((peer, _)) => unavailable("writes fail, because a voter's disk is full")
                .advise(subject.remedy(*peer, ReplicaState::DiskFull)),
            None => unavailable("a majority of the voters is up, but has not agreed on a leader")
                .advise(
                    "an election takes a few seconds; if this persists, check the voters' \
                     connections and disks",
                ),
        };
    }
    let summary = match voters.target {
        target if all < target && up == all => {
            format!("works, with {all} of {target} voters: add more nodes")
        }
        _ => format!("works, {up} of {all} voters up; {}", spare_text(voters.spare)),
    };
    let ailing = voters.states.iter().find(|(_, state)| *state != MemberState::Current);
    if !voters.has_joined {
        Verdict::new(ReplicationState::Joining, format!("this node is catching up; {summary}"))
    } else if let Some((peer, state)) = ailing {
        let remedy = subject.remedy(*peer, replica_state(*state));
        Verdict::new(ReplicationState::Degraded, summary).advise(remedy)
    } else if all < voters.target {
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

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;
    use aether_node_api::replication::kind::Cluster;

    use super::*;

    #[test]
    fn a_full_disk_is_not_taken_for_an_election() {
        let Cluster { kind, name } = Cluster::BROKER;
        let me = SecretKey::from_bytes([1; 32]).public();
        let advice = |state| {
            let voters = Voters {
                states: vec![(peer_id(&me), state)],
                target: 1,
                has_majority: true,
                is_available: false,
                has_joined: true,
                spare: 0,
            };
            judge(Subject { kind, name, me }, &voters).advice.unwrap()
        };
        assert!(advice(MemberState::DiskFull).starts_with("free up disk space on 12D3"));
        assert!(advice(MemberState::NoLeader).starts_with("an election"));
    }
}
