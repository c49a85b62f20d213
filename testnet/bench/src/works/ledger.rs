//! The ledger: signed payments finalized per second by four validators that each verify every
//! signature.
//!
//! The validators run in one process, durable and encrypted, over loopback. The load is pre-signed
//! one-coin payments among 256 accounts, a quarter submitted to each validator.
//!
//! - **Transfers**: payments finalized per second when all are submitted at once. Two baselines are
//!   measured in the same run and process. The *unavoidable* baseline runs four threads, each with
//!   its own store, that do only a validator's essential work for blocks of the same size: verify
//!   each signature strictly, update the balances and their Merkle tree, and sync once per block.
//!   The *signatures alone* baseline runs four threads that only verify the signatures.
//! - **Half load**: payments arrive at half that rate, whether or not earlier ones are final (an
//!   open loop). Latency is from a payment's scheduled time to finality on the submitting
//!   validator.

pub(crate) mod growth;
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

const WORK: &str = "ledger";
const AETHER: &str = "aether";
/// The target median latency at half load, in milliseconds.
const TARGET: f64 = 50.0;

const RATE: Figure<Sample> = ("transfers", "payments/s", |sample| sample.rate);
const UNAVOIDABLE: Figure<Sample> = ("transfers", "payments/s", |sample| sample.unavoidable);
const SIGNATURES: Figure<Sample> = ("transfers", "payments/s", |sample| sample.signatures);
const P50: Figure<Sample> = ("p50", "ms, median", |sample| sample.p50 * 1e3);
const P99: Figure<Sample> = ("p99", "ms, 99 %", |sample| sample.p99 * 1e3);

/// Runs all ledger benchmarks.
pub async fn measure(effort: Effort, report: &mut Report) {
    let payments = if effort.quick { 10_000 } else { 50_000 };
    let trial = Trial { payments, seconds: effort.seconds(), seed: 0 };
    let mut runs = [Runs::new(WORK, trial)];
    interleave(effort.runs, &mut runs, report).await;
    let [runs] = &runs;
    let conditions = format!(
        "4 validators, one process, durable, encrypted, all signatures verified by each, \
         {payments} payments signed beforehand, {}",
        effort.describe()
    );
    let base = runs.row("unavoidable", "transfers", &conditions, UNAVOIDABLE);
    compare(report, base, [runs.row(AETHER, "transfers", &conditions, RATE)]);
    let metric = "transfers-beside-signatures";
    let base = runs.row("signatures alone", metric, &conditions, SIGNATURES);
    compare(report, base, [runs.row(AETHER, metric, &conditions, RATE)]);
    let conditions = format!("{conditions}, at half of the rate");
    let target = Row::new(WORK, "asked for", "p50-at-half", P50.1, Some(TARGET)).under(&conditions);
    compare(report, Some(target), [runs.row(AETHER, "p50-at-half", &conditions, P50)]);
    compare(report, None, [runs.row(AETHER, "p99-at-half", &conditions, P99)]);
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        let deadline = Duration::from_secs(300 + self.seconds + self.payments / 100);
        fresh_within(deadline, WORK, &Self { seed, ..self.clone() }).await
    }
}
