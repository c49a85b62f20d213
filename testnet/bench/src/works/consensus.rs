//! Groups: time to finality, and commands per second.
//!
//! Four validators run on this machine. Commands are 512 random bytes, which the state machine
//! ignores.
//!
//! - **Idle**: one command at a time, submitted to each validator in turn after a pause, so usually
//!   not to the leader. The latency budget (*allowed*) is 3 ms plus three disk syncs. The sync time
//!   is measured in the same run, with four threads concurrently writing 4 KiB to separate files.
//! - **Load**: commands arrive at a fixed rate, whether or not earlier ones are final (an open
//!   loop), a quarter at each validator. *The knee* is the highest rate at which 95 % of the
//!   commands are finalized during the load, over 30 seconds after a 10-second warm-up; rates are
//!   probed briefly first. Latency is measured at the knee, from submission to finality on the
//!   submitting validator. CPU time covers all processes, including the load generator.
//! - **Late**: a fifth node opens a group that has many blocks. Measures the time to catch up with
//!   everything final at that point, from a snapshot and the blocks after it.
//!
//! The load is measured in every configuration: durable or not, encrypted or not, and validators in
//! one process or one each; always over TCP. *Not durable* is the same storage on in-memory files
//! (`/dev/shm`, up to 12 GB). *Not encrypted* is a node mode that only this program can enable. Two
//! baselines run with the same configurations and load:
//!
//! - **Malachite** (Tendermint), always encrypted. Its validators propose the commands submitted to
//!   them and write decided values to a file, synced in durable configurations. It is reported at
//!   its best: with the maximum value size and dissemination mode that were fastest in a
//!   preliminary run.
//! - **etcd** (Raft) with three nodes, for reference: it tolerates crashes but not Byzantine
//!   faults. Commands are puts, sent by a client in a separate process.
//!
//! Both need `testnet/peers` to be built, and are reported as skipped otherwise.

mod controller;
pub mod kills;
pub(super) mod load;
pub mod member;
pub mod trial;
pub mod writers;

use std::time::Duration;

use trial::{Sample, Subject, Trial};

use super::{
    Effort,
    runs::{self, Figure, compare, interleave},
};
use crate::{
    process::fresh_within,
    report::{Report, Row},
};

const WORK: &str = "consensus";
const AETHER: &str = "aether";
/// The number of validators in a group.
const VALIDATORS: usize = 4;
/// The target time to finality of a lone command, in milliseconds.
const ALONE: f64 = 4.0;

type Runs = runs::Runs<Trial>;

const FINALITY: Figure<Sample> = ("finality", "ms", |sample| sample.p50 * 1e3);
const ALLOWED: Figure<Sample> = ("allowed", "ms", |sample| 3.0 + 3.0 * sample.sync_seconds * 1e3);
const LATE: Figure<Sample> = ("has all", "s", |sample| sample.p50);

/// Runs all consensus benchmarks.
pub async fn measure(effort: Effort, report: &mut Report) {
    let trial = |subject| Trial { subject, seconds: effort.seconds(), blocks: 0, seed: 0 };
    let mut idle = [Runs::new(WORK, trial(Subject::Idle))];
    interleave(effort.runs, &mut idle, report).await;
    let [idle] = &idle;
    let conditions = format!(
        "4 validators, one process, durable, encrypted, votes verified, 512 B opaque commands, {}",
        effort.describe()
    );
    let base = idle.row("allowed", "finality-idle", &conditions, ALLOWED);
    compare(report, base, [idle.row(AETHER, "finality-idle", &conditions, FINALITY)]);
    let target = Row::new(WORK, "asked for", "finality-alone", FINALITY.1, Some(ALONE));
    let alone = idle.row(AETHER, "finality-alone", &conditions, FINALITY);
    compare(report, Some(target.under(&conditions)), [alone]);
    load::measure(effort, report).await;
    let blocks = if effort.quick { 10_000 } else { 100_000 };
    let mut late = [Runs::new(WORK, Trial { blocks, ..trial(Subject::Late) })];
    interleave(1, &mut late, report).await;
    let [late] = &late;
    let conditions = format!("{conditions}, {blocks} blocks");
    compare(report, None, [late.row(AETHER, "late-member", &conditions, LATE)]);
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        // Blocks are produced sequentially, each within 15 ms on a slow machine.
        let deadline = Duration::from_secs(180 + self.blocks / 50);
        fresh_within(deadline, WORK, &Self { seed, ..self.clone() }).await
    }
}
