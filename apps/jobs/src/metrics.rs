//! The `aether_jobs_*` metrics.

use std::sync::Arc;

use aether_mesh::Node;
use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};

use crate::status::JobState;

#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) coordinated: Gauge,
    pub(crate) busy_slots: Gauge,
    ended: Family<[(&'static str, String); 1], Counter>,
    pub(crate) attempts: Family<[(&'static str, &'static str); 2], Counter>,
}

impl Metrics {
    pub(crate) fn of(node: &Node) -> Arc<Self> {
        node.metrics().shared(|registry| {
            let metrics = Self::default();
            let registry = registry.sub_registry_with_prefix("aether_jobs");
            let Self { coordinated, busy_slots, ended, attempts } = &metrics;
            registry.register(
                "coordinated",
                "Jobs that this node coordinates",
                coordinated.clone(),
            );
            registry.register("busy_slots", "Tasks that are computing here", busy_slots.clone());
            registry.register("ended", "Jobs that this node has ended, by state", ended.clone());
            registry.register("attempts", "Attempts here, by phase and outcome", attempts.clone());
            metrics
        })
    }

    pub(crate) fn count_end(&self, state: JobState) {
        self.ended.get_or_create(&[("state", state.to_string())]).inc();
    }
}

/// Counts one in a gauge, until it is dropped.
pub(crate) struct Counted(Gauge);

impl Counted {
    pub(crate) fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.dec();
    }
}
