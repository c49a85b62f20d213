//! What a health report means to the readiness probe, `aether doctor` and `aether drain`.
//!
//! They decide by the report's types alone, and only pass its words on.

use aether_node_api::{
    diagnosis::Finding,
    replication::{ConcernKind, ReplicaCondition, ReplicaHealth, ReplicationKind},
};

use crate::findings::{limited, problem};

const LAST_COPY: &str = "this node has old blocks that no linked member has";
const COPY_BLOCKS: &str =
    "keep its disk until another member with `groups.archive = true` has fetched them";
const FIND_BLOCKS: &str = "start or upgrade a member that has them, or restore its backup; two \
                           followers exchange no blocks, so elect one of them for a while";

/// Returns why a condition keeps the node from being ready, if it does. The reason has no names,
/// because the probe is unauthenticated.
pub fn unready(kind: ReplicationKind, condition: ReplicaCondition) -> Option<String> {
    condition.is_outage().then(|| match condition.is_halt() {
        true => format!("a {kind} has stopped on this node"),
        false => format!("a {kind} has no majority, or this node has not caught up with it"),
    })
}

/// Returns a finding on the condition, and one on each concern.
pub fn findings(health: &ReplicaHealth) -> Vec<Finding> {
    let ReplicaHealth { kind, name, condition, summary, advice, concerns, .. } = health;
    let about = kind.to_string();
    let own = Finding {
        hinders: !matches!(condition, ReplicaCondition::Working | ReplicaCondition::Founding),
        critical: condition.is_outage(),
        key: Some(format!("{name}: {condition}")),
        ..problem(&about, &format!("{name}: {summary}"), advice.as_deref())
    };
    let concerns = concerns.iter().map(|concern| {
        let member = concern.peer.map_or_else(|| "all".to_owned(), |peer| peer.to_string());
        Finding {
            key: Some(format!("{name}: {} of {member}", concern.kind)),
            ..problem(&about, &format!("{name}: {}", concern.summary), Some(&concern.advice))
        }
    });
    [vec![own], limited(concerns.collect(), "aether status"), of_history(health)].concat()
}

/// Returns the findings on a member's old blocks.
fn of_history(health: &ReplicaHealth) -> Vec<Finding> {
    let ReplicaHealth { kind, name, missing_blocks, lost_blocks, .. } = health;
    let finding = |key, says: &str, advice| Finding {
        key: Some(format!("{name}: {key}")),
        ..problem(&kind.to_string(), &format!("{name}: {says}"), advice)
    };
    let lacks = format!("this node lacks blocks 1 to {missing_blocks}");
    let missing = match health.is_fetching_blocks {
        true => finding("history", &format!("{lacks}, and is fetching them"), None),
        false => finding(
            "history",
            &format!("{lacks}, and reaches no member that has them"),
            Some(FIND_BLOCKS),
        ),
    };
    let missing = (*missing_blocks > 0).then_some(Finding { hinders: false, ..missing });
    let last = (health.has_last_copy && !is_awaited(health))
        .then(|| finding("last copy", LAST_COPY, Some(COPY_BLOCKS)));
    let lost = (*lost_blocks > 0).then(|| {
        let says = format!("this node has lost {lost_blocks} blocks, and asks the others for them");
        Finding { hinders: false, ..finding("lost blocks", &says, Some(FIND_BLOCKS)) }
    });
    missing.into_iter().chain(lost).chain(last).collect()
}

fn is_awaited(health: &ReplicaHealth) -> bool {
    health.concerns.iter().any(|concern| concern.kind == ConcernKind::LastCopy)
}

/// Returns why this node must keep its disk, if it has the last copy of old blocks.
pub fn last_copy(health: &ReplicaHealth) -> Option<String> {
    health.has_last_copy.then(|| format!("{LAST_COPY}: {COPY_BLOCKS}"))
}

/// Returns why this node must keep running for now, if it must.
pub fn need(health: &ReplicaHealth) -> Option<String> {
    let why = match health.kind.waits_for_founders() && !is_awaited(health) {
        true => "the other connected validators can't go on without this one",
        false => "it can't spare this node",
    };
    let mut details = vec![health.summary.as_str()];
    details.extend(health.concerns.iter().map(|concern| concern.summary.as_str()));
    details.extend(health.advice.as_deref());
    (!health.may_stop).then(|| format!("{why} ({})", details.join("; ")))
}

/// Returns the rows that a command's table has on health.
pub fn rows(health: &ReplicaHealth) -> Vec<(&'static str, &str)> {
    let mut rows = vec![("status", health.summary.as_str())];
    rows.extend(health.advice.as_deref().map(|advice| ("advice", advice)));
    for concern in &health.concerns {
        rows.extend([("concern", concern.summary.as_str()), ("advice", concern.advice.as_str())]);
    }
    rows
}
