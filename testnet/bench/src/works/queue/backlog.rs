//! Fills a single-member broker with ten million work queue messages and ten million tasks, a tenth
//! of them delayed. Measures dequeue latency, memory usage, and restart time after `SIGKILL`.

use std::time::Duration;

use aether_queue::{
    Broker,
    streams::{ConsumerConfig, NewMessage, Retention, StreamConfig},
    tasks::TaskSpec,
};
use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream};
use peer_sample::{Latencies, now};
use serde::{Deserialize, Serialize};

use super::{
    member::Ask,
    trial::{Payloads, ask, start},
};
use crate::{
    process::memory,
    report::{Report, Row},
    works::Size,
};

const NAME: &str = "backlog";
const SIZE: usize = 64;
const DELAY: Duration = Duration::from_secs(24 * 3600);
/// The number of messages, and of tasks, to dequeue when measuring the median latency.
const PROBES: u32 = 500;
const MAX_START: Duration = Duration::from_secs(10);
/// The factor by which the backlog may slow a dequeue down.
const MAX_SLOWDOWN: f64 = 1.5;
const MAX_MEMORY_MIB: u64 = 1024;

/// The median latencies of dequeuing a message and a task, in milliseconds, and the peak memory
/// usage.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Probe(f64, f64, u64);

pub(super) async fn fill(broker: &Broker, count: u64) -> anyhow::Result<()> {
    let (mut config, mut payloads) = (StreamConfig::new([NAME]), Payloads::new(count, 0));
    config.retention = Retention::WorkQueue;
    let (log, tasks) = (broker.create_stream(NAME, config).await?, broker.tasks());
    let consumer = log.create_consumer(NAME, ConsumerConfig::default()).await?;
    let publish = |_| log.publish(NewMessage::new(NAME, &payloads.next()[..SIZE]));
    stream::iter(0..count).map(publish).buffered(4096).try_for_each(async |_| Ok(())).await?;
    let mut left = count / 10;
    while left > 0 {
        let some = consumer.fetch(left.min(1000) as u32, Duration::ZERO).await?;
        try_join_all(some.iter().map(|it| consumer.nak(it, DELAY))).await?;
        left -= some.len() as u64;
    }
    let push = |number: u64| {
        let delay = if number.is_multiple_of(10) { DELAY } else { Duration::ZERO };
        tasks.push(TaskSpec::new(NAME, &payloads.next()[..SIZE]).with_delay(delay))
    };
    Ok(stream::iter(0..count).map(push).buffered(4096).try_for_each(async |_| Ok(())).await?)
}

pub(super) async fn probe(broker: &Broker, count: u32) -> anyhow::Result<Probe> {
    let (consumer, tasks) = (broker.stream(NAME).consumer(NAME), broker.tasks());
    let (mut fetches, mut leases) = (Latencies::new()?, Latencies::new()?);
    for _ in 0..count {
        let asked = now();
        let delivery = consumer.fetch(1, Duration::ZERO).await?.pop().context("no message")?;
        fetches.record(asked.elapsed())?;
        consumer.ack(&delivery).await?;
        let asked = now();
        let task = tasks.lease(NAME, &[NAME.into()], 1, DELAY).await?.pop().context("no task")?;
        leases.record(asked.elapsed())?;
        tasks.complete(task.lease(), "").await?;
    }
    Ok(Probe(fetches.millis(0.5), leases.millis(0.5), memory()?.peak))
}

/// Runs the benchmark, with 1 % of the backlog if `is_quick`. Returns whether the broker stayed
/// within the limits.
pub async fn measure(is_quick: bool) -> anyhow::Result<bool> {
    let mut report = Report::default();
    run(Size::new(is_quick), &mut report).await?;
    Ok(report.is_all_met())
}

pub(crate) async fn run(size: Size, report: &mut Report) -> anyhow::Result<()> {
    let folder = tempfile::tempdir_in(".")?;
    let (count, probes) = match size {
        Size::Full => (10_000_000, PROBES),
        Size::Quick => (100_000, PROBES),
        Size::Smoke => (2000, PROBES / 10),
    };
    let show = |when: &str, Probe(fetch, lease, peak): &Probe| {
        println!("{when:<24} fetch {fetch:.2} ms, lease {lease:.2} ms, at most {} MiB", peak >> 20);
    };
    let mut member = start(folder.path())?;
    ask::<String>(&mut member, Ask::Create(1)).await?;
    ask::<()>(&mut member, Ask::Fill(1000)).await?;
    let few: Probe = ask(&mut member, Ask::Probe(probes)).await?;
    show("1000 of each", &few);
    let began = now();
    ask::<()>(&mut member, Ask::Fill(count)).await?;
    println!("filled in {:.0?}", began.elapsed());
    let many: Probe = ask(&mut member, Ask::Probe(probes)).await?;
    show(&format!("{count} of each"), &many);
    member.kill().await?;

    let (began, mut member) = (now(), start(folder.path())?);
    ask::<String>(&mut member, Ask::Create(1)).await?;
    ask::<Probe>(&mut member, Ask::Probe(1)).await?;
    let started = began.elapsed();
    let after: Probe = ask(&mut member, Ask::Probe(probes)).await?;
    show(&format!("started in {started:.2?}"), &after);
    ensure!(few.0 > 0.0 && few.1 > 0.0, "nothing was measured");
    let slowdown = (after.0 / few.0).max(after.1 / few.1);
    let conditions = format!("1 member, {count} messages and as many tasks, one run");
    let row = |metric, unit, value| {
        Row::new(NAME, "aether", metric, unit, Some(value)).under(&conditions)
    };
    report.push_limited(row("start", "s", started.as_secs_f64()), MAX_START.as_secs_f64());
    report.push_limited(row("slowdown", "times", slowdown), MAX_SLOWDOWN);
    let peak = many.2 >> 20;
    if peak >= MAX_MEMORY_MIB {
        report.fail(format!("{NAME}: {peak} MiB of memory, the limit is {MAX_MEMORY_MIB}"));
    }
    Ok(())
}
