//! Hit ratios of our eviction policies, compared with the dedicated simulator `libcachesim` on the
//! same traces.

use std::{fmt::Write as _, fs, future::Future};

use aether_cdn::{Body, EdgeCache, Eviction, Failure, Options, Origin};
use anyhow::Context as _;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::Deserialize;

use super::{Effort, Report, WORK, runs::compare};
use crate::{process, report::Row};

/// The number of pages in the site, and the cache's capacity in pages.
const PAGES: (u32, u64) = (40_000, 4_000);
/// For the trace with scans: the number of requests between scans, and of pages per scan.
const SCANS: (usize, u32) = (40_000, 10_000);
const SIMULATOR: &str = "peer-libcachesim";

/// The hit ratio of each eviction policy.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct HitRatios {
    s3_fifo: f64,
    lru: f64,
}

pub(super) async fn measure(effort: Effort, report: &mut Report) {
    let len = if effort.quick { 200_000 } else { 1_000_000 };
    let zipf = zipf(len, 0);
    let rows =
        [("zipf", "", zipf.clone()), ("once", ", and rows asked for once", with_scans(&zipf))];
    for (name, more, pages) in rows {
        let conditions = format!(
            "{} requests for {} pages, Zipf 0.9{more}, room for {}",
            pages.len(),
            PAGES.0,
            PAGES.1
        );
        let row = |subject: &str, policy: &str, stored: f64| {
            let (metric, percent) = (format!("stored-{name}-{policy}"), Some(stored * 100.0));
            Row::new(WORK, subject, &metric, "% were stored", percent).under(&conditions)
        };
        let measured = async { anyhow::Ok((ours(&pages).await?, theirs(&pages).await?)) };
        match measured.await {
            Err(error) => report.omit("cdn-eviction", &format!("{conditions}: {error:#}")),
            Ok((ours, theirs)) => {
                if theirs.is_none() {
                    report.omit(SIMULATOR, "it isn't built; testnet/peers/build.sh builds it");
                }
                let policies = [
                    ("s3-fifo", ours.s3_fifo, theirs.map(|theirs| theirs.s3_fifo)),
                    ("lru", ours.lru, theirs.map(|theirs| theirs.lru)),
                ];
                for (policy, ours, theirs) in policies {
                    let base = theirs.map(|theirs| row("libcachesim", policy, theirs));
                    compare(report, base, [Some(row("aether", policy, ours))]);
                }
            }
        }
    }
}

/// Generates a Zipf trace, in which the n-th page has a frequency proportional to 1/n^0.9.
fn zipf(len: usize, seed: u64) -> Vec<u32> {
    let mut sum = 0.0;
    let sums: Vec<f64> = (1..=PAGES.0)
        .map(|page| {
            sum += f64::from(page).powf(-0.9);
            sum
        })
        .collect();
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut page = || {
        let at = rng.next_u32() as f64 / f64::from(u32::MAX) * sum;
        u32::try_from(sums.partition_point(|sum| *sum < at)).unwrap_or_default()
    };
    (0..len).map(|_| page()).collect()
}

/// Interleaves a trace with scans of pages that are requested only once.
fn with_scans(pages: &[u32]) -> Vec<u32> {
    let mut new = PAGES.0..;
    let parts = pages.chunks(SCANS.0);
    parts
        .flat_map(|part| [part.to_vec(), new.by_ref().take(SCANS.1 as usize).collect()])
        .flatten()
        .collect()
}

/// An origin that returns the same publicly cacheable response for every URL.
#[derive(Clone)]
struct ConstantOrigin;

impl Origin for ConstantOrigin {
    fn fetch(
        &self,
        _: Request<Body>,
    ) -> impl Future<Output = Result<Response<Body>, Failure>> + Send {
        let response = Response::builder().header("cache-control", "max-age=3600");
        std::future::ready(response.body(Bytes::from_static(b"page").into()).map_err(Into::into))
    }
}

async fn get(cache: &EdgeCache, page: u32) -> anyhow::Result<()> {
    let request = Request::get(format!("/{page}")).header("host", "a").body(Body::empty())?;
    let body = cache.answer(request, &ConstantOrigin).await.into_body();
    body.collect().await.map_err(anyhow::Error::from_boxed)?;
    Ok(())
}

async fn ours(pages: &[u32]) -> anyhow::Result<HitRatios> {
    let one = EdgeCache::default();
    get(&one, 0).await?;
    let memory = one.stats().bytes * PAGES.1;
    let stored = async |eviction| {
        let cache = EdgeCache::new(Options { memory, eviction, ..Options::default() });
        for page in pages {
            get(&cache, *page).await?;
        }
        anyhow::Ok(cache.stats().hits as f64 / pages.len() as f64)
    };
    Ok(HitRatios { s3_fifo: stored(Eviction::S3Fifo).await?, lru: stored(Eviction::Lru).await? })
}

/// Runs the trace through `libcachesim`. Returns `None` if it isn't installed.
async fn theirs(pages: &[u32]) -> anyhow::Result<Option<HitRatios>> {
    let Some(program) = process::peer(SIMULATOR) else { return Ok(None) };
    let (folder, mut text) = (tempfile::tempdir()?, String::new());
    pages.iter().try_for_each(|page| writeln!(text, "{page}"))?;
    let trace = folder.path().join("pages");
    fs::write(&trace, text)?;
    let trace = trace.to_str().context("the temporary folder's path is not UTF-8")?;
    process::output(&program, &[trace.to_owned(), PAGES.1.to_string()]).await.map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_is_asked_for_often_is_kept() {
        let pages = zipf(20_000, 1);
        assert!(pages.iter().all(|page| *page < PAGES.0));
        let HitRatios { s3_fifo, lru } = ours(&pages).await.unwrap();
        assert!(s3_fifo > 0.3 && lru > 0.3, "{s3_fifo} {lru}");
    }
}
