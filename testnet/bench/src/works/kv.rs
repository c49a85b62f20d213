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
//! - **Bare loop**: the same writes without a protocol, and with the engine's rows alone.
//! - **Watches**: a follower has 10,000 single-key watches and receives 1,000 puts per second.
//!   Measures the time from a put's scheduled start to its watch event.
//! - **Idle**: the CPU time of a member that leads 100 additional stores, each with three voters.
//!
//! etcd is looked up in `PATH` or given by `AETHER_ETCD`. Without etcd, the goals that compare with
//! it are not measured.

pub(super) mod client;
pub mod member;
pub mod trial;

use std::time::Duration;

use trial::{Measured, Subject, Trial};

use super::{
    Effort, replication,
    runs::{self, Figure, Runs, compare, interleave},
};
use crate::{
    process::fresh,
    report::{Report, Row},
};

const WORK: &str = "kv";

const PUTS: Figure<Measured> = ("puts", "puts/s", |run| run.sample.puts);
const EMBEDDED: Figure<Measured> = ("embedded", "puts/s", |run| run.sample.embedded);
const GETS: Figure<Measured> = ("gets", "gets/s", |run| run.sample.gets);
const PEEKS: Figure<Measured> = ("peeks", "calls/s", |run| run.sample.peeks);
const MEDIAN: Figure<Measured> = ("median", "ms, median", |run| run.sample.median_ms);
const CPU: Figure<Measured> = ("cpu", "µs/put", |run| run.put_cpu_micros);
const WATCH: Figure<Measured> = ("watch", "ms, 99 %", |run| run.sample.watch_ms);
const IDLE: Figure<Measured> = ("idle", "% of a core", |run| run.sample.idle_percent);

/// Runs all benchmarks of the store.
pub async fn measure(effort: Effort, report: &mut Report) {
    let runs = |subject| Runs::new(WORK, Trial { subject, seconds: effort.seconds(), seed: 0 });
    let mut both = [Subject::Aether, Subject::Etcd].map(runs);
    let loops = [(1, None), (trial::CLIENTS, None), (trial::CLIENTS, Some(client::KEYS))];
    let mut loops = loops.map(|(in_flight, keys)| {
        let length = Duration::from_secs(effort.seconds());
        let members = trial::MEMBERS;
        let size = client::VALUE;
        Runs::new(WORK, replication::Trial { members, size, in_flight, keys, length })
    });
    for _ in 0..effort.runs {
        interleave(1, &mut both, report).await;
        interleave(1, &mut loops, report).await;
    }
    let [aether, etcd] = &both;
    let conditions = format!("3 members, durable, 256 B values, {}", effort.describe());
    for (metric, ours, theirs) in [
        ("puts-by-256", PUTS, PUTS),
        ("cpu-per-put", CPU, CPU),
        ("embedded-puts-by-256", EMBEDDED, PUTS),
        ("gets-by-256", GETS, GETS),
        ("empty-calls-by-256", PEEKS, PEEKS),
        ("put-by-1", MEDIAN, MEDIAN),
    ] {
        let base = etcd.row("etcd", metric, &conditions, theirs);
        compare(report, base, [aether.row("aether", metric, &conditions, ours)]);
    }
    let [lone, logged, with_rows] = &loops;
    let cpu: Figure<replication::Sample> = ("cpu", CPU.1, |sample| sample.cpu_micros);
    for (metric, bare, ours, theirs) in [
        ("bare-put-by-1", lone, replication::MEDIAN, MEDIAN),
        ("bare-puts-by-256", logged, replication::RATE, PUTS),
        ("bare-puts-by-256-with-rows", with_rows, replication::RATE, PUTS),
        ("bare-cpu-per-put-with-rows", with_rows, cpu, CPU),
    ] {
        let base = etcd.row("etcd", metric, &conditions, theirs);
        compare(report, base, [bare.row(replication::SUBJECT, metric, &conditions, ours)]);
    }
    for (metric, figure, allowed) in [("watch-p99", WATCH, 100.0), ("idle-100-groups", IDLE, 2.0)] {
        let base = Row::new(WORK, "allowed", metric, figure.1, Some(allowed));
        compare(report, Some(base), [aether.row("aether", metric, &conditions, figure)]);
    }
}

impl runs::Trial for Trial {
    type Sample = Measured;

    async fn run(&self, seed: u64) -> anyhow::Result<Measured> {
        fresh(WORK, &Self { seed, ..self.clone() }).await
    }

    fn is_peer(&self) -> bool {
        self.subject != Subject::Aether
    }
}
