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

use super::published::Status;

type Label = [(&'static str, String); 1];
/// A gauge's name, its help text, and a function that reads its value from a `Status`.
type Reading = (&'static str, &'static str, fn(&Status) -> u64);

const GAUGES: [Reading; 5] = [
    ("term", "The current term, which grows with each election", |it| it.term),
    ("applied", "The index of the last entry applied here", |it| it.applied),
    ("has_leader", "1 if this member knows a leader, else 0", |it| it.leader.is_some().into()),
    ("is_leader", "1 if this member leads, else 0", |it| it.is_leader().into()),
    ("voters", "Number of voting members", |it| it.membership.voters.len() as u64),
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

    pub(super) fn update(&self, status: &Status) {
        for (gauge, (.., read)) in self.gauges.iter().zip(GAUGES) {
            gauge.set(i64::try_from(read(status)).unwrap_or(i64::MAX));
        }
    }
}

impl Drop for Metrics {
    fn drop(&mut self) {
        self.all.gauges.iter().for_each(|family| _ = family.remove(&self.label));
    }
}
