//! What being watched costs: two testnets of three `aether` processes get the same load in turn.
//! One of them exports 1 % of its traces, and answers what an open dashboard asks.
//!
//! - **Calls**: 64 clients call a service through the HTTP API of all nodes. Each call goes to the
//!   owner of a random key, so two of three cross the mesh.
//! - **Puts**: 256 clients put 256-byte values by gRPC, as in [`kv`](super::kv).
//!
//! The page that shows the load is open. The browser's own work is left out, since it normally runs
//! on another machine.
//!
//! A machine's speed drifts by more than the few percent in question. So the testnets take turns of
//! two seconds, in the order A B B A, and a rate is the mean of all turns of all runs.

mod load;

use std::{path::Path, time::Duration};

use anyhow::ensure;

use self::load::{Collector, Load};
use super::{Effort, runs::compare, testnet::Testnet};
use crate::report::{Report, Row};

const WORK: &str = "dashboard";

/// The length of a turn, which is also how often the dashboard asks.
const TURN: Duration = Duration::from_secs(2);

/// The rates of each turn, per second.
#[derive(Default)]
struct Turns {
    plain: Vec<f64>,
    watched: Vec<f64>,
}

/// Runs both loads.
pub(crate) async fn measure(
    effort: Effort,
    aether: &Path,
    report: &mut Report,
) -> anyhow::Result<()> {
    let mut loads = [Load::Calls, Load::Puts].map(|load| (load, Turns::default()));
    for run in 0..effort.runs {
        let collector = Collector::start().await?;
        let plain = Testnet::up(aether, None).await?;
        let watched = Testnet::up(aether, Some(&collector.url())).await?;
        for (load, turns) in &mut loads {
            let exports = collector.exports();
            take_turns(*load, &plain, &watched, effort, turns).await?;
            ensure!(collector.exports() > exports, "no spans of {load:?} reached the collector");
            let ratio = mean(&turns.watched) / mean(&turns.plain);
            eprintln!("{WORK}: {load:?}: {ratio:.3} after run {run}");
        }
    }
    for (load, turns) in loads {
        let conditions = format!("3 nodes, durable, mean of {} turns", turns.plain.len());
        let (metric, unit) = load.metric();
        let row = |subject, rates| {
            Row::new(WORK, subject, metric, unit, Some(mean(rates))).under(&conditions)
        };
        compare(report, Some(row("plain", &turns.plain)), [Some(row("watched", &turns.watched))]);
    }
    Ok(())
}

async fn take_turns(
    load: Load,
    plain: &Testnet,
    watched: &Testnet,
    effort: Effort,
    turns: &mut Turns,
) -> anyhow::Result<()> {
    let rounds = if effort.quick { 1 } else { 3 };
    for testnet in [plain, watched] {
        load.rate(testnet, TURN).await?;
    }
    for _ in 0..rounds {
        turns.plain.push(load.rate(plain, TURN).await?);
        for _ in 0..2 {
            let (rate, ()) = tokio::try_join!(load.rate(watched, TURN), load.look(watched))?;
            turns.watched.push(rate);
        }
        turns.plain.push(load.rate(plain, TURN).await?);
    }
    Ok(())
}

fn mean(rates: &[f64]) -> f64 {
    rates.iter().sum::<f64>() / rates.len() as f64
}
