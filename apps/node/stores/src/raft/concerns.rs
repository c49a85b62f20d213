//! Words and advice for what the members of a Raft group find by comparing themselves.

use std::time::Duration;

use aether_consensus::raft::{Concern, Halt, Health};
use aether_core::PublicKey;
use aether_mesh::identity::peer_id;
use aether_node_api::{
    queues::BROKER,
    replication::{ConcernKind, ReplicaConcern, ReplicaCondition},
};
use aether_node_frame::replication::{Stopped, Subject, Verdict, concern};
use indicatif::HumanDuration;

fn one_key(node: &PublicKey) -> String {
    format!(
        "stop the second process that has this key, and restart {}; a further node needs a key \
         and a data folder of its own",
        peer_id(node)
    )
}

/// Returns the verdict of a member that has stopped, with its way back.
pub(crate) fn stopped<'a>(
    subject: Subject<'_>,
    stopped: &Stopped,
    groups: impl Iterator<Item = &'a Health>,
) -> Verdict {
    let usual = subject.stopped_verdict(&stopped.why, stopped.successor);
    let verdict = Verdict { condition: stopped.condition, ..usual };
    match stopped.condition {
        ReplicaCondition::Diverged | ReplicaCondition::Forked => {
            verdict.advise(way_back(subject, &Vec::from_iter(groups)))
        }
        ReplicaCondition::DuplicateKey => verdict.advise(one_key(&subject.me)),
        _ => verdict,
    }
}

/// Returns the advice for a member whose copy differs. The first group is the one with the ticket.
fn way_back(subject: Subject<'_>, groups: &[&Health]) -> String {
    if let Some(successor) = groups.first().and_then(|group| group.successor) {
        return subject.stopped_verdict("", Some(peer_id(&successor))).advice.unwrap_or_default();
    }
    // The copy must not be deleted while a recovery may need it.
    let lost = groups.iter().find(|group| !group.has_majority() && group.successor.is_none());
    let Some(lost) = lost else { return rejoin(subject) };
    match lost.best_copy(&subject.me).filter(|best| *best != subject.me) {
        Some(best) => format!(
            "run {}, since writes that only this copy has will be lost; start the nodes that are \
             down, and if that makes no majority, run {} on {}",
            subject.command("backup", "FILE"),
            subject.command("recover", ""),
            peer_id(&best),
        ),
        None => subject.lost_majority(),
    }
}

fn rejoin(subject: Subject<'_>) -> String {
    format!(
        "run {}, since writes that only this copy has will be lost, then {} and {}",
        subject.command("backup", "FILE"),
        subject.forget_command(),
        subject.command("join", "TICKET"),
    )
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
    Some(match found {
        // This node's own halt is its condition.
        Concern::Halted(node, _) if *node == subject.me => return None,
        Concern::Halted(node, Halt::KeyInUse) => {
            let summary = format!("two processes run with the key of {}", peer_id(node));
            concern(ConcernKind::DuplicateKey, Some(node), summary, one_key(node))
        }
        Concern::Halted(node, halt) => {
            let peer = peer_id(node);
            let cause = match halt {
                Halt::OldCopy { .. } => "it ran on an old copy, and may have writes of its own",
                _ => "its copy differs",
            };
            let summary = format!("{peer} has halted, because {cause}");
            let advice =
                format!("run {} on {peer} for the way back", subject.command("status", ""));
            concern(ConcernKind::Differs, Some(node), summary, advice)
        }
        Concern::Clock { node, skew } => {
            let peer = peer_id(node);
            let by = HumanDuration(Duration::from_millis(skew.unsigned_abs()));
            let side = if *skew > 0 { "ahead of" } else { "behind" };
            let summary = format!("the clock of {peer} is {by} {side} the other voters'");
            let advice = "check the clocks on both sides, and set them, for example with NTP";
            concern(ConcernKind::Clock, Some(node), summary, advice.to_owned())
        }
        Concern::TimeJump { node, by } => {
            let peer = peer_id(node);
            let by = HumanDuration(*by);
            let summary = format!("the clock of {peer} has jumped {by} ahead of the log's time");
            let family = if subject.kind.id == BROKER.id { "queue" } else { "kv" };
            let advice = format!(
                "set that clock; if it is right, run `aether {family} confirm-time` on {peer}"
            );
            concern(ConcernKind::TimeJump, Some(node), summary, advice)
        }
        Concern::TimeAhead(by) => {
            let summary = format!("the log's time is {} ahead of the clocks", HumanDuration(*by));
            concern(ConcernKind::BlockTime, None, summary, reset_time(subject))
        }
        Concern::Cut(one, other) => {
            let pair = format!("{} and {}", peer_id(one), peer_id(other));
            let advice = format!("check the network between {pair}, in both directions");
            concern(ConcernKind::Cut, Some(one), format!("{pair} can't reach each other"), advice)
        }
        _ => return None,
    })
}

fn reset_time(subject: Subject<'_>) -> String {
    if subject.kind.id == BROKER.id {
        return "check the clocks; if they are right, leases, delays and schedules go on, but tasks \
                for a fixed date run early: give them a delay instead, or move to a new broker"
            .to_owned();
    }
    format!(
        "check the clocks; if they are right, request ids use up quota until that time: wait, or \
         stop the writers and run {} and {}",
        subject.command("backup", "FILE"),
        subject.command("restore", "FILE --replace"),
    )
}
