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
pub mod trial;

use trial::{Sample, Subject, Trial};

use super::{
    Effort,
    runs::{self, Figure, Runs, compare, interleave},
};
use crate::{process::fresh, report::Report};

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
    let hits = SIZES.map(|(name, bytes)| (name, 1, bytes, &[RATE, P99, CPU][..]));
    let mix = ("mix", LARGE_SITE.0, LARGE_SITE.1, &[MIXED, HIT_RATIO, CPU][..]);
    for (name, pages, bytes, figures) in hits.into_iter().chain([mix]) {
        let subjects = [Subject::Aether, Subject::Nginx, Subject::Varnish];
        let subjects = subjects.into_iter().filter(|it| *it != Subject::Varnish || it.is_here());
        // Eviction only matters once the cache is full.
        let seconds = effort.seconds() * if pages == 1 { 1 } else { 4 };
        let trial = |subject| Trial { subject, pages, bytes, seconds, seed: 0 };
        let mut all: Vec<_> = subjects.map(|it| Runs::new(WORK, trial(it))).collect();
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
    }
    eviction::measure(effort, report).await;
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
