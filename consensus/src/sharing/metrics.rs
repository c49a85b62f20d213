//! The metrics of mempools. The `group` label is that of the group's own metrics.

use std::{sync::Arc, time::Duration};

use aether_light::GroupId;
use aether_mesh::Node;
use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

use crate::storage::short_id;

/// What a mempool holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Census {
    /// The number of transactions that wait only for a block.
    pub ready: usize,
    /// The number of transactions behind a nonce gap.
    pub gapped: usize,
    /// The size of all transactions.
    pub bytes: usize,
    /// The age of the oldest ready transaction.
    pub oldest: Duration,
}

/// What a mempool has done with a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// It took one from a client.
    Accepted,
    /// It refused a client's.
    Refused,
    /// It dropped one that was replaced, had expired or had become invalid.
    Dropped,
}

const GAUGES: [(&str, &str); 5] = [
    ("ready_transactions", "Transactions that wait only for a block"),
    ("gapped_transactions", "Transactions that wait for an earlier nonce"),
    ("shared_transactions", "Waiting transactions that are stored and passed to other nodes"),
    ("size_bytes", "Size of the waiting transactions"),
    ("oldest_ready_seconds", "Age of the oldest transaction that waits only for a block"),
];
/// In the order of [`Event`].
const COUNTERS: [(&str, &str); 3] = [
    ("accepted", "Transactions taken from this node's clients"),
    ("refused", "Transactions of this node's clients that were not taken"),
    ("dropped", "Waiting transactions that were replaced, expired or became invalid"),
];

type Label = [(&'static str, String); 1];

#[derive(Debug)]
struct Families {
    gauges: [Family<Label, Gauge>; 5],
    counters: [Family<Label, Counter>; 3],
}

impl Families {
    fn new(registry: &mut Registry) -> Self {
        let new = Self { gauges: Default::default(), counters: Default::default() };
        let own = registry.sub_registry_with_prefix("aether_mempool");
        for ((name, help), family) in GAUGES.into_iter().zip(&new.gauges) {
            own.register(name, help, family.clone());
        }
        for ((name, help), family) in COUNTERS.into_iter().zip(&new.counters) {
            own.register(name, help, family.clone());
        }
        new
    }
}

/// The metrics of one mempool.
#[derive(Debug)]
pub(super) struct Metrics {
    all: Arc<Families>,
    label: Label,
}

impl Metrics {
    pub(super) fn new(node: &Node, group: &GroupId) -> Self {
        let all = node.metrics().shared(Families::new);
        let metrics = Self { all, label: [("group", short_id(group))] };
        metrics.report(&Census::default(), 0);
        for event in [Event::Accepted, Event::Refused, Event::Dropped] {
            metrics.count(event, 0);
        }
        metrics
    }

    pub(super) fn count(&self, event: Event, times: usize) {
        self.all.counters[event as usize].get_or_create(&self.label).inc_by(times as u64);
    }

    pub(super) fn report(&self, census: &Census, shared: usize) {
        let oldest = usize::try_from(census.oldest.as_secs()).unwrap_or(usize::MAX);
        let values = [census.ready, census.gapped, shared, census.bytes, oldest];
        for (family, value) in self.all.gauges.iter().zip(values) {
            family.get_or_create(&self.label).set(i64::try_from(value).unwrap_or(i64::MAX));
        }
    }
}

impl Drop for Metrics {
    fn drop(&mut self) {
        for family in &self.all.gauges {
            family.remove(&self.label);
        }
        for family in &self.all.counters {
            family.remove(&self.label);
        }
    }
}
