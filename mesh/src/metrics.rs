//! Metrics: one registry for both Aether's and libp2p's metrics, in the OpenMetrics text format.
//!
//! Names have the form `aether_mesh_<what>_<unit>`, in base units. Peers, keys and topics are never
//! used as labels.

use std::{
    any::{Any, TypeId},
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::AtomicU64},
};

use libp2p::metrics::Metrics as Libp2pMetrics;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeLabelSet, text::encode},
    metrics::{MetricType, counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::{Registry, Unit},
};
use tokio::sync::mpsc;

use crate::common::proto::budget::Fault;

/// The node's metrics registry. Programs can register their own metrics in it too.
#[derive(Clone, Debug)]
pub struct MetricsRegistry {
    registry: Arc<Mutex<Registry>>,
    families: Arc<Mutex<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>>>,
}

impl MetricsRegistry {
    pub(crate) fn new(registry: Registry) -> Self {
        Self { registry: Arc::new(Mutex::new(registry)), families: Arc::default() }
    }

    /// Locks the registry, to register more metrics.
    pub fn lock(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns metrics that several components share, such as a family with one label value per
    /// component. They are registered only on first use, since names must be unique.
    pub fn shared<T: Any + Send + Sync>(
        &self,
        register: impl FnOnce(&mut Registry) -> T,
    ) -> Arc<T> {
        let mut families = self.families.lock().unwrap_or_else(PoisonError::into_inner);
        let made = || -> Arc<dyn Any + Send + Sync> { Arc::new(register(&mut self.lock())) };
        let shared = Arc::clone(families.entry(TypeId::of::<T>()).or_insert_with(made));
        shared.downcast().expect("the entry is keyed by its type id")
    }

    /// Encodes all metrics in the OpenMetrics text format.
    pub fn encode(&self) -> String {
        let mut text = String::new();
        encode(&mut text, &self.lock()).expect("writing to memory does not fail");
        text
    }
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct Reason {
    pub(crate) reason: &'static str,
}

/// The drivers' metrics.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    pub(crate) sealed: Counter,
    pub(crate) published: Counter,
    pub(crate) delivered_messages: Counter,
    pub(crate) delivered_envelopes: Counter,
    pub(crate) repaired: Counter,
    pub(crate) served: Counter,
    pub(crate) missed: Counter,
    pub(crate) unread: Counter,
    pub(crate) bans: Counter,
    pub(crate) slow_peers: Counter,
    pub(crate) cut: Counter,
    pub(crate) refused: Family<Reason, Counter>,
    pub(crate) faults: Family<Reason, Counter>,
    pub(crate) over_budget: Family<Reason, Counter>,
    pub(crate) dropped: Family<Reason, Counter>,
    pub(crate) members: Gauge,
    pub(crate) peers: Gauge,
    pub(crate) doubt: Gauge,
    pub(crate) inbox_bytes: Gauge,
    pub(crate) outbox_bytes: Gauge,
    pub(crate) verify_seconds: Histogram,
}

pub(crate) const REFUSED: [&str; 5] = ["duplicate", "stale", "forged", "malformed", "newer"];
pub(crate) const DROPPED: [&str; 8] = [
    "access_queue",
    "blobs_queue",
    "gossip_queue",
    "link_queue",
    "command_queue",
    "roster_queue",
    "services_queue",
    "stream_queue",
];
const VERIFY_BUCKETS: [f64; 9] = [1e-5, 2e-5, 5e-5, 1e-4, 2e-4, 5e-4, 1e-3, 1e-2, 0.1];

impl Metrics {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let mut new = Registrar(registry.sub_registry_with_prefix("aether_mesh"));
        let metrics = Self {
            sealed: new.counter(
                "envelopes_sealed",
                "Envelopes (signed batches of messages) published by this node",
            ),
            published: new.counter("messages_published", "Messages published by this node"),
            delivered_messages: new
                .counter("messages_delivered", "Messages delivered to subscribers"),
            delivered_envelopes: new
                .counter("envelopes_delivered", "Envelopes delivered to subscribers"),
            repaired: new
                .counter("envelopes_repaired", "Envelopes that gossip missed and repair recovered"),
            served: new.counter("envelopes_served", "Envelopes resent to neighbours on request"),
            missed: new.counter("messages_missed", "Messages lost because repair failed"),
            unread: new
                .counter("messages_unread", "Messages dropped because a subscriber was slow"),
            bans: new.counter("bans", "Peers banned for misbehaving"),
            slow_peers: new.counter("slow_peers", "Reports of peers that gossip too slowly"),
            cut: new
                .counter("peers_cut", "Peers disconnected because they lost access to the mesh"),
            refused: new.family(
                "envelopes_refused",
                "Envelopes not delivered, by reason",
                &REFUSED,
            ),
            faults: new.family(
                "faults",
                "Protocol violations by peers, by kind",
                &Fault::ALL.map(Fault::name),
            ),
            over_budget: new.family(
                "over_budget",
                "Messages and streams refused because a peer sent too many",
                &["gossip", "link", "streams"],
            ),
            dropped: new.family("dropped", "Events dropped because a queue was full", &DROPPED),
            members: new.gauge("members", "Known members, excluding this node"),
            peers: new.gauge("peers", "Peers connected"),
            doubt: new.gauge("self_doubt", "Local health score, from 0 (healthy) to 8 (starved)"),
            inbox_bytes: new.bytes("inbox", "Size of buffered and cached envelopes"),
            outbox_bytes: new.bytes("outbox", "Size of messages waiting to be published"),
            verify_seconds: new.seconds("verify", "Time to verify one envelope", VERIFY_BUCKETS),
        };
        new.build_info();
        metrics
    }

    pub(crate) fn record_drop(&self, reason: &'static str) {
        self.dropped.get_or_create(&Reason { reason }).inc();
    }

    pub(crate) fn fault(&self, fault: Fault) {
        self.faults.get_or_create(&Reason { reason: fault.name() }).inc();
    }
}

/// A helper that creates and registers metrics.
pub(crate) struct Registrar<'a>(pub(crate) &'a mut Registry);

impl Registrar<'_> {
    pub(crate) fn counter(&mut self, name: &str, help: &str) -> Counter {
        let counter = Counter::default();
        self.0.register(name, help, counter.clone());
        counter
    }

    pub(crate) fn family(
        &mut self,
        name: &str,
        help: &str,
        reasons: &[&'static str],
    ) -> Family<Reason, Counter> {
        let family = Family::<Reason, Counter>::default();
        for reason in reasons {
            // Create each counter at 0, so that rate queries have data before the first increment.
            let _ = family.get_or_create(&Reason { reason });
        }
        self.0.register(name, help, family.clone());
        family
    }

    pub(crate) fn gauge(&mut self, name: &str, help: &str) -> Gauge {
        let gauge = Gauge::default();
        self.0.register(name, help, gauge.clone());
        gauge
    }

    pub(crate) fn bytes(&mut self, name: &str, help: &str) -> Gauge {
        let gauge = Gauge::default();
        self.0.register_with_unit(name, help, Unit::Bytes, gauge.clone());
        gauge
    }

    pub(crate) fn seconds(&mut self, name: &str, help: &str, buckets: [f64; 9]) -> Histogram {
        let histogram = Histogram::new(buckets);
        self.0.register_with_unit(name, help, Unit::Seconds, histogram.clone());
        histogram
    }

    fn build_info(&mut self) {
        let build = Family::<Build, Gauge<i64, std::sync::atomic::AtomicI64>>::default();
        build.get_or_create(&Build { version: env!("CARGO_PKG_VERSION") }).set(1);
        self.0.register("build_info", "The release", build);
    }
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Build {
    version: &'static str,
}

/// The drivers' queues, whose depth is read at each scrape.
#[derive(Debug, Default)]
pub(crate) struct Queues(Vec<(&'static str, Box<dyn Queue>)>);

trait Queue: fmt::Debug + Send + Sync {
    /// Returns the depth and the capacity, unless the queue has closed.
    fn read(&self) -> Option<[usize; 2]>;
}

/// The sender is weak, because a driver ends when its queue closes.
impl<T: Send> Queue for mpsc::WeakSender<T> {
    fn read(&self) -> Option<[usize; 2]> {
        let sender = self.upgrade()?;
        Some([sender.max_capacity() - sender.capacity(), sender.max_capacity()])
    }
}

impl Queues {
    pub(crate) fn with(
        mut self,
        name: &'static str,
        sender: &mpsc::Sender<impl Send + 'static>,
    ) -> Self {
        self.0.push((name, Box::new(sender.downgrade())));
        self
    }
}

impl Collector for Queues {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let families = [
            ("aether_mesh_queue_depth", "Items that wait in one of the node's internal queues"),
            ("aether_mesh_queue_capacity", "Items that an internal queue can hold"),
        ];
        for (index, (name, help)) in families.into_iter().enumerate() {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (name, queue) in &self.0 {
                let Some(numbers) = queue.read() else { continue };
                let value = i64::try_from(numbers[index]).unwrap_or(i64::MAX);
                family.encode_family(&[("queue", *name)])?.encode_gauge(&value)?;
            }
        }
        Ok(())
    }
}

/// Raises a counter to a total that is counted elsewhere.
pub(crate) fn raise(counter: &Counter<u64, AtomicU64>, total: u64) {
    counter.inc_by(total.saturating_sub(counter.get()));
}

pub(crate) fn libp2p(registry: &mut Registry) -> Libp2pMetrics {
    Libp2pMetrics::new(registry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_shows_its_depth_and_can_still_close() {
        let (sender, receiver) = mpsc::channel(8);
        let mut registry = Registry::default();
        registry.register_collector(Box::new(Queues::default().with("test", &sender)));
        let metrics = MetricsRegistry::new(registry);
        (0..3).for_each(|item| sender.try_send(item).unwrap());
        let text = metrics.encode();
        assert!(text.contains("aether_mesh_queue_depth{queue=\"test\"} 3\n"), "{text}");
        assert!(text.contains("aether_mesh_queue_capacity{queue=\"test\"} 8\n"), "{text}");
        drop(sender);
        assert!(receiver.is_closed() && !metrics.encode().contains("test"));
    }
}
