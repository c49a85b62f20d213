//! How the export is going, as the metrics, the log and `aether doctor` show it.

use std::{
    fmt,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use aether_core::Time;
use aether_mesh::{Clock, MetricsRegistry, traces::Sink};
use aether_node_api::diagnosis::Finding;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, counter::ConstCounter},
};
use reqwest::Url;

/// The minimum time between two warnings in the log.
const QUIET: Duration = Duration::from_secs(600);

const CHECK_COLLECTOR: &str = "check that the collector is running, that traces.endpoint is its \
                               port for OTLP over HTTP (usually 4318), and traces.headers";

#[derive(Debug, Default)]
struct Health {
    /// Why the latest request failed, if it did.
    failure: Option<String>,
    warned: Option<Time>,
}

#[derive(Debug)]
pub(super) struct Progress {
    pub(super) url: Url,
    sink: Sink,
    clock: Clock,
    exported: AtomicU64,
    lost: AtomicU64,
    health: Mutex<Health>,
}

impl Progress {
    pub(super) fn register(metrics: &MetricsRegistry, url: Url, sink: Sink) -> Arc<Self> {
        let progress = Arc::new(Self {
            url,
            sink,
            clock: Clock::start(),
            exported: AtomicU64::new(0),
            lost: AtomicU64::new(0),
            health: Mutex::default(),
        });
        metrics.lock().register_collector(Box::new(Arc::clone(&progress)));
        progress
    }

    /// Counts the spans of a batch that the collector took, and those that were given up.
    pub(super) fn count(&self, exported: u64, lost: u64) {
        self.exported.fetch_add(exported, Relaxed);
        self.lost.fetch_add(lost, Relaxed);
    }

    pub(super) fn succeeded(&self) {
        self.health().failure = None;
    }

    pub(super) fn failed(&self, error: String) {
        let now = self.clock.now();
        let mut health = self.health();
        if health.warned.is_none_or(|warned| now.since(warned) >= QUIET) {
            health.warned = Some(now);
            tracing::warn!(url = %self.url, error, "failed to export spans: {CHECK_COLLECTOR}");
        }
        health.failure = Some(error);
    }

    /// Describes the export. Only a failing collector is a problem: drops may be long past.
    pub(super) fn finding(&self) -> Finding {
        let url = &self.url;
        let dropped = self.sink.dropped();
        let failure = self.health().failure.clone();
        let mut says = match &failure {
            Some(error) => format!("failed to export spans to {url}: {error}"),
            None => format!("spans exported to {url}: {}", self.exported.load(Relaxed)),
        };
        let hinders = failure.is_some();
        let mut advice = hinders.then_some(CHECK_COLLECTOR);
        let losses = [
            ("from a full queue", dropped.queue_full, "if drops continue, lower traces.sample"),
            ("by traces.remote_rate", dropped.remote_rate, "raise it, or let callers sample less"),
        ];
        for (cause, count, remedy) in losses.into_iter().filter(|(_, count, _)| *count > 0) {
            says = format!("{says}; dropped {cause}: {count}");
            advice.get_or_insert(remedy);
        }
        let advice = advice.map(str::to_owned);
        Finding { about: "traces".to_owned(), hinders, critical: false, key: None, says, advice }
    }

    fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Collector for Progress {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let name = "aether_traces_spans_exported";
        let help = "Spans that the collector accepted";
        let metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        ConstCounter::new(self.exported.load(Relaxed)).encode(metric)?;
        let name = "aether_traces_spans_dropped";
        let help = "Spans lost, by reason";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        let dropped = self.sink.dropped();
        let reasons = [
            ("queue_full", dropped.queue_full),
            ("remote_rate", dropped.remote_rate),
            ("export_failed", self.lost.load(Relaxed)),
        ];
        for (reason, count) in reasons {
            ConstCounter::new(count).encode(family.encode_family(&[("reason", reason)])?)?;
        }
        Ok(())
    }
}
