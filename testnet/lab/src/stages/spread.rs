//! All other nodes fetch a large file from one node concurrently. The original provider is killed
//! with SIGKILL halfway, and restarted. Every node ends up with the whole file, without refetching
//! the parts it already has.

use std::{
    cell::Cell,
    fs::File,
    io::{self, Read as _, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use futures::future::try_join_all;

use super::form;
use crate::{
    api::Api,
    lab::{Lab, now},
    progress::unless_stalled,
    report::float,
};

const STAGE: &str = "spread";

const MIB: u64 = 1024 * 1024;

/// The size of the file in a small cluster, in bytes.
const SIZE: u64 = 256 * MIB;

/// The maximum number of bytes across all nodes.
const TOTAL: u64 = 5 * SIZE;

/// The time for which the original provider stays down.
const DOWNTIME: Duration = Duration::from_secs(2);

/// The tolerated fraction of wasted bytes: data in flight when the provider died, and data sent by
/// two peers because one was slow. On a busy machine every peer is slow at times.
const MAX_EXCESS: f64 = 0.5;

pub(super) async fn run(lab: &mut Lab) -> Result<()> {
    let size = SIZE.min(TOTAL / u64::try_from(lab.nodes())?);
    let file = lab.cluster.folder().join("spread.bin");
    write_file(lab.cluster.aether(), &file, size)?;
    let started = now();
    let id = lab.cluster.nodes()[0].api()?.add_blob(&file).await?;
    lab.report.time(STAGE, "added and synced", started.elapsed());
    std::fs::remove_file(&file)?;
    let fetchers: Vec<usize> = (1..lab.nodes()).collect();
    let before = counters(lab, &fetchers).await?;

    let started = now();
    spread(lab, &id, &fetchers, size).await?;
    let took = started.elapsed();
    lab.report.measure(STAGE, "file", float(usize::try_from(size / MIB)?), "MiB");
    lab.report.time(STAGE, "all nodes have it, a kill in between", took);
    let each = float(usize::try_from(size / MIB)?) / took.as_secs_f64();
    lab.report.measure(STAGE, "rate, all nodes together", each * float(fetchers.len()), "MiB/s");

    let after = counters(lab, &fetchers).await?;
    let fetched = after.0.saturating_sub(before.0);
    let excess = after.1.saturating_sub(before.1);
    let share = float(usize::try_from(excess)?) / float(usize::try_from(fetched)?.max(1));
    lab.report.check(STAGE, "fetched in vain", share * 100.0, "%", share < MAX_EXCESS);
    let mut whole = 0;
    for node in lab.cluster.nodes() {
        whole += usize::from(node.api()?.has_blob(&id, size).await?);
    }
    lab.report.check(STAGE, "nodes with all of it", float(whole), "", whole == lab.nodes());
    form::wait(lab).await.map(drop)
}

/// Writes a file of `size` bytes from the built executables, for realistic content.
fn write_file(aether: &Path, file: &Path, size: u64) -> Result<()> {
    let folder = aether.parent().context("the program has no folder")?;
    let programs: Vec<PathBuf> =
        ["aether", "aether-lab", "pool"].iter().map(|name| folder.join(name)).collect();
    let mut out = io::BufWriter::new(File::create(file)?);
    let mut left = size;
    while left > 0 {
        let before = left;
        for program in programs.iter().filter(|program| program.is_file()) {
            // Prefix a counter, so that repetitions differ.
            out.write_all(&left.to_be_bytes()[..usize::try_from(left.min(8))?])?;
            left -= left.min(8);
            left -= io::copy(&mut File::open(program)?.take(left), &mut out)?;
        }
        if left == before {
            bail!("there are no programs in {}", folder.display());
        }
    }
    Ok(out.flush()?)
}

/// Returns the total bytes that these nodes have fetched, and how many were wasted.
async fn counters(lab: &Lab, nodes: &[usize]) -> Result<(u64, u64)> {
    let (mut fetched, mut excess) = (0, 0);
    for &node in nodes {
        let api = lab.cluster.nodes()[node].api()?;
        fetched += api.metric("aether_blob_fetched_bytes_total").await?;
        excess += api.metric("aether_blob_excess_bytes_total").await?;
    }
    Ok((fetched, excess))
}

fn sum(progress: &[Cell<u64>]) -> u64 {
    progress.iter().map(Cell::get).sum()
}

/// Fetches the blob on the nodes concurrently, restarting the original provider halfway.
async fn spread(lab: &mut Lab, id: &str, fetchers: &[usize], size: u64) -> Result<()> {
    let (timeout, half) = (lab.timeout(), size * u64::try_from(fetchers.len())? / 2);
    let progress: Vec<Cell<u64>> = fetchers.iter().map(|_| Cell::new(0)).collect();
    let apis: Vec<Api> = fetchers
        .iter()
        .map(|&node| Ok(lab.cluster.nodes()[node].api()?.clone()))
        .collect::<Result<_>>()?;
    let gets = apis
        .iter()
        .zip(&progress)
        .map(|(api, seen)| async move { api.get_blob(id, |done| seen.set(done)).await });
    let crash = async {
        while sum(&progress) < half {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        println!("  kill -9 of {}", lab.cluster.nodes()[0].name);
        lab.kill(&[0])?;
        tokio::time::sleep(DOWNTIME).await;
        let wait = lab.timeout();
        lab.cluster.launch(&[0], wait).await
    };
    let all = async { tokio::try_join!(try_join_all(gets), crash) };
    let mib = || usize::try_from(sum(&progress) / MIB).unwrap_or(usize::MAX);
    match unless_stalled(timeout, mib, all).await {
        Some(result) => result.map(drop),
        None => {
            let have: Vec<u64> = progress.iter().map(|seen| seen.get() / MIB).collect();
            bail!("no progress for {timeout:?}: of {} MiB, nodes have {have:?}", size / MIB)
        }
    }
}
