//! A single run: starts the nodes, applies the load, and stops them.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, MissedTickBehavior};

use crate::{
    process::{cpu_time, memory},
    subjects::{Cluster, Payloads, Subject, Tracker, Transport, aether::Aether, plain::Plain},
};

/// The maximum number of messages per run. A run that reaches it ends early.
const MAX_MESSAGES: usize = 1 << 20;
/// The maximum number of payload bytes that one run publishes.
const MAX_BYTES: usize = 1 << 30;
/// The idle time between mesh formation and the start of the load.
const SETTLE_TIME: Duration = Duration::from_millis(1500);

/// The parameters of one run, passed to a fresh process of this program.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The system under test.
    pub subject: Subject,
    /// The transport between the nodes.
    pub transport: Transport,
    /// The number of nodes, from 2 to 33. Node 0 publishes and the others receive.
    pub nodes: usize,
    /// The payload size in bytes, at least 8.
    pub size: usize,
    /// The load to apply.
    pub load: Load,
    /// The seed for the payloads.
    pub seed: u64,
}

/// The load applied to the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Load {
    /// As many messages as the subject accepts.
    Throughput {
        /// The duration in seconds, after which the run waits for the messages in flight.
        seconds: f64,
        /// The maximum number of published messages not yet received by all nodes. If `None`, only
        /// the subject's own back-pressure applies.
        window: Option<usize>,
    },
    /// Messages at a steady rate, low enough to avoid queueing.
    Latency {
        /// The number of messages.
        messages: u64,
        /// Messages per second.
        rate: u64,
        /// Whether Aether sends each message unbatched, as plain gossipsub always does.
        express: bool,
    },
}

impl Load {
    fn is_express(self) -> bool {
        matches!(self, Self::Latency { express: true, .. })
    }
}

/// The measurements of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The number of deliveries: messages times receivers.
    pub deliveries: u64,
    /// The number of missing deliveries.
    pub lost: u64,
    /// The number of duplicate deliveries.
    pub duplicates: u64,
    /// The time from the first publish to the last delivery, in seconds.
    pub seconds: f64,
    /// The median latency to the last receiver, in milliseconds.
    pub p50: f64,
    /// The 99th percentile of that latency.
    pub p99: f64,
    /// Bytes written to streams by all nodes during the load.
    pub sent_bytes: u64,
    /// Bytes of payload delivered.
    pub payload_bytes: u64,
    /// CPU time during the load, in seconds.
    pub cpu_seconds: f64,
    /// Resident memory at the start of the load, in bytes.
    pub resident: u64,
    /// Peak resident memory of the whole run, in bytes.
    pub peak: u64,
    /// The average number of gossip mesh neighbours per node at the start of the load.
    pub mesh_degree: f64,
}

impl Sample {
    /// Whether each message reached each receiver exactly once.
    pub fn is_clean(&self) -> bool {
        self.lost == 0 && self.duplicates == 0 && self.deliveries > 0
    }
}

/// Runs one trial in this process.
pub async fn run(trial: &Trial) -> anyhow::Result<Sample> {
    anyhow::ensure!((2..=33).contains(&trial.nodes), "a trial has 2 to 33 nodes");
    anyhow::ensure!(trial.size >= 8, "a payload needs at least 8 bytes");
    match trial.subject {
        Subject::Aether => Box::pin(run_on::<Aether>(trial)).await,
        Subject::Plain => Box::pin(run_on::<Plain>(trial)).await,
    }
}

async fn run_on<C: Cluster>(trial: &Trial) -> anyhow::Result<Sample> {
    let (capacity, window) = match trial.load {
        Load::Throughput { window, .. } => (MAX_MESSAGES.min(MAX_BYTES / trial.size), window),
        Load::Latency { messages, .. } => (usize::try_from(messages)?, None),
    };
    let tracker = Arc::new(Tracker::new(trial.nodes - 1, capacity, trial.size, window));
    let mut payloads = Payloads::new(trial.size, trial.seed);
    let cluster = C::start(trial.nodes, trial.transport, tracker.clone()).await?;
    tokio::time::sleep(SETTLE_TIME).await;

    let (before, memory_before, cpu_before) = (cluster.state().await?, memory()?, cpu_time());
    let published = load(&cluster, &tracker, &mut payloads, trial.load).await?;
    tracker.settle(published).await;
    let cpu = cpu_time().saturating_sub(cpu_before);
    let after = cluster.state().await?;
    let outcome = tracker.outcome(published);
    let (p50, p99) = percentiles(&outcome.latencies)?;
    let sample = Sample {
        deliveries: outcome.deliveries,
        lost: outcome.lost,
        duplicates: outcome.duplicates,
        seconds: outcome.took.as_secs_f64(),
        p50,
        p99,
        sent_bytes: after.sent_bytes.saturating_sub(before.sent_bytes),
        payload_bytes: outcome.deliveries * trial.size as u64,
        cpu_seconds: cpu.as_secs_f64(),
        resident: memory_before.resident,
        // The kernel updates the peak with a slight delay.
        peak: memory()?.peak.max(memory_before.resident),
        mesh_degree: before.mesh_degree,
    };
    cluster.stop().await;
    Ok(sample)
}

/// Applies the load and returns the number of messages published.
async fn load<C: Cluster>(
    cluster: &C,
    tracker: &Tracker,
    payloads: &mut Payloads,
    load: Load,
) -> anyhow::Result<u64> {
    #[expect(clippy::disallowed_methods, reason = "the bench measures time")]
    let start = Instant::now();
    let (seconds, pace) = match load {
        Load::Throughput { seconds, .. } => (seconds, None),
        Load::Latency { rate, .. } => (f64::INFINITY, Some(Duration::from_secs(1) / rate as u32)),
    };
    let mut ticks = pace.map(|pace| {
        let mut ticks = tokio::time::interval(pace);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks
    });
    let mut published = 0;
    while published < tracker.capacity() && start.elapsed().as_secs_f64() < seconds {
        if let Some(ticks) = &mut ticks {
            ticks.tick().await;
        }
        let payload = payloads.cut(published);
        if !tracker.acquire_slot().await {
            break;
        }
        tracker.sent(published);
        cluster.publish(payload, load.is_express()).await?;
        published += 1;
    }
    Ok(published)
}

/// Returns the median and the 99th percentile, in milliseconds.
fn percentiles(latencies: &[Duration]) -> anyhow::Result<(f64, f64)> {
    let mut histogram =
        Histogram::<u64>::new(3).context("failed to create the latency histogram")?;
    for latency in latencies {
        histogram.record(u64::try_from(latency.as_nanos())?)?;
    }
    let millis = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e6;
    Ok((millis(0.5), millis(0.99)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_in_milliseconds() {
        let latencies: Vec<_> = (1..=100).map(Duration::from_millis).collect();
        let (p50, p99) = percentiles(&latencies).unwrap();
        assert!((p50 - 50.0).abs() < 0.1 && (p99 - 99.0).abs() < 0.1, "{p50} {p99}");
        assert_eq!(percentiles(&[]).unwrap(), (0.0, 0.0));
    }
}
