//! The health of a group, from its progress and the validators that this node is connected to.

use aether_consensus::{Halt, Progress, Status};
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
            match (self.status().await, self.next_step()) {
                (Some(status), _) => {
                    let progress = self.progress().await;
                    match out_of_step(progress).or(follows_too_few(self, &status).await) {
                        Some(verdict) => subject.report(verdict),
                        None => describe(subject, &status, progress),
                    }
                }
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

/// Describes a member that doesn't keep up with its group, however many validators are connected.
fn out_of_step(progress: Progress) -> Option<Verdict> {
    let unavailable = |summary: &str| Verdict::new(ReplicationState::Unavailable, summary);
    Some(match (progress.halt, progress.behind_for) {
        (Some(Halt::Fork), _) => {
            unavailable("halted: other members have a different history").advise(CHOOSE_HISTORY)
        }
        (Some(_), _) => unavailable("halted: failed to store or to apply a block")
            .advise("mend the cause that the node's log names, and restart the node"),
        (None, Some(waited)) => {
            let waited = output::duration(waited.as_secs_f64());
            unavailable(&format!("behind the others, and has got no block for {waited}"))
                .advise("it may be fetching a snapshot; if this lasts, check the other validators")
        }
        (None, None) => return None,
    })
}

/// A follower may be unable to reach validators that work, so it asks the mesh's roster whether too
/// many of them are down.
async fn follows_too_few(entry: &GroupEntry, status: &Status) -> Option<Verdict> {
    if status.place.is_some() {
        return None;
    }
    let alive = entry.node()?.members().await.ok()?;
    let validators = &status.validators;
    let up = (0..).zip(validators.iter()).filter(|(index, validator)| {
        let peer = peer_id(&validator.key);
        status.linked.contains(index) || alive.iter().any(|member| member.peer == peer)
    });
    let stakes: Vec<u64> = up.map(|(_, validator)| validator.stake).collect();
    let summary = format!("no quorum: {} of {} validators are up", stakes.len(), validators.len());
    let verdict = Verdict::new(ReplicationState::Unavailable, summary);
    let advice = "start the other validators, or check the connection to them";
    spare(stakes, validators.quorum()).is_none().then(|| verdict.advise(advice))
}

/// Describes a running group.
fn describe(subject: Subject<'_>, status: &Status, progress: Progress) -> Replication {
    let validators = &status.validators;
    let is_linked = |index: u16| status.place == Some(index) || status.linked.contains(&index);
    let (linked, absent): (Vec<_>, Vec<_>) =
        (0..).zip(validators.iter()).partition(|(index, _)| is_linked(*index));
    let links = format!("connected to {} of {} validators", linked.len(), validators.len());
    let absent: Vec<_> =
        absent.iter().map(|(_, validator)| peer_id(&validator.key).to_string()).collect();
    let advice = match absent.is_empty() {
        true if progress.is_abstaining => RESTORE.to_owned(),
        true => "run `aether doctor` on each validator: a disk may be full or lost".to_owned(),
        false => format!(
            "start these validators, or check the connection to them: {}",
            absent.join(" and ")
        ),
    };
    let voters =
        linked.iter().filter(|(index, _)| !progress.is_abstaining || status.place != Some(*index));
    let stakes = voters.map(|(_, validator)| validator.stake).collect();
    let spare = spare(stakes, validators.quorum());
    let unavailable =
        |summary| Verdict::new(ReplicationState::Unavailable, summary).advise(&advice);
    let verdict = match (spare, progress.stalled_for) {
        (None, _) if progress.is_abstaining => {
            unavailable(format!("no quorum without this validator, which lost its votes: {links}"))
        }
        // A follower needs a connection to only one validator, and the others may be behind NATs.
        (None, None) if status.place.is_none() && !linked.is_empty() => {
            let summary = format!("follower, {links}; too few to tell if they have a quorum");
            Verdict::new(ReplicationState::Healthy, summary)
        }
        (None, _) => unavailable(format!("no quorum: {links}")),
        (Some(_), Some(waited)) => {
            let waited = output::duration(waited.as_secs_f64());
            unavailable(format!("no quorum has voted for {waited}, though {links}"))
        }
        (Some(_), None) if status.place.is_none() => {
            Verdict::new(ReplicationState::Healthy, format!("follower, {links}"))
        }
        (Some(_), None) if !status.is_voting || progress.is_abstaining => {
            Verdict::new(ReplicationState::Degraded, format!("{links}, but not voting yet"))
        }
        (Some(spare), None) => {
            let summary = format!("works, {links}; {}", spare_text(spare));
            match absent.is_empty() {
                true => Verdict::new(ReplicationState::Healthy, summary),
                false => Verdict::new(ReplicationState::Degraded, summary).advise(&advice),
            }
        }
    };
    let has_joined = status.place.is_none() || (status.is_voting && !progress.is_abstaining);
    let spare = spare.filter(|_| progress.stalled_for.is_none()).unwrap_or(0);
    Replication { spare, has_joined, ..subject.report(verdict) }
}

/// Returns how many validators can fail in the worst case, or `None` if there is no quorum.
fn spare(mut stakes: Vec<u64>, quorum: u64) -> Option<usize> {
    stakes.sort_unstable();
    let mut sum = 0;
    let needed = stakes.iter().position(|stake| {
        sum += stake;
        sum >= quorum
    });
    needed.map(|last| stakes.len() - 1 - last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_stakes_are_taken_to_fail_first() {
        assert_eq!(spare(vec![1; 4], 3), Some(1));
        assert_eq!(spare(vec![1; 3], 3), Some(0));
        assert_eq!(spare(vec![1; 2], 3), None);
        assert_eq!(spare(vec![7, 1, 1, 1], 7), Some(0));
    }
}
