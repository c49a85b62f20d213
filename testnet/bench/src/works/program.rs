//! Two builds of `aether` side by side, such as the packaged one and a release build. Each runs a
//! testnet of three durable nodes, which is started afresh for each run.
//!
//! - **Puts** and linearizable **gets** by etcd's API, 256 in flight. Each get asks for a key that
//!   was put, and must return its value.
//! - **Payments** by the HTTP API, 256 in flight. Each must be answered as final, and the accounts'
//!   nonces and coins must add up in the end.
//! - **Commands** to a group by the HTTP API, 256 in flight. Each must take effect once.
//! - **Hits** of one edge, for a page of 1 KiB, by `wrk`. None may reach the origin.
//! - **A route** that does little, `/health/live`, by `wrk`.
//!
//! A machine's speed drifts by more than the few percent in question. So the programs take turns of
//! a second, in the order A B B A, and a figure is the mean of all turns of all runs. Requests are
//! encoded before a turn and answers are checked after it, so a debug build of the bench will do.

mod clients;
mod commands;
mod grpc;
mod http1;
mod payments;
mod store;
mod web;

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result};

use self::{
    commands::Commands,
    payments::Payments,
    store::{Entries, Store},
    web::Site,
};
use super::{Effort, runs::compare, testnet::Testnet};
use crate::report::{Report, Row};

const WORK: &str = "program";
const TURN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
enum Load {
    Puts,
    Gets,
    Payments,
    Commands,
    Hits,
    Route,
}

/// Each load, with its metric and the name of one operation.
const LOADS: [(Load, &str, &str); 6] = [
    (Load::Hits, "hits", "hit"),
    (Load::Route, "route", "request"),
    (Load::Puts, "puts", "put"),
    (Load::Gets, "gets", "get"),
    (Load::Payments, "payments", "payment"),
    (Load::Commands, "commands", "command"),
];

/// The measurements of one turn.
#[derive(Clone, Copy)]
struct Turn {
    /// Operations per second.
    rate: f64,
    /// The CPU time of all nodes for one operation, in microseconds.
    cpu_micros: f64,
}

impl Turn {
    /// Returns the mean rate, and the mean CPU time of an operation.
    fn mean(turns: &[Self]) -> Self {
        let rates: f64 = turns.iter().map(|turn| turn.rate).sum();
        let cpu: f64 = turns.iter().map(|turn| turn.rate * turn.cpu_micros).sum();
        Self { rate: rates / turns.len() as f64, cpu_micros: cpu / rates }
    }
}

/// One program's nodes, and their clients.
struct Subject<'a> {
    testnet: Testnet,
    store: Store<'a>,
    payments: Payments,
    commands: Commands,
    site: Site,
}

impl<'a> Subject<'a> {
    async fn start(program: &Path, entries: &'a Entries) -> Result<Self> {
        let testnet = Testnet::up(program, None).await?;
        let payments = Payments::fund(&testnet).await?;
        let commands = Commands::found(&testnet).await?;
        let site = Site::start(&testnet).await?;
        Ok(Self { testnet, store: Store::new(entries), payments, commands, site })
    }

    async fn take_turn(&mut self, load: Load) -> Result<Turn> {
        match load {
            Load::Puts => self.store.puts(&self.testnet),
            Load::Gets => self.store.gets(&self.testnet),
            Load::Payments => self.payments.pay(&self.testnet),
            Load::Commands => self.commands.add(&self.testnet),
            Load::Hits => self.site.hits(&self.testnet).await,
            Load::Route => web::route(&self.testnet).await,
        }
    }

    async fn finish(self) -> Result<()> {
        self.payments.audit(&self.testnet).await?;
        self.commands.audit(&self.testnet).await?;
        self.testnet.run(&["testnet", "down"]).await
    }
}

/// Measures the first program, with the second as its baseline.
pub(crate) async fn measure(
    effort: Effort,
    programs: [&Path; 2],
    report: &mut Report,
) -> Result<()> {
    let names = programs.map(Path::display);
    let rounds = if effort.quick { 1 } else { 3 };
    let entries = Entries::new()?;
    let mut all = LOADS.map(|_| [Vec::new(), Vec::new()]);
    for run in 0..effort.runs {
        // One after the other, or both could choose the same free ports.
        let mut subjects = Vec::new();
        for (program, name) in programs.iter().zip(&names) {
            subjects.push(Subject::start(program, &entries).await.context(name.to_string())?);
        }
        for ((load, metric, _), turns) in LOADS.into_iter().zip(&mut all) {
            let earlier = turns[0].len();
            for side in (earlier..earlier + rounds).flat_map(order) {
                let turn = subjects[side].take_turn(load).await;
                turns[side].push(turn.with_context(|| format!("{metric} of {}", names[side]))?);
            }
            let [ours, theirs] = turns.each_ref().map(|turns| Turn::mean(&turns[earlier..]).rate);
            eprintln!("{WORK}: run {run}: {metric}: {ours:.0}/s, {:.3} times", ours / theirs);
        }
        for (subject, name) in subjects.into_iter().zip(&names) {
            subject.finish().await.context(name.to_string())?;
        }
    }
    for ((_, metric, operation), turns) in LOADS.into_iter().zip(all) {
        let [ours, theirs] = [(0, "aether"), (1, "beside")].map(|(side, subject)| {
            let mean = Turn::mean(&turns[side]);
            let count = turns[side].len();
            let conditions = format!("{}, 3 nodes, durable, mean of {count} turns", names[side]);
            let row = |metric: &str, unit: &str, value| {
                Some(Row::new(WORK, subject, metric, unit, Some(value)).under(&conditions))
            };
            let rate = row(metric, &format!("{operation}s/s"), mean.rate);
            [rate, row(&format!("cpu-per-{operation}"), "µs", mean.cpu_micros)]
        });
        for (row, base) in ours.into_iter().zip(theirs) {
            compare(report, base, [row]);
        }
    }
    Ok(())
}

/// Returns the order of the two programs in a round.
fn order(round: usize) -> [usize; 2] {
    if round.is_multiple_of(2) { [0, 1] } else { [1, 0] }
}
