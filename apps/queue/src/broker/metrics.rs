//! The `aether_queue_*` metrics of a node's brokers. They are read from the local state on each
//! scrape.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use aether_mesh::Node;
use prometheus_client::{
    collector::Collector,
    encoding::DescriptorEncoder,
    metrics::MetricType::{self, Counter, Gauge},
};

use super::{Broker, Inner};
use crate::{
    machine::{queues::QueueRow, rows::Rows, streams::StreamRow},
    model::queue::QueueStatus,
    status::{ConsumerStatus, StreamStatus},
};

/// The maximum number of queues for which a broker exports metrics. The same limit applies to
/// streams and to consumers.
const MAX_SHOWN: usize = 1000;
const FAMILIES: [Family; 12] = [
    gauge("bytes", "Bytes of all messages and tasks"),
    gauge("quota_bytes", "Size at which new messages and tasks are rejected"),
    gauge("workers", "Workers seen within the last minute"),
    gauge("tasks", "Tasks in each state"),
    gauge("oldest_seconds", "Time the next task has been waiting for a worker"),
    counter("pushed", "Tasks that were pushed"),
    counter("completed", "Tasks that were completed"),
    counter("failed", "Attempts that failed or timed out"),
    gauge("stream_messages", "Messages in a stream"),
    gauge("consumer_pending", "Messages that a consumer has yet to deliver"),
    gauge("consumer_unacked", "Messages delivered but not yet acknowledged"),
    counter("consumer_dead", "Messages that have become dead letters"),
];

struct Family {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
}

const fn gauge(name: &'static str, help: &'static str) -> Family {
    Family { name, help, kind: Gauge }
}

const fn counter(name: &'static str, help: &'static str) -> Family {
    Family { name, help, kind: Counter }
}

type Labels = Vec<(&'static str, String)>;

#[derive(Clone, Debug, Default)]
struct Brokers(Arc<Mutex<Vec<Weak<Inner>>>>);

pub(super) fn register(node: &Node, broker: &Broker) {
    let all = node.metrics().shared(|registry| {
        let all = Brokers::default();
        registry.register_collector(Box::new(all.clone()));
        all
    });
    let mut all = all.0.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|inner| inner.strong_count() > 0);
    all.push(Arc::downgrade(&broker.0));
}

fn sample(broker: &str, rows: &dyn Rows, samples: &mut Vec<(&'static str, Labels, u64)>) {
    let mut add = |family, labels: &[(&'static str, &str)], value| {
        let labels = [("broker", broker)].into_iter().chain(labels.iter().copied());
        samples.push((family, labels.map(|(name, text)| (name, text.to_owned())).collect(), value));
    };
    let meta = rows.meta();
    let mut room = MAX_SHOWN;
    add("bytes", &[], meta.size);
    add("quota_bytes", &[], meta.quota);
    add("workers", &[], meta.workers);
    for row in rows.all::<QueueRow>(b'q').take(MAX_SHOWN) {
        let status = QueueStatus::of(rows, row, |_| true);
        let queue = ("queue", &*status.name);
        let states = "ready waiting delayed leased dead";
        let counts = [status.ready, status.waiting, status.delayed, status.leased, status.dead];
        for (state, count) in states.split(' ').zip(counts) {
            add("tasks", &[queue, ("state", state)], count);
        }
        add("oldest_seconds", &[queue], status.oldest.as_secs());
        add("pushed", &[queue], status.pushed);
        add("completed", &[queue], status.completed);
        add("failed", &[queue], status.failed);
    }
    for row in rows.all::<StreamRow>(b's').take(MAX_SHOWN) {
        let stream = ("stream", &*row.name);
        add("stream_messages", &[stream], StreamStatus::of(rows, row.clone()).messages);
        for status in ConsumerStatus::all(rows, &row).take(room) {
            let labels = [stream, ("consumer", &status.name)];
            add("consumer_pending", &labels, status.pending);
            add("consumer_unacked", &labels, status.unacked);
            add("consumer_dead", &labels, status.dead);
            room -= 1;
        }
    }
}

impl Collector for Brokers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut samples = Vec::new();
        for inner in all.iter().filter_map(Weak::upgrade) {
            let broker = Broker(inner, super::Reads::Stale, super::Names::Ordinary);
            let _ = broker.local(|rows| sample(broker.name(), rows, &mut samples));
        }
        for Family { name: family, help, kind } in FAMILIES {
            let name = format!("aether_queue_{family}");
            let mut metric = encoder.encode_descriptor(&name, help, None, kind)?;
            for (_, labels, value) in samples.iter().filter(|(name, ..)| *name == family) {
                let mut series = metric.encode_family(labels)?;
                match kind {
                    Counter => series.encode_counter::<Labels, _, u64>(value, None)?,
                    _ => series.encode_gauge(&i64::try_from(*value).unwrap_or(i64::MAX))?,
                }
            }
        }
        Ok(())
    }
}
