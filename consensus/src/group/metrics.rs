//! Group metrics, registered alongside the node's own.
//!
//! Names are `aether_group_<what>_<unit>`, in base units. The `group` label is the first half of
//! the group id. A group's metrics are removed when the node leaves it.

use std::sync::Arc;

use aether_light::GroupId;
use aether_mesh::Node;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::{Family, MetricConstructor},
        gauge::Gauge,
        histogram::Histogram,
    },
    registry::{Registry, Unit},
};

use super::status::Status;
use crate::storage::short_id;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Label {
    group: String,
}

/// The metrics of all groups of a node.
#[derive(Debug)]
struct Families {
    height: Family<Label, Gauge>,
    checkpoint: Family<Label, Gauge>,
    view: Family<Label, Gauge>,
    votes: Family<Label, Gauge>,
    linked: Family<Label, Gauge>,
    waiting: Family<Label, Gauge>,
    commands: Family<Label, Counter>,
    equivocations: Family<Label, Counter>,
    faults: Family<Label, Counter>,
    finality: Family<Label, Histogram, Finality>,
}

#[derive(Clone, Debug)]
struct Finality;

impl MetricConstructor<Histogram> for Finality {
    fn new_metric(&self) -> Histogram {
        finality()
    }
}

/// Creates the histogram of command latency, in seconds.
pub(crate) fn finality() -> Histogram {
    Histogram::new([0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 5.0, 20.0])
}

impl Families {
    fn new(registry: &mut Registry) -> Self {
        let new = Self {
            height: Family::default(),
            checkpoint: Family::default(),
            view: Family::default(),
            votes: Family::default(),
            linked: Family::default(),
            waiting: Family::default(),
            commands: Family::default(),
            equivocations: Family::default(),
            faults: Family::default(),
            finality: Family::new_with_constructor(Finality),
        };
        let own = registry.sub_registry_with_prefix("aether_group");
        own.register("height", "Height of the latest finalized block", new.height.clone());
        let help = "Height of the latest snapshot confirmed by a quorum";
        own.register("checkpoint_height", help, new.checkpoint.clone());
        own.register("view", "Current consensus view (round) number", new.view.clone());
        own.register("votes", "1 if this node is a validator, else 0", new.votes.clone());
        let help = "Validators connected to this node";
        own.register("linked_validators", help, new.linked.clone());
        let help = "Commands waiting for consensus";
        own.register("waiting_commands", help, new.waiting.clone());
        own.register("commands", "Commands and read barriers applied", new.commands.clone());
        own.register(
            "lies",
            "Validators caught signing conflicting votes",
            new.equivocations.clone(),
        );
        let help = "Invalid messages that caused a disconnect";
        own.register("faults", help, new.faults.clone());
        let help =
            "Time from submitting a command on this node until it is finalized and applied here";
        own.register_with_unit("finality", help, Unit::Seconds, new.finality.clone());
        new
    }
}

/// The metrics of one group.
#[derive(Debug)]
pub(super) struct Metrics {
    all: Arc<Families>,
    label: Label,
    pub(super) commands: Counter,
    pub(super) equivocations: Counter,
    pub(super) faults: Counter,
    pub(super) finality: Histogram,
}

impl Metrics {
    pub(super) fn new(node: &Node, group: &GroupId) -> Self {
        let all = node.metrics().shared(Families::new);
        let label = Label { group: short_id(group) };
        Self {
            commands: all.commands.get_or_create_owned(&label),
            equivocations: all.equivocations.get_or_create_owned(&label),
            faults: all.faults.get_or_create_owned(&label),
            finality: all.finality.get_or_create_owned(&label),
            all,
            label,
        }
    }

    /// Updates the gauges from the group's status.
    pub(super) fn update(&self, status: &Status) {
        let set = |family: &Family<Label, Gauge>, value: u64| {
            family.get_or_create(&self.label).set(i64::try_from(value).unwrap_or(i64::MAX));
        };
        let count = |len: usize| u64::try_from(len).unwrap_or(u64::MAX);
        set(&self.all.height, status.height);
        set(&self.all.checkpoint, status.checkpoint);
        set(&self.all.view, status.view);
        set(&self.all.votes, status.is_voting.into());
        set(&self.all.linked, count(status.linked.len()));
        set(&self.all.waiting, count(status.waiting));
    }
}

impl Drop for Metrics {
    fn drop(&mut self) {
        let Families { height, checkpoint, view, votes, linked, waiting, .. } = &*self.all;
        for gauge in [height, checkpoint, view, votes, linked, waiting] {
            gauge.remove(&self.label);
        }
        for counter in [&self.all.commands, &self.all.equivocations, &self.all.faults] {
            counter.remove(&self.label);
        }
        self.all.finality.remove(&self.label);
    }
}
