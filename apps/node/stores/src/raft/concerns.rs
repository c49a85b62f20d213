//! Words for what the members of a Raft group find by comparing themselves.

use std::time::Duration;

use aether_consensus::raft::{Concern, Halt, Health};
use aether_mesh::identity::peer_id;
use aether_node_api::{
    queues::BROKER,
    replication::{ConcernKind, ReplicaConcern, ReplicaCondition},
};
use aether_node_frame::replication::{Stopped, Subject, Verdict, advice, concern};

/// Returns the verdict of a member that has stopped, with its way back.
pub(crate) fn stopped<'a>(
    subject: Subject<'_>,
    stopped: &Stopped,
    groups: impl Iterator<Item = &'a Health>,
) -> Verdict {
    let usual = subject.stopped_verdict(&stopped.why, stopped.successor);
    let advice = match stopped.condition {
        ReplicaCondition::Diverged | ReplicaCondition::Forked => {
            Some(way_back(subject, &Vec::from_iter(groups)))
        }
        ReplicaCondition::DuplicateKey => Some(subject.advice(advice::DUPLICATE_KEY)),
        _ => usual.advice,
    };
    Verdict { condition: stopped.condition, advice, ..usual }
}

/// Returns the advice for a member whose copy differs. The first group is the one with the ticket.
fn way_back(subject: Subject<'_>, groups: &[&Health]) -> String {
    if let Some(successor) = groups.first().and_then(|group| group.successor) {
        return subject.advice_on(advice::SUPERSEDED, peer_id(&successor));
    }
    // The copy must not be deleted while a recovery may need it.
    let lost = groups.iter().find(|group| !group.has_majority() && group.successor.is_none());
    let Some(lost) = lost else { return subject.advice(advice::REJOIN) };
    match lost.best_copy(&subject.me).filter(|best| *best != subject.me) {
        Some(best) => subject.advice_on(advice::RECOVER_ELSEWHERE, peer_id(&best)),
        None => subject.advice(advice::LOST_MAJORITY),
    }
}

/// Describes concerns. Those that several groups of a map share are listed once.
pub fn explain<'a>(
    subject: Subject<'_>,
    concerns: impl Iterator<Item = &'a Concern>,
) -> Vec<ReplicaConcern> {
    let mut all = Vec::<ReplicaConcern>::new();
    for new in concerns.filter_map(|found| describe(subject, found)) {
        if !all.iter().any(|known| known.kind == new.kind && known.peer == new.peer) {
            all.push(new);
        }
    }
    all
}

fn describe(subject: Subject<'_>, found: &Concern) -> Option<ReplicaConcern> {
    let (confirm_time, time_ahead) = if subject.kind.id == BROKER.id {
        (advice::CONFIRM_BROKER_TIME, advice::BROKER_TIME_AHEAD)
    } else {
        (advice::CONFIRM_STORE_TIME, advice::STORE_TIME_AHEAD)
    };
    Some(match found {
        // This node's own halt is its condition.
        Concern::Halted(node, _) if *node == subject.me => return None,
        Concern::Halted(node, Halt::KeyInUse) => subject.duplicate_key(node),
        Concern::Halted(node, halt) => {
            let cause = match halt {
                Halt::OldCopy { .. } => "it ran on an old copy, and may have writes of its own",
                _ => "its copy differs",
            };
            let says = format!("has halted, because {cause}");
            subject.concern(ConcernKind::Differs, node, &says, advice::STOPPED_ELSEWHERE)
        }
        Concern::Clock { node, skew } => {
            subject.wrong_clock(node, Duration::from_millis(skew.unsigned_abs()), *skew > 0)
        }
        Concern::TimeJump { node, by } => subject.time_jump(node, *by, confirm_time),
        Concern::TimeAhead(by) => subject.time_ahead(*by, time_ahead),
        Concern::Cut(one, other) => {
            let pair = format!("{} and {}", peer_id(one), peer_id(other));
            let advice = subject.advice_on(advice::CUT, &pair);
            concern(ConcernKind::Cut, Some(one), format!("{pair} can't reach each other"), advice)
        }
        _ => return None,
    })
}
