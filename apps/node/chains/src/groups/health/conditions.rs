//! The condition of this node's member in words, with the way back.

use aether_consensus::{Condition, Halt, Health};
use aether_mesh::identity::peer_id;
use aether_node_api::replication::ReplicaCondition;
use aether_node_frame::replication::{Subject, THIS_NODE, Verdict, advice, span, spare_text};

/// The most absent validators that an advice names.
const MAX_NAMED: usize = 5;

pub(super) fn verdict(subject: Subject<'_>, health: &Health) -> Verdict {
    let verdict = Verdict::new(condition(health), summary(health));
    let start = start_absent(subject, health);
    let start_or = |other| start.clone().unwrap_or_else(|| subject.advice(other));
    let steps = match health.condition {
        Condition::NotVotingYet | Condition::Following | Condition::FollowingFew => Vec::new(),
        Condition::Voting => Vec::from_iter(start),
        Condition::CatchingUp(_) => vec![subject.advice(advice::CATCHING_UP)],
        Condition::Behind(_) => vec![subject.advice(advice::NO_BLOCKS)],
        Condition::WaitingForDisk => vec![subject.advice(advice::DISK_FULL)],
        Condition::Halted(halt) => vec![way_back(subject, halt, THIS_NODE)],
        Condition::Disputed => vec![subject.advice(advice::DISPUTED)],
        Condition::Unadmitted if health.validators == 1 => {
            vec![subject.advice(advice::UNADMITTED_ALONE)]
        }
        Condition::Unadmitted => {
            vec![start_or(advice::UNADMITTED), subject.advice(advice::LOST_DATA)]
        }
        Condition::LostVotes => {
            vec![start_or(advice::LOST_VOTES), subject.advice(advice::LOST_DATA)]
        }
        _ => vec![start_or(advice::SILENT), subject.advice(advice::LOST_QUORUM)],
    };
    steps.into_iter().fold(verdict, Verdict::advise)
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
    let advice = |advice| subject.advice_on(advice, node);
    match halt {
        Halt::Fork => advice(advice::FORKED),
        Halt::Diverged => advice(advice::DIVERGED),
        Halt::UnknownRules => advice(advice::OLDER_RELEASE),
        Halt::DuplicateKey => advice(advice::DUPLICATE_KEY),
        _ => format!("{}; {}", advice(advice::FAILED), advice(advice::RESYNC)),
    }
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
            format!("no quorum has voted for {}, though {links}", span(waited))
        }
        Condition::Behind(waited) => {
            format!("behind the others, and has got no block for {}", span(waited))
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

fn start_absent(subject: Subject<'_>, health: &Health) -> Option<String> {
    let named = health.absent.iter().take(MAX_NAMED);
    let mut names: Vec<_> = named.map(|key| peer_id(key).to_string()).collect();
    if health.absent.len() > MAX_NAMED {
        names.push(format!("{} more", health.absent.len() - MAX_NAMED));
    }
    (!names.is_empty()).then(|| subject.advice_on(advice::ABSENT, names.join(" and ")))
}
