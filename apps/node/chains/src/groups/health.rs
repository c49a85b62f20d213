//! A group's [`Health`] in words, with advice.

use aether_consensus::{Condition, Halt, Health};
use aether_mesh::identity::peer_id;
use aether_node_api::replication::{
    Replication, ReplicationKind, ReplicationState,
    kind::{Cluster, Kind, Membership, Selector},
};
use aether_node_frame::{
    replication::{Replicated, Subject, Verdict, spare_text},
    terminal::output,
};
use futures::future::{BoxFuture, FutureExt as _};

use super::GroupEntry;

/// The kind reported for registry groups, and for any group whose application is unknown.
pub(crate) const GROUP: Kind = Kind {
    id: ReplicationKind::Group,
    command: "aether group",
    path: "groups",
    selector: Selector::Argument,
    membership: Membership::Voters,
    namespace: None,
};

/// The advice for a validator that has lost its votes, when all the others are too few to go on.
const RESTORE: &str = "put this node's latest data folder back; if that is lost, restore a \
    group of four or more validators from one of them (\"Too many lost disks\" in docs/groups.md); \
    for a smaller one, found a new one from another member's state";

/// The advice for a member whose history is not the only one.
const CHOOSE_HISTORY: &str = "validators have lost their disks and started over: stop all nodes \
    and copy their data folders, start the one whose history you keep, and let the others join it \
    one at a time with only their keys";

impl Replicated for GroupEntry {
    fn cluster(&self) -> Cluster<'_> {
        Cluster { kind: self.kind(), name: self.name() }
    }

    fn has_stopped(&self) -> BoxFuture<'_, bool> {
        async {
            self.failure().is_some() || (self.member().is_ok() && self.status().await.is_none())
        }
        .boxed()
    }

    fn is_ready<'a>(&'a self, subject: Subject<'a>) -> BoxFuture<'a, bool> {
        self.describe(subject).map(|health| health.state != ReplicationState::Unavailable).boxed()
    }

    fn describe<'a>(&'a self, subject: Subject<'a>) -> BoxFuture<'a, Replication> {
        async move {
            match (self.health().await, self.next_step()) {
                (Some(health), _) => describe(subject, &health),
                (None, Some(next_step)) => founding(subject, next_step),
                (None, None) => subject.stopped(self.failure().unwrap_or("see the node's log")),
            }
        }
        .boxed()
    }
}

/// Describes a group that has not started, given the step that it is waiting for.
fn founding(subject: Subject<'_>, next_step: String) -> Replication {
    subject.report(Verdict::new(ReplicationState::Joining, "not started yet").advise(next_step))
}

/// Describes a running group.
fn describe(subject: Subject<'_>, health: &Health) -> Replication {
    let state = if !health.is_available() {
        ReplicationState::Unavailable
    } else if health.is_degraded() {
        ReplicationState::Degraded
    } else {
        ReplicationState::Healthy
    };
    let verdict = Verdict { state, summary: summary(health), advice: advice(health) };
    Replication { spare: health.spare, has_joined: health.has_joined, ..subject.report(verdict) }
}

fn summary(health: &Health) -> String {
    let all = health.validators;
    let links = format!("connected to {} of {all} validators", all - health.absent.len());
    match health.condition {
        Condition::Voting => format!("works, {links}; {}", spare_text(health.spare)),
        Condition::NotVotingYet => format!("{links}, but not voting yet"),
        Condition::Following => format!("follower, {links}"),
        Condition::FollowingFew => {
            format!("follower, {links}; too few to tell if they have a quorum")
        }
        Condition::TooFewUp(up) => format!("no quorum: {up} of {all} validators are up"),
        Condition::NoQuorum => format!("no quorum: {links}"),
        Condition::LostVotes => {
            format!("no quorum without this validator, which lost its votes: {links}")
        }
        Condition::Stalled(waited) => {
            let waited = output::duration(waited.as_secs_f64());
            format!("no quorum has voted for {waited}, though {links}")
        }
        Condition::Behind(waited) => {
            let waited = output::duration(waited.as_secs_f64());
            format!("behind the others, and has got no block for {waited}")
        }
        Condition::Halted(Halt::Fork) => "halted: other members have a different history".into(),
        Condition::Halted(_) => "halted: failed to store or to apply a block".into(),
        other => format!("{other:?}, {links}"),
    }
}

fn advice(health: &Health) -> Option<String> {
    let advice = match health.condition {
        Condition::NotVotingYet | Condition::Following | Condition::FollowingFew => return None,
        Condition::Voting if health.absent.is_empty() => return None,
        Condition::TooFewUp(_) => "start the other validators, or check the connection to them",
        Condition::Behind(_) => {
            "it may be fetching a snapshot; if this lasts, check the other validators"
        }
        Condition::Halted(Halt::Fork) => CHOOSE_HISTORY,
        Condition::Halted(_) => "mend the cause that the node's log names, and restart the node",
        _ if !health.absent.is_empty() => {
            let absent: Vec<_> = health.absent.iter().map(|key| peer_id(key).to_string()).collect();
            let absent = absent.join(" and ");
            &format!("start these validators, or check the connection to them: {absent}")
        }
        _ if health.is_abstaining => RESTORE,
        _ => "run `aether doctor` on each validator: a disk may be full or lost",
    };
    Some(advice.to_owned())
}
