//! What a health report means to the readiness probe, `aether doctor` and `aether drain`.
//!
//! They decide by the report's types alone, and only pass its words on.

use aether_node_api::{
    diagnosis::Finding,
    replication::{ReplicaCondition, ReplicaHealth, ReplicationKind},
};

use crate::findings::{limited, problem};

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
    [vec![own], limited(concerns.collect(), "aether status")].concat()
}

/// Returns why this node must keep running for now, if it must.
pub fn need(health: &ReplicaHealth) -> Option<String> {
    let why = match health.kind.waits_for_founders() {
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
