//! What a local diagnosis says about stores and sharded maps. A full one asks their members.

use std::collections::BTreeSet;

use aether_kv::{ShardedMap, Store, sharded::Table};
use aether_mesh::PeerId;

use crate::{
    feature::Finding,
    features::node::doctor::{is_local, replication_finding},
    raft::{
        RaftApp, Registry,
        health::{alive_nodes, describe_locally},
    },
    replication::{ReplicaState, ReplicationState, Subject, Verdict},
};

pub(super) async fn diagnose(
    stores: &Registry<Store>,
    maps: &Registry<ShardedMap>,
) -> Vec<Finding> {
    if !is_local() {
        return Vec::new();
    }
    let mut described = describe_locally(stores).await;
    let alive = alive_nodes(maps.node()).await;
    for (name, entry) in maps.all() {
        let subject = maps.subject(&name);
        let verdict = match entry.map(|map| (map.table(), RaftApp::stopped(&map))) {
            Err(why) => subject.stopped_verdict(&why, None),
            Ok((_, Some(stopped))) => subject.stopped_verdict(&stopped.why, stopped.successor),
            Ok((Ok(table), None)) if table.epoch > 0 => judge(subject, &table, &alive),
            Ok(_) => subject.unanswered(),
        };
        described.push(subject.report(verdict));
    }
    described.iter().map(replication_finding).collect()
}

/// Judges a map by which of its nodes are alive.
fn judge(subject: Subject<'_>, table: &Table, alive: &BTreeSet<PeerId>) -> Verdict {
    let has_majority = |nodes: &BTreeSet<PeerId>| {
        nodes.is_empty() || 2 * nodes.intersection(alive).count() > nodes.len()
    };
    let lost = table.shards.iter().filter(|shard| !has_majority(&shard.replicas)).count();
    if lost > 0 {
        let summary = format!("no majority for {lost} of {} shards", table.shards.len());
        return Verdict::new(ReplicationState::Unavailable, summary)
            .advise(subject.lost_majority());
    }
    let up = table.nodes.intersection(alive).count();
    let summary = format!("{up} of {} nodes up", table.nodes.len());
    match table.nodes.difference(alive).find(|node| !table.draining.contains(node)) {
        Some(down) => Verdict::new(ReplicationState::Degraded, summary)
            .advise(subject.remedy(*down, ReplicaState::Down)),
        None if table.nodes.len() < table.replicas.into() => {
            Verdict::new(ReplicationState::Degraded, format!("{summary}: add more nodes"))
                .advise(format!("run {} on more nodes", subject.command("join", "TICKET")))
        }
        None => Verdict::new(ReplicationState::Healthy, summary),
    }
}
