//! A sharded map under membership changes: 16 shards with three replicas each, on five node
//! processes. The map has 10 million keys (200,000 in a quick run) with 32-byte values.
//!
//! Clients on four of the nodes make a total of 1,000 puts per second, in an open loop. Meanwhile a
//! sixth node joins, the fifth is drained, and a shard is split. A put's latency is measured from
//! its scheduled time. Each put is read back, and at the end all keys are counted. There is no
//! baseline, so `all` skips this workload.

use std::{path::PathBuf, time::Duration};

use aether_kv::{
    Options, ShardedMap,
    sharded::{Layout, Table},
};
use aether_mesh::{Node, Preset};
use anyhow::{Context as _, ensure};
use futures::{
    StreamExt as _, TryStreamExt as _,
    future::{ready, try_join_all},
    stream,
};
use peer_sample::{Latencies, now, print};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, Lines, Stdin},
    process::Command,
    task::JoinSet,
};

use super::Size;
use crate::{
    process::{JsonProcess, memory},
    report::{Report, Row},
};

const NODES: usize = 5;
const WRITERS: usize = 4;
/// The number of keys in one call while the map is filled.
const BATCH: u64 = 8000;
/// The latency limit for a put.
const LONGEST: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3600);

/// The size of the map and of its load.
#[derive(Clone, Copy)]
struct Plan {
    keys: u64,
    shards: usize,
    /// The time between two puts of one node.
    interval: Duration,
}

impl Plan {
    fn new(size: Size) -> Self {
        let full = Self { keys: 10_000_000, shards: 16, interval: Duration::from_millis(4) };
        match size {
            Size::Full => full,
            Size::Quick => Self { keys: 200_000, ..full },
            Size::Smoke => Self { keys: 2000, shards: 4, interval: Duration::from_millis(100) },
        }
    }
}

/// A request to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Ask {
    /// Create the map with this many shards. The response is its ticket.
    Create(u32),
    Join(String),
    /// Wait until the map is stable with the given numbers of nodes and shards.
    Settle(usize, usize),
    /// Put the keys whose indices are in this range.
    Fill(u64, u64),
    /// Keep putting keys from this range, at this interval, until the next request arrives. The
    /// response is [`Puts`].
    Write(u64, u64, Duration),
    Stop,
    /// Start to drain this node.
    Drain,
    Split,
    /// Count all keys.
    Count,
}

/// The puts of one node in one phase.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Puts {
    count: u64,
    errors: Vec<String>,
    p99_ms: f64,
    longest_ms: f64,
    peak_memory: u64,
}

fn key(number: u64) -> String {
    format!("key/{number:010}")
}

/// Runs a node until its input closes.
pub async fn host(data: PathBuf) -> anyhow::Result<()> {
    let node = Node::builder(Preset::Local).mesh("bench").data(data).spawn().await?;
    let (mut lines, options) = (BufReader::new(tokio::io::stdin()).lines(), Options::default());
    let map = match serde_json::from_str(&lines.next_line().await?.unwrap_or_default())? {
        Ask::Join(ticket) => ShardedMap::join(&node, &ticket.parse()?, options).await?,
        Ask::Create(shards) => {
            let layout = Layout { shards, ..Layout::default() };
            ShardedMap::create(&node, "bench", layout, options).await?
        }
        ask => anyhow::bail!("unexpected first request {ask:?}"),
    };
    print(&map.ticket().await?.to_string())?;
    while let Some(line) = lines.next_line().await? {
        match serde_json::from_str(&line)? {
            Ask::Settle(nodes, shards) => {
                let size = |it: &Table| (it.nodes.len(), it.shards.len());
                print(&map.wait_for(|it| size(it) == (nodes, shards) && it.is_settled()).await?)?;
            }
            Ask::Fill(start, end) => {
                for first in (start..end).step_by(BATCH as usize) {
                    map.put_all((first..end.min(first + BATCH)).map(|it| (key(it), [7; 32])))
                        .await?;
                }
                print(&())?;
            }
            Ask::Write(start, end, interval) => {
                print(&write(&map, (start, end), interval, &mut lines).await?)?;
            }
            Ask::Drain => print(&map.drain(node.id()).await?)?,
            Ask::Split => print(&map.split(0).await.map(drop)?)?,
            Ask::Count => {
                print(&map.scan(b"", None).try_fold(0_u64, |n, _| ready(Ok(n + 1))).await?)?
            }
            ask => anyhow::bail!("unexpected request {ask:?}"),
        }
    }
    Ok(())
}

/// Puts keys until the next input line arrives, and reads the keys back.
async fn write(
    map: &ShardedMap,
    (start, end): (u64, u64),
    interval: Duration,
    lines: &mut Lines<BufReader<Stdin>>,
) -> anyhow::Result<Puts> {
    let (begin, mut calls) = (now(), JoinSet::new());
    for turn in 0_u32.. {
        let (due, map) = (begin + interval * turn, map.clone());
        // A stride that is coprime with the range's length visits the keys in a scattered order.
        let key = key(start + u64::from(turn) * 7919 % (end - start));
        tokio::select! {
            _ = lines.next_line() => break,
            () = tokio::time::sleep_until(due.into()) => {}
        }
        calls.spawn(async move { (map.put(&key, [8; 32]).await, now() - due, key) });
    }
    let (mut puts, mut times, mut written) = (Puts::default(), Latencies::new()?, Vec::new());
    for (result, time, key) in calls.join_all().await {
        times.record(time)?;
        match result {
            Ok(revision) => written.push((key, revision)),
            Err(error) => puts.errors.push(error.to_string()),
        }
    }
    let check = async |(key, revision): (String, i64)| {
        let found = map.get(&key).await?;
        ensure!(found.is_some_and(|kv| kv.mod_revision >= revision), "a put of {key} is lost");
        Ok(())
    };
    stream::iter(written).map(check).buffer_unordered(64).try_collect::<()>().await?;
    let (count, p99_ms, longest_ms) = (times.count(), times.millis(0.99), times.millis(1.0));
    Ok(Puts { count, p99_ms, longest_ms, peak_memory: memory()?.peak, ..puts })
}

async fn ask<T: DeserializeOwned>(node: &mut JsonProcess, ask: Ask) -> anyhow::Result<T> {
    node.tell(&ask).await?;
    node.hear(TIMEOUT).await
}

/// Runs client writes during a change to the map, and prints their statistics. Returns the puts of
/// each writer.
async fn phase(
    name: &str,
    plan: Plan,
    writers: &mut [JsonProcess],
    change: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<Vec<Puts>> {
    let share = plan.keys / WRITERS as u64;
    for (number, writer) in (0..).zip(writers.iter_mut()) {
        writer.tell(&Ask::Write(number * share, (number + 1) * share, plan.interval)).await?;
    }
    let begin = now();
    change.await.with_context(|| format!("{name} failed"))?;
    let seconds = begin.elapsed().as_secs_f64();
    let all: Vec<Puts> = try_join_all(writers.iter_mut().map(|it| ask(it, Ask::Stop))).await?;
    let most = |figure: fn(&Puts) -> f64| all.iter().map(figure).fold(0.0, f64::max);
    let errors: Vec<&String> = all.iter().flat_map(|it| &it.errors).collect();
    println!(
        "{name}: {seconds:.1} s, {} puts, {} errors, 99 % within {:.0} ms, the slowest {:.0} ms; \
         peak memory of a node {:.0} MiB",
        all.iter().map(|it| it.count).sum::<u64>(),
        errors.len(),
        most(|it| it.p99_ms),
        most(|it| it.longest_ms),
        most(|it| (it.peak_memory >> 20) as f64),
    );
    errors.first().inspect(|error| println!("  the first error: {error}"));
    Ok(all)
}

fn judge(change: &str, all: &[Puts], report: &mut Report) {
    let slowest = all.iter().map(|puts| puts.longest_ms / 1e3).reduce(f64::max);
    let row = Row::new("shards", "aether", &format!("slowest-put/{change}"), "s", slowest);
    report.push_limited(row.under("an open loop, durable, one run"), LONGEST.as_secs_f64());
    if let Some(error) = all.iter().find_map(|puts| puts.errors.first()) {
        report.fail(format!("shards: a put failed during the {change}: {error}"));
    }
}

/// Runs the workload. Returns `true` if every put succeeded in under a second.
pub async fn measure(quick: bool) -> anyhow::Result<bool> {
    let mut report = Report::default();
    run(Size::new(quick), &mut report).await?;
    Ok(report.is_all_met())
}

pub(crate) async fn run(size: Size, report: &mut Report) -> anyhow::Result<()> {
    let folder = tempfile::tempdir_in(".")?;
    let plan = Plan::new(size);
    let Plan { keys, shards, .. } = plan;
    let mut nodes = Vec::new();
    for number in 0..=NODES {
        let data = serde_json::to_string(&folder.path().join(number.to_string()))?;
        let mut command = Command::new(std::env::current_exe()?);
        nodes.push(JsonProcess::start(command.args(["shards", "--host", &data]))?);
    }
    let ticket: String = ask(&mut nodes[0], Ask::Create(shards.try_into()?)).await?;
    let join = || Ask::Join(ticket.clone());
    try_join_all(nodes[1..NODES].iter_mut().map(|node| ask::<String>(node, join()))).await?;
    ask::<()>(&mut nodes[0], Ask::Settle(NODES, shards)).await?;

    let (begin, share) = (now(), keys / NODES as u64);
    let fill = |(number, node)| ask::<()>(node, Ask::Fill(number * share, (number + 1) * share));
    try_join_all((0..).zip(&mut nodes[..NODES]).map(fill)).await?;
    println!("filling: {keys} keys, {:.0} a second", keys as f64 / begin.elapsed().as_secs_f64());

    let (writers, [old, new]) = nodes.split_at_mut(WRITERS) else { unreachable!("there are six") };
    let rest = async {
        tokio::time::sleep(Duration::from_secs(if size == Size::Full { 30 } else { 2 })).await;
        Ok(())
    };
    // The disks are still busy with the initial data, so this phase is reported but can't fail.
    phase("no change", plan, writers, rest).await?;
    let add = async {
        ask::<String>(new, join()).await?;
        ask(new, Ask::Settle(NODES + 1, shards)).await
    };
    judge("join", &phase("adding a node", plan, writers, add).await?, report);
    let drain = async {
        ask::<()>(old, Ask::Drain).await?;
        ask(new, Ask::Settle(NODES, shards)).await
    };
    judge("drain", &phase("draining a node", plan, writers, drain).await?, report);
    let split = async {
        ask::<()>(new, Ask::Split).await?;
        ask(new, Ask::Settle(NODES, shards + 1)).await
    };
    judge("split", &phase("splitting a shard", plan, writers, split).await?, report);
    let count: u64 = ask(new, Ask::Count).await?;
    ensure!(count == keys, "the map has {count} keys, not {keys}");
    try_join_all(nodes.into_iter().map(JsonProcess::end)).await?;
    Ok(())
}
