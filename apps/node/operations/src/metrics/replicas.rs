//! Readings of everything replicated, as this node sees it. None of them asks another node.

use std::{collections::BTreeMap, time::Duration};

use aether_consensus::raft::known_concerns;
use aether_crdt::Space;
use aether_mesh::Node;
use aether_node_api::replication::{
    ConcernKind, ReplicaConcern, ReplicaCondition, ReplicationState,
    kind::{Cluster, Membership},
};
use aether_node_chains::groups::GroupsFeature;
use aether_node_frame::{
    feature::{Feature as _, Features},
    replication::{Replicated, Subject},
};
use aether_node_spaces::spaces::{SpacesFeature, standing::warnings};
use aether_node_stores::{kv::KvFeature, queues::QueuesFeature, raft::concerns};
use futures::future::join_all;
use tokio::time::timeout;

use super::{readings::Readings, text};

/// The time that a space or a group has to answer. One that is stuck mustn't hide the others.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The most spaces that have series of their own.
const MAX_SPACES: usize = 256;

/// The digits of an id that label a space, and those by which the library labels a group.
const SPACE_DIGITS: usize = 16;
const GROUP_DIGITS: usize = 32;

const STATES: [ReplicationState; 5] = [
    ReplicationState::Healthy,
    ReplicationState::Degraded,
    ReplicationState::Unavailable,
    ReplicationState::Joining,
    ReplicationState::Stopped,
];

const CONCERNS: [ConcernKind; 14] = [
    ConcernKind::Halted,
    ConcernKind::Differs,
    ConcernKind::Behind,
    ConcernKind::NotVoting,
    ConcernKind::Clock,
    ConcernKind::Rules,
    ConcernKind::FailingLeader,
    ConcernKind::Equivocated,
    ConcernKind::DuplicateKey,
    ConcernKind::TimeJump,
    ConcernKind::BlockTime,
    ConcernKind::Recovered,
    ConcernKind::Cut,
    ConcernKind::LastCopy,
];

/// Reads the open spaces, and returns whether all of them answered.
pub(super) async fn spaces(features: &Features, readings: &mut Readings) -> bool {
    let Some(feature) = features.get::<SpacesFeature>() else { return true };
    let Ok(Ok(mut all)) = timeout(TIMEOUT, feature.spaces.list()).await else { return false };
    readings.set("aether_spaces", all.len());
    all.truncate(MAX_SPACES);
    // An async closure here crashes the incremental builds of Rust 1.95.
    let ask = |space: Space| async move {
        let answers = timeout(TIMEOUT, async { tokio::join!(space.status(), warnings(&space)) });
        let answers = answers.await;
        (space, answers)
    };
    let mut is_complete = true;
    for (space, answers) in join_all(all.into_iter().map(ask)).await {
        is_complete &= answers.is_ok();
        // The space may have been closed meanwhile.
        let Ok((Ok(status), Ok(warnings))) = answers else { continue };
        let id = space.id().to_string();
        let labels = [("space", space.name()), ("id", &id[..SPACE_DIGITS])];
        readings.add("aether_space_entries_total", &labels, status.entries);
        readings.add("aether_space_feeds", &labels, status.feeds);
        readings.add("aether_space_forked_feeds", &labels, status.forked);
        readings.add("aether_space_peers", &labels, status.peers);
        readings.add("aether_space_warnings", &labels, warnings.len());
        readings.add("aether_space_failed", &labels, status.has_failed);
    }
    is_complete
}

/// Reads the groups, ledgers and chains, and returns whether all of them answered.
pub(super) async fn groups(node: &Node, features: &Features, readings: &mut Readings) -> bool {
    let Some(feature) = features.get::<GroupsFeature>() else { return true };
    let Ok(all) = timeout(TIMEOUT, feature.groups.list()).await else { return false };
    // Unlike that of a Raft group, this report is made from local state.
    let reports = all
        .iter()
        .map(|group| timeout(TIMEOUT, group.describe(Subject::new(group.cluster(), node))));
    let reports = join_all(reports).await;
    for (group, report) in all.iter().zip(&reports) {
        let id = group.id().to_string();
        let id = &id[..GROUP_DIGITS];
        readings.add("aether_group_info", &labels(group.cluster(), id), true);
        if let Ok(report) = report {
            add_state(readings, group.cluster(), id, report.state, report.condition);
            add_concerns(readings, group.cluster(), id, &report.concerns);
        }
    }
    reports.iter().all(Result::is_ok)
}

/// Reads the stores' sizes. Blocks, since they may have to be read from disk.
pub(super) fn stores(features: &Features, readings: &mut Readings) {
    let Some(feature) = features.get::<KvFeature>() else { return };
    for (name, entry) in feature.stores.all() {
        let Some(status) = entry.ok().and_then(|store| store.status().ok()) else { continue };
        let labels = [("store", name.as_str())];
        readings.add("aether_store_bytes", &labels, status.size);
        readings.add("aether_store_in_use_bytes", &labels, status.size_in_use);
        readings.add("aether_store_quota_bytes", &labels, status.quota);
        readings.add("aether_store_revision", &labels, status.revision as f64);
    }
}

/// Reads the health of stores, sharded maps and the broker. Their own reports ask all members, so
/// this one is derived from the metrics of their Raft groups, which are part of `registry`.
pub(super) async fn raft(
    node: &Node,
    features: &Features,
    registry: &str,
    readings: &mut Readings,
) {
    let is_disk_full = node.store().check_room(1).is_err();
    let kv = features.get::<KvFeature>().map(KvFeature::report);
    let queues = features.get::<QueuesFeature>().map(QueuesFeature::report);
    let reports = join_all(kv.into_iter().chain(queues)).await;
    let views = RaftView::of_all(registry);
    for replica in reports.into_iter().flat_map(|report| report.replicas) {
        let halt = replica.halt().await;
        let cluster = replica.cluster();
        let group = cluster.kind.namespace.and_then(|own| own.group(cluster.name).ok());
        let Some(group) = group else { continue };
        // A map's table takes more voters than the map needs nodes.
        let is_one_group = matches!(cluster.kind.membership, Membership::Voters);
        let lacks_voters = replica.raft_status().filter(|_| is_one_group).is_some_and(|status| {
            status.membership.voters.len() < usize::from(status.membership.target)
        });
        let condition = match halt.or_else(|| views.get(group.as_str()).map(RaftView::condition)) {
            Some(ReplicaCondition::Working) if lacks_voters || is_disk_full => {
                ReplicaCondition::ShortOfMembers
            }
            condition => condition.unwrap_or(ReplicaCondition::Joining),
        };
        add_state(readings, cluster, &group, condition.state(), condition);
        if let Ok(Ok(known)) = timeout(TIMEOUT, known_concerns(node, &group)).await {
            let concerns = concerns::explain(Subject::new(cluster, node), known.iter());
            add_concerns(readings, cluster, &group, &concerns);
        }
    }
}

fn labels<'a>(cluster: Cluster<'a>, group: &'a str) -> Vec<(&'static str, &'a str)> {
    vec![("kind", cluster.kind.id.as_str()), ("name", cluster.name), ("group", group)]
}

fn add_state(
    readings: &mut Readings,
    cluster: Cluster<'_>,
    group: &str,
    now: ReplicationState,
    condition: ReplicaCondition,
) {
    for state in STATES {
        let name = state.to_string();
        let labels = [labels(cluster, group), vec![("state", &name)]].concat();
        readings.add("aether_replica_state", &labels, state == now);
    }
    let name = condition.to_string();
    let labels = [labels(cluster, group), vec![("condition", &name)]].concat();
    readings.add("aether_replica_condition", &labels, true);
}

fn add_concerns(
    readings: &mut Readings,
    cluster: Cluster<'_>,
    group: &str,
    now: &[ReplicaConcern],
) {
    for kind in CONCERNS {
        let name = kind.to_string();
        let labels = [labels(cluster, group), vec![("concern", &name)]].concat();
        let count = now.iter().filter(|concern| concern.kind == kind).count();
        readings.add("aether_group_concerns", &labels, count);
    }
}

/// What this node's members of one application's Raft groups see.
#[derive(Debug, Default)]
struct RaftView {
    has_members: bool,
    lacks_leader: bool,
    misses_member: bool,
}

impl RaftView {
    /// Returns the views by the application's main group. That of `map/NAME` includes the shards,
    /// whose groups are named below it.
    fn of_all(registry: &str) -> BTreeMap<&str, Self> {
        let mut views = BTreeMap::<_, Self>::new();
        for sample in text::samples(registry, |name| name.starts_with("aether_raft_")) {
            let Some(group) = sample.label("group") else { continue };
            let end = group.match_indices('/').nth(1).map_or(group.len(), |(at, _)| at);
            let view = views.entry(&group[..end]).or_default();
            let is_set = sample.value > 0.0;
            match sample.name {
                "aether_raft_voters" => view.has_members |= is_set,
                "aether_raft_has_leader" => view.lacks_leader |= !is_set,
                "aether_raft_unreachable_members" => view.misses_member |= is_set,
                _ => {}
            }
        }
        views
    }

    const fn condition(&self) -> ReplicaCondition {
        match self {
            Self { has_members: false, .. } => ReplicaCondition::Joining,
            Self { lacks_leader: true, .. } => ReplicaCondition::NoQuorum,
            Self { misses_member: true, .. } => ReplicaCondition::ShortOfMembers,
            _ => ReplicaCondition::Working,
        }
    }
}

#[cfg(test)]
mod tests {
    use aether_core::PublicKey;
    use aether_node_frame::replication::{Verdict, concern};
    use serde::de::DeserializeOwned;
    use serde_json::json;
    use utoipa::PartialSchema;

    use super::*;

    fn variants<T: PartialSchema + DeserializeOwned>() -> Vec<T> {
        serde_json::from_value(json!(T::schema())["enum"].take()).unwrap()
    }

    #[test]
    fn every_condition_and_concern_has_a_series() {
        let cluster = Cluster::BROKER;
        let me = PublicKey::from_bytes([1; 32]);
        let subject = Subject { kind: cluster.kind, name: cluster.name, me };
        let mut kinds = variants::<ConcernKind>();
        kinds.retain(|kind| *kind != ConcernKind::Unknown);
        for condition in variants::<ReplicaCondition>() {
            for kind in &kinds {
                let concerns = vec![concern(*kind, None, String::new(), String::new())];
                let health = subject.report(Verdict { concerns, ..Verdict::new(condition, "") });
                let mut readings = Readings::default();
                add_state(&mut readings, cluster, "g", health.state, condition);
                add_concerns(&mut readings, cluster, "g", &health.concerns);
                let text = readings.into_text();
                for label in [
                    format!("condition=\"{condition}\""),
                    format!("concern=\"{kind}\""),
                    format!("state=\"{}\"", health.state),
                ] {
                    assert!(text.contains(&format!("{label}}} 1")), "{label}: {text}");
                }
            }
        }
    }

    #[test]
    fn a_map_is_as_healthy_as_its_worst_shard() {
        let groups = [
            ("kv/new", [0, 0, 0]),
            ("kv/short", [3, 1, 1]),
            ("map/a", [3, 1, 0]),
            ("map/a/1", [3, 0, 0]),
            ("map/ab", [3, 1, 0]),
        ];
        let mut registry = String::new();
        for (group, values) in groups {
            for (name, value) in ["voters", "has_leader", "unreachable_members"].iter().zip(values)
            {
                registry += &format!("aether_raft_{name}{{group=\"{group}\"}} {value}\n");
            }
        }
        let views = RaftView::of_all(&registry);
        let states: Vec<_> = views
            .iter()
            .map(|(group, view)| format!("{group} {}", view.condition().state()))
            .collect();
        let expected =
            ["kv/new joining", "kv/short degraded", "map/a unavailable", "map/ab healthy"];
        assert_eq!(states, expected);
    }
}
