//! Fault injection tests of a key-value store, a sharded map or a broker. Clients record their
//! operations while a stage injects faults, and the histories are checked afterwards.
//!
//! - [`members`]: the store's nodes and their faults; [`clocks`]: wall clock jumps; [`partition`]:
//!   network partitions; [`shards`]: reconfiguration of a sharded map.
//! - [`endpoints`]: a client for etcd's JSON API that fails over between members.
//! - [`registers`]: clients that read and write keys; [`history`]: the linearizability checker.
//! - [`holders`]: clients that hold leases; [`lease`]: the lease expiry checker.
//! - [`queues`]: clients of a broker; [`effects`]: the checker for delivery guarantees.

mod clocks;
mod effects;
mod endpoints;
mod history;
mod holders;
mod lease;
mod members;
mod partition;
mod queues;
mod registers;
mod shards;

use std::{cell::Cell, fs, num::NonZero, thread, time::Duration};

use anyhow::{Result, bail};
use futures::{StreamExt as _, future::try_join_all, stream};

use self::{endpoints::Endpoints, holders::Holders, queues::Queues, registers::Registers};
pub(crate) use self::{members::Members, partition::Partition, registers::HISTORY};
use crate::{
    lab::{Lab, now},
    progress::unless_stalled,
    report::float,
};

/// The number of concurrent key-value clients, and of lease clients.
const CLIENTS: usize = 12;
const HOLDERS: usize = 3;

/// The interval for polling the clients' progress.
const POLL: Duration = Duration::from_millis(10);

/// The service under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Store,
    /// A sharded map. It has no leases.
    Map,
    Broker,
}

/// The clients and their recorded histories.
pub(crate) struct Load {
    endpoints: Endpoints,
    registers: Registers,
    holders: Holders,
    queues: Queues,
    is_over: Cell<bool>,
}

impl Load {
    /// Returns the number of completed operations on keys, tasks and messages.
    pub(crate) fn answered(&self) -> usize {
        self.registers.answered() + self.queues.answered()
    }

    /// Returns the number of histories so far.
    pub(crate) fn recorded(&self) -> usize {
        self.registers.answered() / HISTORY + self.queues.checked.borrow().len()
    }

    /// Waits until this many more operations have completed.
    pub(crate) async fn advance(&self, operations: usize) {
        let wanted = self.answered() + operations;
        while self.answered() < wanted {
            tokio::time::sleep(POLL).await;
        }
    }
}

/// Creates a store and runs clients against it until `faults` returns. Then reports the check
/// results and deletes the store.
pub(crate) async fn trial(
    lab: &mut Lab,
    (stage, subject): (&str, Subject),
    faults: impl AsyncFnOnce(&mut Members<'_>, &Load) -> Result<()>,
) -> Result<()> {
    let (timeout, started) = (lab.timeout(), now());
    let load = Load {
        endpoints: Endpoints::new(subject, u64::try_from(lab.draw(1 << 30))?)?,
        registers: Registers::default(),
        holders: Holders::default(),
        queues: Queues::default(),
        is_over: Cell::new(false),
    };
    let mut members = Members::found(lab, &load.endpoints).await?;
    members.lab.report.time(stage, "founded", started.elapsed());

    let started = now();
    let keys = async {
        let faults = async {
            faults(&mut members, &load).await?;
            load.is_over.set(true);
            Ok(())
        };
        if subject == Subject::Broker {
            let clients = (0..2).map(|_| load.queues.run(&load.endpoints, &load.is_over));
            return futures::try_join!(faults, try_join_all(clients)).map(drop);
        }
        let clients = (0..CLIENTS).map(|_| load.registers.run(&load.endpoints, &load.is_over));
        futures::try_join!(faults, try_join_all(clients))?;
        load.registers.read_all(&load.endpoints).await
    };
    let holders = if subject == Subject::Store { HOLDERS } else { 0 };
    let holders =
        try_join_all((0..holders).map(|_| load.holders.run(&load.endpoints, &load.is_over)));
    let all = async { futures::try_join!(keys, holders) };
    let ended = unless_stalled(timeout, || load.answered(), all).await;
    let took = started.elapsed();
    // Report a crashed node first, since it is more informative than the clients' errors.
    members.lab.cluster.check()?;
    let Some(ended) = ended else {
        let (last, members) = (load.endpoints.last_failure(), members.describe().await);
        bail!("no progress for {timeout:?}; the last failure: {last}\n  {members}");
    };
    ended?;

    if subject == Subject::Map {
        members.dissolve().await?;
        return report_keys(lab, stage, &load, took).await;
    }
    let term = members.status(members.nodes().start).await?.term;
    members.dissolve().await?;
    lab.report.measure(stage, "terms", float(term), "");
    if subject == Subject::Broker {
        report_queues(lab, stage, &load);
        return Ok(());
    }
    report_keys(lab, stage, &load, took).await?;
    let leases = load.holders.take();
    lab.report.measure(stage, "leases that ran out", float(leases.len()), "");
    let renewals = leases.iter().map(|lease| lease.renewals.len() - 1).sum();
    lab.report.measure(stage, "renewals", float(renewals), "");
    let early = leases.iter().filter(|lease| lease.has_ended_early());
    let early = early.inspect(|lease| println!("  {lease:?}")).count();
    lab.report.none(stage, "leases that ended early", early);
    Ok(())
}

fn report_queues(lab: &mut Lab, stage: &str, load: &Load) {
    let (report, checked) = (&mut lab.report, load.queues.checked.take());
    report.measure(stage, "operations", float(load.answered()), "");
    report.measure(stage, "stale results refused", float(load.queues.stale.get()), "");
    report.measure(stage, "messages delivered again", float(load.queues.redelivered.get()), "");
    report.measure(stage, "histories", float(checked.len()), "");
    let broken = checked.iter().flatten().inspect(|promise| println!("  {promise}"));
    report.none(stage, "promises broken", broken.count());
}

async fn report_keys(lab: &mut Lab, stage: &str, load: &Load, took: Duration) -> Result<()> {
    let (report, answered) = (&mut lab.report, float(load.answered()));
    report.measure(stage, "operations", answered, "");
    let rate = answered / took.as_secs_f64().max(0.001);
    report.measure(stage, "rate, with all that happened", rate, "operations/s");
    let counts = load.registers.counts();
    report.measure(stage, "writes retried for want of an answer", float(counts.retried), "");
    report.measure(stage, "writes repeated after their answer", float(counts.repeated), "");
    report.none(stage, "repeats with another answer", counts.contradicted);

    let (histories, started) = (load.registers.take(), now());
    let full = histories.iter().filter(|history| history.len() >= HISTORY).count();
    let checks = stream::iter(histories).map(|history| {
        tokio::task::spawn_blocking(move || {
            let started = now();
            ((!history.is_linearizable()).then(|| history.to_string()), started.elapsed())
        })
    });
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let (mut checks, mut wrong, mut slowest) =
        (checks.buffered(threads).enumerate(), 0, Duration::ZERO);
    while let Some((key, checked)) = checks.next().await {
        let (counterexample, took) = checked?;
        slowest = slowest.max(took);
        if let Some(text) = counterexample {
            let file = lab.cluster.folder().join(format!("{stage}-history{key}.txt"));
            fs::write(&file, text)?;
            println!("  not linearizable: {} (kept with --data)", file.display());
            wrong += 1;
        }
    }
    report.measure(stage, &format!("histories of {HISTORY} operations"), float(full), "");
    report.none(stage, "histories not linearizable", wrong);
    report.time(stage, "checked", started.elapsed());
    report.time(stage, "longest check of a history", slowest);
    Ok(())
}
