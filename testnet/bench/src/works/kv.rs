//! The key-value store compared with etcd: three durable members in separate processes, with
//! 256-byte values and 100,000 random keys.
//!
//! - **Puts** and **linearizable gets**: 256 clients, each with one call in flight, spread over all
//!   members. Both systems are driven by the same gRPC client, which shares the servers' cores.
//! - **Empty calls**: the same clients make serializable gets of a missing key. This gives an upper
//!   bound for the put and get rates.
//! - **One client**: the median time of a put, at each member in turn.
//! - **Embedded**: 256 clients call the library inside the member processes. Compared with etcd's
//!   put rate.
//! - **Watches**: a follower has 10,000 single-key watches and receives 1,000 puts per second.
//!   Measures the time from a put's scheduled start to its watch event.
//! - **Idle**: the CPU time of a member that leads 100 additional stores, each with three voters.
//!
//! etcd is looked up in `PATH` or given by `AETHER_ETCD`. Without etcd, the goals that compare with
//! it are not measured.

pub(super) mod client;
pub mod member;
pub mod trial;

use trial::{Sample, Subject, Trial};

use super::{
    Effort,
    runs::{self, Figure, Runs, compare, interleave},
};
use crate::{
    process::fresh,
    report::{Report, Row},
};

const WORK: &str = "kv";

const PUTS: Figure<Sample> = ("puts", "puts/s", |sample| sample.puts);
const EMBEDDED: Figure<Sample> = ("embedded", "puts/s", |sample| sample.embedded);
const GETS: Figure<Sample> = ("gets", "gets/s", |sample| sample.gets);
const PEEKS: Figure<Sample> = ("peeks", "calls/s", |sample| sample.peeks);
const MEDIAN: Figure<Sample> = ("median", "ms, median", |sample| sample.median_ms);
const WATCH: Figure<Sample> = ("watch", "ms, 99 %", |sample| sample.watch_ms);
const IDLE: Figure<Sample> = ("idle", "% of a core", |sample| sample.idle_percent);

/// Runs all benchmarks of the store.
pub async fn measure(effort: Effort, report: &mut Report) {
    let runs = |subject| Runs::new(WORK, Trial { subject, seconds: effort.seconds(), seed: 0 });
    let mut both = [Subject::Aether, Subject::Etcd].map(runs);
    interleave(effort.runs, &mut both).await;
    let [aether, etcd] = &both;
    let conditions = format!("3 members, durable, 256 B values, {}", effort.describe());
    for (metric, ours, theirs) in [
        ("puts-by-256", PUTS, PUTS),
        ("embedded-puts-by-256", EMBEDDED, PUTS),
        ("gets-by-256", GETS, GETS),
        ("empty-calls-by-256", PEEKS, PEEKS),
        ("put-by-1", MEDIAN, MEDIAN),
    ] {
        let base = etcd.row("etcd", metric, &conditions, theirs);
        compare(report, base, [aether.row("aether", metric, &conditions, ours)]);
    }
    for (metric, figure, allowed) in [("watch-p99", WATCH, 100.0), ("idle-100-groups", IDLE, 2.0)] {
        let base = Row::new(WORK, "allowed", metric, figure.1, Some(allowed));
        compare(report, Some(base), [aether.row("aether", metric, &conditions, figure)]);
    }
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        fresh(WORK, &Self { seed, ..self.clone() }).await
    }
}
