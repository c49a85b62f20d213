//! Topics compared with plain gossipsub: throughput, latency, bytes, CPU time and memory. The
//! throughput of small messages is also compared with iroh-gossip.
//!
//! Eight nodes in one process, fully connected over loopback, subscribe to one topic; node 0
//! publishes. Each run is a fresh process, and the subjects alternate.
//!
//! - **Throughput** is deliveries (messages times receivers) divided by the time from the first
//!   publish to the last delivery. Only lossless runs count. Aether's publish loop is limited by
//!   its own back-pressure. Plain gossipsub has no back-pressure, so a window bounds its messages
//!   in flight. A preliminary run picks the fastest lossless window from [`WINDOWS`].
//! - **Latency** is the time from publish to delivery at the last receiver, at a low, steady rate.
//! - **Bytes** is the total that all nodes wrote to their streams, before encryption and transport
//!   framing, divided by the payload bytes delivered.
//! - **CPU** covers the whole process during the load: the publisher, the receivers, and the
//!   benchmark's own bookkeeping, which is the same for both subjects.

pub(super) mod iroh;
pub mod trial;

use trial::{Load, Sample, Trial};

use super::{
    Effort,
    runs::{self, Figure, compare, interleave},
};
use crate::{
    process::fresh,
    report::{Report, median},
    subjects::{Subject, Transport},
};

const WORK: &str = "gossip";
const AETHER: &str = "aether";
const EXPRESS: &str = "aether, express";
const PLAIN: &str = "plain gossipsub";

/// The number of nodes in a run.
pub const NODES: usize = 8;
/// The window sizes to try for plain gossipsub, in messages.
pub const WINDOWS: [usize; 4] = [16, 64, 256, 1024];
/// The payload sizes in bytes, with their names in metrics.
pub const SIZES: [(usize, &str); 3] = [(64, "64"), (1024, "1k"), (32 * 1024, "32k")];
/// Messages per second in latency runs.
const RATE: u64 = 200;

/// Runs all gossip benchmarks, on both transports.
pub async fn measure(effort: Effort, report: &mut Report) {
    for transport in [Transport::Tcp, Transport::Quic] {
        let bench = Bench { effort, transport };
        for (size, name) in SIZES {
            bench.throughput(size, name, report).await;
        }
        bench.latency(report).await;
    }
    Bench { effort, transport: Transport::Quic }.beside_iroh(report).await;
}

/// The figures of a throughput run, starting with the throughput itself.
const THROUGHPUT: [Figure<Sample>; 5] = [
    ("throughput", "deliveries/s", |sample| sample.deliveries as f64 / sample.seconds),
    ("bytes", "B/delivered B", |sample| sample.sent_bytes as f64 / sample.payload_bytes as f64),
    ("cpu", "s/M deliveries", |sample| sample.cpu_seconds * 1e6 / sample.deliveries as f64),
    ("memory-peak", "MiB", |sample| sample.peak as f64 / 1048576.0),
    ("memory-growth", "MiB", |sample| {
        sample.peak.saturating_sub(sample.resident) as f64 / 1048576.0
    }),
];
const LATENCY: [Figure<Sample>; 2] =
    [("", "ms, median", |sample| sample.p50), ("-p99", "ms, 99 %", |sample| sample.p99)];

#[derive(Clone, Copy)]
struct Bench {
    effort: Effort,
    transport: Transport,
}

impl Bench {
    async fn throughput(self, size: usize, name: &str, report: &mut Report) {
        let seconds = if self.effort.quick { 0.5 } else { 3.0 };
        let window = self.best_window(size, seconds).await;
        let mut runs = [(Subject::Aether, None), (Subject::Plain, Some(window))]
            .map(|(subject, window)| (subject, Load::Throughput { seconds, window }))
            .map(|(subject, load)| self.trial(subject, size, load));
        interleave(self.effort.runs, &mut runs, report).await;
        let [aether, plain] = runs;
        let conditions = format!("{}, plain's window {window}", self.conditions(&aether, &plain));
        for figure in THROUGHPUT {
            let metric = format!("{}-{name}/{}", figure.0, self.transport.name());
            let base = plain.row(PLAIN, &metric, &conditions, figure);
            compare(report, base, [aether.row(AETHER, &metric, &conditions, figure)]);
        }
    }

    async fn latency(self, report: &mut Report) {
        let messages = if self.effort.quick { 100 } else { 3 * RATE };
        let load = |express| Load::Latency { messages, rate: RATE, express };
        let mut runs = [(Subject::Aether, false), (Subject::Plain, false), (Subject::Aether, true)]
            .map(|(subject, express)| self.trial(subject, 64, load(express)));
        interleave(self.effort.runs, &mut runs, report).await;
        let [batched, plain, express] = runs;
        let rate = format!("{RATE} messages/s");
        for figure in LATENCY {
            let metric = |kind| format!("latency{kind}-64{}/{}", figure.0, self.transport.name());
            let conditions = format!("{}, {rate}", self.conditions(&batched, &plain));
            let base = plain.row(PLAIN, &metric(""), &conditions, figure);
            let batched = batched.row(AETHER, &metric(""), &conditions, figure);
            let conditions = format!("{}, {rate}", self.conditions(&express, &plain));
            let express = express.row(EXPRESS, &metric("-express"), &conditions, figure);
            compare(report, base, [batched, express]);
        }
    }

    async fn beside_iroh(self, report: &mut Report) {
        const METRIC: &str = "throughput-64-beside-iroh-gossip/quic";
        const DELIVERIES: Figure<iroh::Sample> =
            ("throughput", "deliveries/s", |sample| sample.rate * (NODES - 1) as f64);
        let seconds = if self.effort.quick { 1 } else { 3 };
        let load = Load::Throughput { seconds: seconds as f64, window: None };
        let mut aether = [self.trial(Subject::Aether, 64, load)];
        let mut iroh = [runs::Runs::new(WORK, iroh::Trial { nodes: NODES, seconds })];
        for _ in 0..self.effort.runs {
            interleave(1, &mut aether, report).await;
            interleave(1, &mut iroh, report).await;
        }
        let conditions = format!("{NODES} nodes, one process, {}", self.effort.describe());
        let base = iroh[0].row("iroh-gossip", METRIC, &conditions, DELIVERIES);
        compare(report, base, [aether[0].row(AETHER, METRIC, &conditions, THROUGHPUT[0])]);
    }

    fn trial(self, subject: Subject, size: usize, load: Load) -> Runs {
        let transport = self.transport;
        Runs::new(WORK, Trial { subject, transport, nodes: NODES, size, load, seed: 0 })
    }

    /// Returns plain gossipsub's fastest lossless window, or the smallest if none is lossless.
    async fn best_window(self, size: usize, seconds: f64) -> usize {
        let (mut best, mut fastest) = (WINDOWS[0], 0.0);
        for window in WINDOWS {
            let load = Load::Throughput { seconds, window: Some(window) };
            let mut runs = self.trial(Subject::Plain, size, load);
            runs.run_once().await;
            let speed = runs.clean().map(THROUGHPUT[0].2).next().unwrap_or(0.0);
            if speed > fastest {
                (best, fastest) = (window, speed);
            }
        }
        best
    }

    fn conditions(self, aether: &Runs, plain: &Runs) -> String {
        let degree = |runs: &Runs| {
            let degree = median(runs.samples().iter().map(|sample| sample.mesh_degree).collect());
            degree.map_or_else(|| "unknown".to_owned(), |degree| format!("{degree:.1}"))
        };
        format!(
            "{NODES} nodes, one process, {}, signatures verified, not durable, \
             mesh degree {} vs {}, {}",
            self.transport.describe(),
            degree(aether),
            degree(plain),
            self.effort.describe(),
        )
    }
}

type Runs = runs::Runs<Trial>;

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        fresh(WORK, &Self { seed, ..self.clone() }).await
    }

    fn is_peer(&self) -> bool {
        self.subject != Subject::Aether
    }
}

impl runs::Sample for Sample {
    const TROUBLE: &str = "lost or repeated messages";

    fn is_clean(&self) -> bool {
        self.is_clean()
    }

    /// A topic may drop messages for a receiver that can't keep up.
    fn is_wrong(&self) -> bool {
        self.duplicates > 0 || self.deliveries == 0
    }

    fn summary(&self) -> String {
        let speed = THROUGHPUT[0].2(self);
        let Self { p50, lost, duplicates, .. } = self;
        format!("{speed:.0} deliveries/s, {p50:.2} ms, {lost} lost, {duplicates} twice")
    }
}
