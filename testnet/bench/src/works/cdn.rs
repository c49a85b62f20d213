//! The HTTP cache compared with Debian's nginx and Varnish: cache hits per second, and the hit
//! ratio under eviction.
//!
//! `wrk` requests one URL repeatedly, from one thread over 32 persistent, unencrypted loopback
//! connections. In the mixed load it requests many URLs with skewed popularity, totalling two and a
//! half times each cache's capacity. Aether and nginx have one worker thread each, Varnish as many
//! as it wants; none of them logs. All run on the same machine as `wrk` and share its cores.
//!
//! Requires `nginx` and `wrk`. Also measures `varnishd` if it is installed.
//!
//! A separate benchmark replays long request traces against the cache, without a network, to
//! evaluate its eviction policies. It compares them with `libcachesim` if `testnet/peers` is built.

mod eviction;
pub(crate) mod load;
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

const WORK: &str = "cdn";

const RATE: Figure<Sample> = ("hits", "requests/s", |sample| sample.rate);
const P99: Figure<Sample> = ("p99", "ms, 99 %", |sample| sample.p99 * 1e3);
const CPU: Figure<Sample> = ("cpu", "s/1000 requests", |sample| sample.cpu);
const MIXED: Figure<Sample> = ("mixed", "requests/s", |sample| sample.rate);
const HIT_RATIO: Figure<Sample> = ("stored", "% were stored", |sample| sample.stored * 100.0);

/// The response sizes, in bytes.
const SIZES: [(&str, usize); 3] = [("1k", 1 << 10), ("64k", 64 << 10), ("10m", 10 << 20)];

/// The page count and page size of a site that fits in none of the caches.
const LARGE_SITE: (usize, usize) = (40_000, 16 << 10);

/// Runs all cache benchmarks.
pub async fn measure(effort: Effort, report: &mut Report) {
    measure_hits(effort, report).await;
    measure_load("mix", LARGE_SITE, &[MIXED, HIT_RATIO, CPU], effort, report).await;
    eviction::measure(effort, report).await;
}

/// Measures cache hits of each size.
pub(crate) async fn measure_hits(effort: Effort, report: &mut Report) {
    for (name, bytes) in SIZES {
        let all = measure_load(name, (1, bytes), &[RATE, P99, CPU], effort, report).await;
        let metric = format!("worst-p99-{name}");
        let conditions = format!(
            "{bytes} bytes from memory, the one of {} runs with the highest ratio to nginx's run",
            effort.runs
        );
        let row = |subject: Subject, sample| {
            Row::new(WORK, subject.name(), &metric, P99.1, Some(P99.2(sample))).under(&conditions)
        };
        if let Some((aether, nginx)) = worst_run(effort, &all[0], &all[1]) {
            let nginx = row(Subject::Nginx, nginx);
            compare(report, Some(nginx), [Some(row(Subject::Aether, aether))]);
        }
    }
}

/// Returns the runs of the round in which Aether's 99th percentile compares worst, since a median
/// hides a fault that only some runs have. Returns `None` unless all runs are valid.
fn worst_run<'a>(
    effort: Effort,
    aether: &'a Runs<Trial>,
    nginx: &'a Runs<Trial>,
) -> Option<(&'a Sample, &'a Sample)> {
    let rounds: Vec<_> = aether.clean().zip(nginx.clean()).collect();
    let is_complete = rounds.len() == effort.runs as usize;
    let ratio = |(aether, nginx): &(&Sample, &Sample)| aether.p99 / nginx.p99;
    rounds.into_iter().max_by(|a, b| ratio(a).total_cmp(&ratio(b))).filter(|_| is_complete)
}

/// Measures one load, and returns the runs of Aether, of nginx, and of Varnish if it is installed.
async fn measure_load(
    name: &str,
    (pages, bytes): (usize, usize),
    figures: &[Figure<Sample>],
    effort: Effort,
    report: &mut Report,
) -> Vec<Runs<Trial>> {
    let varnish = Some(Subject::Varnish).filter(|varnish| varnish.is_here());
    if varnish.is_none() {
        report.omit("varnish", "varnishd isn't installed");
    }
    let subjects = [Subject::Aether, Subject::Nginx].into_iter().chain(varnish);
    // Eviction only matters once the cache is full.
    let seconds = effort.seconds() * if pages == 1 { 1 } else { 4 };
    let trial = |subject| Trial { subject, pages, bytes, seconds, seed: 0 };
    let mut all: Vec<_> = subjects.map(|subject| Runs::new(WORK, trial(subject))).collect();
    interleave(effort.runs, &mut all, report).await;
    let what = match pages {
        1 => format!("{bytes} bytes from memory"),
        _ => format!("{pages} pages of {bytes} bytes, Zipf 0.9, room for 256 MiB"),
    };
    let conditions = format!(
        "{what}, wrk with 32 connections on this machine, in the clear, {}",
        effort.describe()
    );
    for figure in figures.iter().copied() {
        let metric = format!("{}-{name}", figure.0);
        let row = |runs: &Runs<Trial>| {
            runs.row(runs.trial().subject.name(), &metric, &conditions, figure)
        };
        compare(report, row(&all[1]), [row(&all[0])]);
        compare(report, None, all[2..].iter().map(row));
    }
    all
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        fresh(WORK, &Self { seed, ..self.clone() }).await
    }

    fn is_peer(&self) -> bool {
        self.subject != Subject::Aether
    }
}
