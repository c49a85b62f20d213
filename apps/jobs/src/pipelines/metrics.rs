//! The `aether_pipeline_*` metrics: the status of all pipelines, from this member's copy.

use std::{fmt, sync::Arc, time::Duration};

use aether_mesh::Node;
use aether_queue::Broker;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, NoLabelSet},
    metrics::MetricType::{self, Counter, Gauge},
};
use tokio::sync::watch;

use super::{
    report,
    status::{PartState, PartStatus},
};

const INTERVAL: Duration = Duration::from_secs(2);

/// A name, a kind, a help text, and how to get the value.
type Family = (&'static str, MetricType, &'static str, fn(&PartStatus) -> u64);

const FAMILIES: [Family; 11] = [
    ("running", Gauge, "Whether a part runs", |part| (part.state == PartState::Running).into()),
    ("lag_messages", Gauge, "Messages that a part has yet to read", |part| part.lag),
    ("window_bytes", Gauge, "Size of a part's open windows", |part| part.memory),
    ("read", Counter, "Events that were read", |part| part.counts.read),
    ("counted", Counter, "Events that were counted", |part| part.counts.counted),
    ("filtered", Counter, "Events that didn't pass the filters", |part| part.counts.filtered),
    ("late", Counter, "Events whose window had closed", |part| part.counts.late),
    ("future", Counter, "Events ahead of the broker's clock", |part| part.counts.future),
    ("unreadable", Counter, "Events that couldn't be parsed", |part| part.counts.unreadable),
    ("results", Counter, "Results that were produced", |part| part.counts.results),
    ("missed_messages", Counter, "Messages removed unread", |part| part.counts.missed_messages),
];

/// The name and the parts of each pipeline.
#[derive(Clone, Debug, Default)]
pub(super) struct Metrics(watch::Sender<Vec<(String, Vec<PartStatus>)>>);

impl Metrics {
    pub(super) fn of(node: &Node) -> Arc<Self> {
        node.metrics().shared(|registry| {
            let metrics = Self::default();
            registry.register_collector(Box::new(metrics.clone()));
            metrics
        })
    }

    /// Keeps the metrics current until this future is dropped, and then removes them.
    pub(super) async fn follow(&self, broker: &Broker) {
        let _remover = Remover(self);
        loop {
            let all = report::list(&broker.with_stale_reads()).await.unwrap_or_default();
            self.0
                .send_replace(all.into_iter().map(|one| (one.pipeline.name, one.parts)).collect());
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

struct Remover<'a>(&'a Metrics);

impl Drop for Remover<'_> {
    fn drop(&mut self) {
        self.0.0.send_replace(Vec::new());
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let all = self.0.borrow();
        for (name, kind, help, value) in FAMILIES {
            let name = format!("aether_pipeline_{name}");
            let mut family = encoder.encode_descriptor(&name, help, None, kind)?;
            for (pipeline, parts) in all.iter() {
                for (number, value) in parts.iter().map(value).enumerate() {
                    let labels = [("pipeline", pipeline.clone()), ("part", number.to_string())];
                    let mut series = family.encode_family(&labels)?;
                    match kind {
                        Counter => series.encode_counter::<NoLabelSet, _, u64>(&value, None)?,
                        _ => series.encode_gauge(&value.cast_signed())?,
                    }
                }
            }
        }
        Ok(())
    }
}
