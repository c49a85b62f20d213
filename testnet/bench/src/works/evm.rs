//! The EVM chain: transactions that become final per second on four validators.
//!
//! The validators run in one process, durable and encrypted, over loopback. Clients send batches of
//! transactions from 256 accounts, signed beforehand, to all four over HTTP.
//!
//! - **Transfers** of ether and of a token, beside two baselines in the same run. The *unavoidable*
//!   one runs four threads that each only recover the senders and run revm in memory. *anvil*, if
//!   it is on the `PATH`, gets the same requests; it is one node and stores nothing.
//! - **The same transfers** of ether with generous gas limits, and through a follower.
//! - **A lone receipt**: the time from sending one transaction to holding its receipt.
//! - **Views lost** to blocks that are full of the slowest precompiles, and to calls that keep all
//!   reading threads busy.

mod client;
pub(crate) mod growth;
mod heavy;
mod load;
mod members;
pub mod trial;

use std::time::Duration;

use trial::{Sample, Trial};

use super::{
    Effort,
    runs::{self, Figure, Runs, compare, interleave},
};
use crate::{
    process::fresh_within,
    report::{Report, Row},
};

const WORK: &str = "evm";
const AETHER: &str = "aether";
const RATE: &str = "transactions/s";

/// A metric, the rate that is asked for, and the figures of Aether, the loop and anvil.
type Rates = (&'static str, f64, [fn(&Sample) -> f64; 3]);

const RATES: [Rates; 2] = [
    (
        "transfers",
        3000.0,
        [|run| run.ether.aether, |run| run.ether.unavoidable, |run| run.ether.anvil],
    ),
    (
        "token-transfers",
        2000.0,
        [|run| run.token.aether, |run| run.token.unavoidable, |run| run.token.anvil],
    ),
];
/// Other ways to send the transfers of ether.
const VARIANTS: [Figure<Sample>; 2] = [
    ("generous-gas-limits", RATE, |sample| sample.generous),
    ("through-a-follower", RATE, |sample| sample.through_follower),
];
const RECEIPT: Figure<Sample> = ("receipt", "ms, median", |sample| sample.receipt * 1e3);
const SLOWEST: Figure<Sample> = ("slowest-block", "s", |sample| sample.slowest_block);
const LOST: Figure<Sample> = ("views-lost", "views", |sample| sample.views_lost as f64);

/// Runs all benchmarks of the chain.
pub async fn measure(effort: Effort, report: &mut Report) {
    let (transactions, seconds) = if effort.quick { (10_000, 5) } else { (50_000, 60) };
    let mut runs = [Runs::new(WORK, Trial { transactions, seconds, seed: 0 })];
    interleave(effort.runs, &mut runs, report).await;
    let [runs] = &runs;
    if runs.samples().iter().any(|sample| sample.ether.anvil == 0.0) {
        report.omit("anvil", "anvil isn't installed; the npm package @foundry-rs/anvil has it");
    }
    let conditions = format!(
        "4 validators, one process, durable, encrypted, JSON-RPC over HTTP, {transactions} \
         transactions signed beforehand, {seconds} s of heavy calls, {}",
        effort.describe()
    );
    let asked = |metric, unit, value| {
        Some(Row::new(WORK, "asked for", metric, unit, Some(value)).under(&conditions))
    };
    for (name, wanted, [aether, unavoidable, anvil]) in RATES {
        let row = |subject, metric: &str, figure| {
            runs.row(subject, metric, &conditions, (name, RATE, figure))
        };
        compare(report, asked(name, RATE, wanted), [row(AETHER, name, aether)]);
        for (subject, figure) in [("unavoidable", unavoidable), ("anvil", anvil)] {
            let metric = format!("{name}-beside-{subject}");
            if let Some(base) = row(subject, &metric, figure).filter(|base| base.value > Some(0.0))
            {
                compare(report, Some(base), [row(AETHER, &metric, aether)]);
            }
        }
    }
    let row = |figure: Figure<Sample>| [runs.row(AETHER, figure.0, &conditions, figure)];
    for variant in VARIANTS {
        let plain: Figure<Sample> = (variant.0, RATE, |sample| sample.ether.aether);
        compare(report, runs.row("plain transfers", variant.0, &conditions, plain), row(variant));
    }
    compare(report, asked(RECEIPT.0, RECEIPT.1, 20.0), row(RECEIPT));
    compare(report, None, row(SLOWEST));
    compare(report, None, row(LOST));
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        let deadline = Duration::from_secs(600 + self.transactions / 50);
        fresh_within(deadline, WORK, &Self { seed, ..self.clone() }).await
    }
}
