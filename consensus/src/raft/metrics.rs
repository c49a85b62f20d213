//! The metrics of Raft groups, registered alongside the node's own.
//!
//! Names are `aether_raft_<what>`. The `group` label is the group's name, and its series are
//! removed when the member stops.

use std::sync::Arc;

use aether_mesh::Node;
use prometheus_client::{
    metrics::{
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::{Registry, Unit},
};

use super::{proto::Replication, published::Status};

/// The state of a member that the gauges are read from.
pub(super) struct State<'a> {
    pub(super) status: &'a Status,
    pub(super) commit: u64,
    /// The other members, if this one leads.
    pub(super) followers: &'a [Replication],
    /// The bytes of commands that have not been proposed yet.
    pub(super) waiting: usize,
    pub(super) max_waiting: usize,
}

impl State<'_> {
    /// Only the leader knows this: it tells a follower of no commit beyond that follower's log.
    fn follower_lag(&self) -> u64 {
        let active = self.followers.iter().filter(|follower| follower.is_active);
        active.map(|follower| self.commit.saturating_sub(follower.matched)).max().unwrap_or(0)
    }

    fn unreachable(&self) -> u64 {
        self.followers.iter().filter(|follower| !follower.is_active).count() as u64
    }
}

type Label = [(&'static str, String); 1];
/// A gauge's name, its help text, and a function that reads its value.
type Reading = (&'static str, &'static str, fn(&State<'_>) -> u64);

const GAUGES: [Reading; 10] = [
    ("term", "The current term, which grows with each election", |state| state.status.term),
    ("applied", "The index of the last entry applied here", |state| state.status.applied),
    ("committed", "The index of the last entry known to be committed", |state| state.commit),
    ("has_leader", "1 if this member knows a leader, else 0", |state| {
        state.status.leader.is_some().into()
    }),
    ("is_leader", "1 if this member leads, else 0", |state| state.status.is_leader().into()),
    ("voters", "Number of voting members", |state| state.status.membership.voters.len() as u64),
    (
        "follower_lag_entries",
        "On the leader, committed entries that its slowest reachable follower lacks",
        |state| state.follower_lag(),
    ),
    ("unreachable_members", "On the leader, members that don't answer it", |state| {
        state.unreachable()
    }),
    ("waiting_bytes", "Size of commands waiting to be proposed", |state| state.waiting as u64),
    ("max_waiting_bytes", "Size of waiting commands at which more are rejected", |state| {
        state.max_waiting as u64
    }),
];

/// The metrics of all groups of a node.
#[derive(Debug)]
pub(super) struct Families {
    gauges: [Family<Label, Gauge>; GAUGES.len()],
    /// The seconds that each synced commit took.
    pub(super) syncs: Histogram,
}

impl Families {
    pub(super) fn of(node: &Node) -> Arc<Self> {
        node.metrics().shared(Self::register)
    }

    fn register(registry: &mut Registry) -> Self {
        let own = registry.sub_registry_with_prefix("aether_raft");
        let gauges = GAUGES.map(|(name, help, _)| {
            let family = Family::default();
            own.register(name, help, family.clone());
            family
        });
        let syncs = Histogram::new(exponential_buckets(0.000_5, 2.0, 14));
        let help = "Time to write and sync the Raft log to disk";
        own.register_with_unit("sync", help, Unit::Seconds, syncs.clone());
        Self { gauges, syncs }
    }
}

/// The metrics of one group.
#[derive(Debug)]
pub(super) struct Metrics {
    all: Arc<Families>,
    label: Label,
    gauges: [Gauge; GAUGES.len()],
}

impl Metrics {
    pub(super) fn new(all: Arc<Families>, name: &str) -> Self {
        // Sanitize the name: it may come from a ticket, and the metrics encoder doesn't escape
        // labels.
        let label = [("group", name.replace(['"', '\\', '\n'], "_"))];
        let gauges = all.gauges.each_ref().map(|family| family.get_or_create_owned(&label));
        Self { all, label, gauges }
    }

    pub(super) fn update(&self, state: &State<'_>) {
        for (gauge, (.., read)) in self.gauges.iter().zip(GAUGES) {
            gauge.set(i64::try_from(read(state)).unwrap_or(i64::MAX));
        }
    }
}

impl Drop for Metrics {
    fn drop(&mut self) {
        self.all.gauges.iter().for_each(|family| _ = family.remove(&self.label));
    }
}

#[cfg(test)]
mod tests {
    use aether_core::PublicKey;

    use super::*;
    use crate::raft::proto::ReplicaId;

    #[test]
    fn lag_is_that_of_the_slowest_reachable_follower() {
        let me = ReplicaId { node: PublicKey::from_bytes([1; 32]), incarnation: 1 };
        let status =
            Status { me, term: 1, leader: Some(me), applied: 100, membership: Arc::default() };
        let followers = [(100, true), (70, true), (5, false)]
            .map(|(matched, is_active)| Replication { id: me, matched, is_active });
        let state = State {
            status: &status,
            commit: 100,
            followers: &followers,
            waiting: 0,
            max_waiting: 1,
        };
        assert_eq!((state.follower_lag(), state.unreachable()), (30, 1));
        let following = State { followers: &[], ..state };
        assert_eq!((following.follower_lag(), following.unreachable()), (0, 0));
    }
}
