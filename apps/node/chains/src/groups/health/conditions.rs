//! The condition of this node's member in words, with the way back.

use aether_consensus::{Condition, Halt, Health};
use aether_mesh::identity::peer_id;
use aether_node_api::replication::ReplicaCondition;
use aether_node_frame::{
    replication::{RESTART, Subject, Verdict, spare_text},
    terminal::output,
};

/// The most absent validators that an advice names.
const MAX_NAMED: usize = 5;

pub(super) fn verdict(subject: Subject<'_>, health: &Health) -> Verdict {
    Verdict { advice: advice(subject, health), ..Verdict::new(condition(health), summary(health)) }
}

#[warn(clippy::wildcard_enum_match_arm, reason = "finds the conditions that the library gains")]
pub(super) fn condition(health: &Health) -> ReplicaCondition {
    match health.condition {
        Condition::Voting if health.is_degraded() => ReplicaCondition::ShortOfMembers,
        Condition::Voting | Condition::Following | Condition::FollowingFew => {
            ReplicaCondition::Working
        }
        Condition::NotVotingYet => ReplicaCondition::NotVotingYet,
        Condition::TooFewUp(_) | Condition::NoQuorum => ReplicaCondition::NoQuorum,
        Condition::LostVotes => ReplicaCondition::LostVotes,
        Condition::Stalled(_) => ReplicaCondition::Stalled,
        Condition::Behind(_) | Condition::CatchingUp(_) => ReplicaCondition::Behind,
        Condition::Unadmitted => ReplicaCondition::Unadmitted,
        Condition::Disputed => ReplicaCondition::Disputed,
        Condition::WaitingForDisk => ReplicaCondition::DiskFull,
        Condition::Halted(halt) => cause(halt).0,
        _ => ReplicaCondition::Unknown,
    }
}

/// Returns the condition of a member that has halted, and the cause in words.
#[warn(clippy::wildcard_enum_match_arm, reason = "finds the halts that the library gains")]
pub(super) const fn cause(halt: Halt) -> (ReplicaCondition, &'static str) {
    use ReplicaCondition::{Diverged, DuplicateKey, Failed, Forked, UnknownRules};
    match halt {
        Halt::Failure => (Failed, "failed to store or to apply a block"),
        Halt::Fork => (Forked, "other members have a different history"),
        Halt::Diverged => (Diverged, "its state differs from the one that a quorum has signed"),
        Halt::UnknownRules => (UnknownRules, "the next block needs rules that its release lacks"),
        Halt::DuplicateKey => (DuplicateKey, "another node runs with its key"),
        _ => (Failed, "see its log"),
    }
}

/// Returns the steps that end a halt of `node`, which is a peer id or "this node".
pub(super) fn way_back(subject: Subject<'_>, halt: Halt, node: &str) -> String {
    let resync = format!("{} on {node}", subject.command("resync", ""));
    match halt {
        Halt::Fork => format!(
            "compare the copies with {}; to take the others' history, run {resync}; if its own is \
             the right one, run {} on {node} instead; if all have halted, run that on the \
             copy to keep",
            subject.command("recover", "--dry-run"),
            subject.command("recover", "--force"),
        ),
        Halt::Diverged => format!(
            "restart {node} with the release that the others run, which executes the blocks \
             again; if it still differs, run {resync}"
        ),
        Halt::UnknownRules => upgrade(node),
        Halt::DuplicateKey => {
            format!("stop one of the two nodes that have the key of {node}, and restart the other")
        }
        _ => format!("on {node}, {RESTART}; if it halts again, run {resync}"),
    }
}

pub(super) fn upgrade(node: &str) -> String {
    format!("install a newer release on {node} (see `aether upgrade --help`), and restart it")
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
        Condition::NoQuorum if health.absent.is_empty() => {
            format!("no quorum has voted, though {links}")
        }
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
        Condition::CatchingUp(0) => "may be behind the others, and is asking them".to_owned(),
        Condition::CatchingUp(blocks) => format!("{blocks} blocks behind, and catching up"),
        Condition::Unadmitted => {
            format!(
                "this validator is new, lost its votes or runs on a copy of its data folder, and \
                 waits to be admitted: {links}"
            )
        }
        Condition::Disputed => "halted: no quorum of the validators shares its state".to_owned(),
        Condition::WaitingForDisk => "this node's disk is full, or doesn't answer".to_owned(),
        Condition::Halted(halt) => format!("halted: {}", cause(halt).1),
        other => format!("{other:?}, {links}"),
    }
}

fn advice(subject: Subject<'_>, health: &Health) -> Option<String> {
    let recover = subject.command("recover", "");
    let start = start_absent(health);
    Some(match health.condition {
        Condition::NotVotingYet | Condition::Following | Condition::FollowingFew => return None,
        Condition::Voting => return start,
        Condition::CatchingUp(_) => "wait, and use another member meanwhile".to_owned(),
        Condition::Behind(_) => format!(
            "it may be fetching a snapshot; if this lasts, start the members that have the \
             blocks, and compare the copies with {}; if none has them, restore a backup or run \
             {recover}",
            subject.command("recover", "--dry-run")
        ),
        Condition::WaitingForDisk => "free up disk space on this node, or check its disk".into(),
        Condition::Halted(halt) => way_back(subject, halt, "this node"),
        Condition::Disputed => format!(
            "restart all validators with one corrected release, which executes the blocks again; \
             if they still differ, run {} where the state is right",
            subject.command("recover", "--force")
        ),
        Condition::Unadmitted if health.validators == 1 => format!(
            "start the other members, which may have later blocks; if any may be lost, run \
             {recover}, so that new tickets reject their proofs; once this node has all, run {}",
            subject.command("admit", "")
        ),
        Condition::Unadmitted if start.is_none() => format!(
            "wait a moment, and start the followers too; if all validators were moved and a \
             follower is gone for good, run {}; if too few validators have kept their data, run \
             {recover}",
            subject.command("admit", "")
        ),
        Condition::Unadmitted | Condition::LostVotes => format!(
            "{}; if too few validators have kept their data, run {recover}",
            start.as_deref().unwrap_or("wait a moment, or put this node's latest data folder back")
        ),
        _ => format!(
            "{}; if they or their votes are lost for good, run {recover}",
            start.as_deref().unwrap_or("run `aether doctor` on the other validators")
        ),
    })
}

fn start_absent(health: &Health) -> Option<String> {
    let named = health.absent.iter().take(MAX_NAMED);
    let mut names: Vec<_> = named.map(|key| peer_id(key).to_string()).collect();
    if health.absent.len() > MAX_NAMED {
        names.push(format!("{} more", health.absent.len() - MAX_NAMED));
    }
    (!names.is_empty()).then(|| {
        format!("start these validators, or check the connection to them: {}", names.join(" and "))
    })
}
