//! The `aether` program beside nginx, under the load of a real site.
//!
//! Each cache first gets all objects once, and keeps them on disk. Then `wrk` requests them with
//! skewed popularity, while slow visitors download the largest ones and 100 objects are purged each
//! second. nginx can't purge, so it is made to fetch those objects again. Both use all cores.

mod caches;
mod site;
mod visitors;

use std::{cmp::Reverse, fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use tokio::time::sleep;

use self::{
    caches::{Cache, MEMORY},
    site::{Site, size_of},
    visitors::SCHEME,
};
use super::trial::{Sample, Subject, parse_wrk, run_wrk, zipf_script};
use crate::{
    process::{cpu_time_of, memory_of},
    report::{Report, Row, median},
    works::{
        Size,
        api::Api,
        runs::{Sample as _, compare},
    },
};

const WORK: &str = "cdn-load";
/// The memory that the manual allows for each object on disk, in bytes.
const BYTES_PER_OBJECT: u64 = 600;
const SLOW_VISITORS: usize = 200;
const FILLERS: u64 = 16;
/// The objects in one purge.
const PURGED: u64 = 100;
const MAX_PURGE_CPU_MILLIS: f64 = 200.0;

struct Load {
    objects: u64,
    seconds: u64,
    runs: u32,
    site: Site,
}

impl Load {
    /// Requests each object once.
    async fn fill(&self, cache: &Cache) -> Result<()> {
        let visit = async |first: u64| {
            let mut visitor = Api::connect(cache.entrance.port).await?;
            for object in (first..=self.objects).step_by(FILLERS as usize) {
                let body = visitor.get(&format!("/{object}")).await?;
                ensure!(site::is_body_of(object, &body), "object {object} has a wrong body");
            }
            Ok(())
        };
        try_join_all((1..=FILLERS).map(visit)).await.map(drop)
    }

    /// Has slow visitors download the largest objects. Returns only with an error.
    async fn visit_slowly(&self, cache: &Cache) -> Result<Sample> {
        let mut large: Vec<u64> = (1..=self.objects).filter(|n| size_of(*n) >= 1_000_000).collect();
        large.sort_by_key(|object| Reverse(size_of(*object)));
        let objects = large.iter().cycle().take(SLOW_VISITORS);
        try_join_all(objects.map(|object| cache.entrance.download_slowly(*object))).await?;
        bail!("the site has no large objects")
    }

    /// Purges the objects of one round, which are never the most popular one.
    async fn purge(&self, cache: &Cache, round: u64) -> Result<()> {
        let first = 2 + round * PURGED % (self.objects - PURGED);
        cache.purge(first..first + PURGED).await
    }

    /// Runs `wrk`, with a purge each second from the round `purges` on, if one is given.
    async fn request(
        &self,
        cache: &Cache,
        script: Option<&Path>,
        purges: Option<u64>,
    ) -> Result<Sample> {
        let purging = async {
            for round in purges.into_iter().flat_map(|first| first..) {
                sleep(Duration::from_secs(1)).await;
                self.purge(cache, round).await?;
            }
            std::future::pending().await
        };
        let (fetches, cpu) = (self.site.fetches(), cpu_time_of(cache.pid())?);
        let url = cache.entrance.url();
        let said = tokio::select! {
            said = run_wrk(&url, script, self.seconds) => said?,
            failed = purging => return failed,
        };
        let cpu = cpu_time_of(cache.pid())?.saturating_sub(cpu);
        let sample = parse_wrk(&said, self.site.fetches() - fetches, cpu);
        sample.filter(|sample| sample.is_clean).with_context(|| format!("requests failed:\n{said}"))
    }

    /// Returns the median rate of each cache under the mixed load. They take turns.
    async fn mix(&self, caches: &[Cache; 2], folder: &Path) -> Result<[Option<f64>; 2]> {
        let mut rates = [Vec::new(), Vec::new()];
        let script = folder.join("objects.lua");
        // The first run only warms up.
        for run in 0..=u64::from(self.runs) {
            let zipf = zipf_script(self.objects as usize, run);
            fs::write(&script, format!("wrk.headers['{}'] = '{}'\n{zipf}", SCHEME.0, SCHEME.1))?;
            for (cache, rates) in caches.iter().zip(&mut rates) {
                let purges = Some(run * self.seconds);
                let sample = tokio::select! {
                    sample = self.request(cache, Some(&script), purges) => sample?,
                    failed = self.visit_slowly(cache) => failed.context("a slow visitor failed")?,
                };
                let (name, url) = (cache.subject.name(), cache.entrance.url());
                eprintln!("{WORK}: {name} at {url}: {}", sample.summary());
                rates.extend((run > 0).then_some(sample.rate));
            }
        }
        Ok(rates.map(median))
    }

    /// Returns the CPU milliseconds of a purge, and by what factor purges raise the 99th percentile
    /// of hits.
    async fn weigh_purges(&self, cache: &Cache) -> Result<(f64, Option<f64>)> {
        let rounds = 20;
        let before = cpu_time_of(cache.pid())?;
        for round in 0..rounds {
            self.purge(cache, round).await?;
        }
        let cpu = cpu_time_of(cache.pid())?.saturating_sub(before);
        let mut factors = Vec::new();
        for run in 0..u64::from(self.runs) {
            let calm = self.request(cache, None, None).await?;
            let purged = self.request(cache, None, Some(rounds + run * self.seconds));
            factors.push(purged.await?.p99 / calm.p99);
        }
        Ok((cpu.as_secs_f64() * 1e3 / rounds as f64, median(factors)))
    }
}

pub(crate) async fn measure(
    size: Size,
    runs: u32,
    aether: &Path,
    report: &mut Report,
) -> Result<()> {
    let (objects, seconds) = match size {
        Size::Full => (1_000_000, 10),
        Size::Quick => (200_000, 5),
        Size::Smoke => (2_000, 2),
    };
    let load = Load { objects, seconds, runs, site: Site::start().await? };
    let folder = tempfile::tempdir_in(".")?;
    let conditions = format!("{objects} objects, Zipf 0.9, 256 MiB, median of {runs} runs");
    let row = |subject: Subject, metric: &str, unit: &str, value| {
        Row::new(WORK, subject.name(), metric, unit, value).under(&conditions)
    };
    let mut caches = [
        Cache::new(Subject::Aether, folder.path()).await?,
        Cache::new(Subject::Nginx, folder.path()).await?,
    ];
    for cache in &mut caches {
        cache.start(aether, &load.site, false).await?;
    }
    let idle = memory_of(caches[0].pid())?.resident;
    for cache in &caches {
        load.fill(cache).await.context(cache.subject.name())?;
    }
    let (cpu, factor) = load.weigh_purges(&caches[0]).await?;
    report.push_limited(row(Subject::Aether, "purge-cpu", "ms", Some(cpu)), MAX_PURGE_CPU_MILLIS);
    report.push_limited(row(Subject::Aether, "purge-p99", "times", factor), 2.0);
    let mut peak = 0;
    for (metric, is_tls) in [("mix", false), ("mix-tls", true)] {
        for cache in caches.iter_mut().filter(|_| is_tls) {
            cache.start(aether, &load.site, true).await?;
        }
        let [ours, theirs] = load.mix(&caches, folder.path()).await?;
        let ours = row(Subject::Aether, metric, "requests/s", ours);
        compare(report, Some(row(Subject::Nginx, metric, "requests/s", theirs)), [Some(ours)]);
        peak = peak.max(memory_of(caches[0].pid())?.peak);
    }
    let allowed = MEMORY * 5 / 4 + idle + BYTES_PER_OBJECT * objects;
    let peak = row(Subject::Aether, "memory", "MiB", Some((peak >> 20) as f64));
    report.push_limited(peak, (allowed >> 20) as f64);
    Ok(())
}
