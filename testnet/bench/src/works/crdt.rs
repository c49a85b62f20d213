//! Spaces: durable puts per second, write amplification, and the traffic that two replicas need to
//! sync.
//!
//! - **In batches**: one node with an on-disk store. Eight writers put 20-byte keys with random
//!   100-byte values in batches of 1,000, and wait for each batch to be synced. *Engine* is the
//!   bare store, given the same keys and values in the same batches.
//! - **From 64**: 64 writers each put one key at a time and wait for it. *Disk* is the ideal rate
//!   of 64 writers that share every sync: 64 divided by the median time to sync 4 KiB to a file in
//!   the same folder, measured in the same run.
//! - **Private**: both of those in a private space, beside one with granted access.
//! - **Written**: bytes that the process wrote to disk (`/proc/self/io`) until the node shut down,
//!   per byte of keys and values.
//! - **Kept**: disk usage per key in the data folder, excluding the engine's 64 MiB journal. Each
//!   key is written eleven times, in batches of 1,000 and in a new order each round; then the space
//!   is compacted and closed.
//! - **Sync**: two in-memory replicas, running as on a node but without disk or network. Counts all
//!   traffic from connection to convergence. The differences are single-put entries, all written by
//!   one replica.
//! - **Fetch**: a new replica gets a map or a document from another node, and stores it. The map is
//!   compared with iroh-docs, a program of `testnet/peers`, and the document with Automerge's own
//!   sync protocol. The rows' conditions say what each side does.

pub(crate) mod fetch;
pub mod trial;

use std::path::PathBuf;

use trial::{Sample, Subject, Trial};

use super::{
    Effort,
    runs::{self, Figure, compare, interleave},
};
use crate::{
    process::fresh,
    report::{Report, Row},
};

const WORK: &str = "crdt";
const AETHER: &str = "aether";

type Runs = runs::Runs<Trial>;

const RATE: Figure<Sample> = ("rate", "puts/s", |sample| sample.operations / sample.seconds);
const DISK: Figure<Sample> = ("disk", "puts/s", |sample| 64.0 / sample.sync_seconds);
const WRITTEN: Figure<Sample> = ("written", "bytes/byte", |sample| sample.written / sample.given);
const KEPT: Figure<Sample> = ("kept", "bytes/key", |sample| sample.written / sample.operations);
/// The size budget per key: twice the live data, plus 64 bytes.
const ALLOWED: Figure<Sample> =
    ("allowed", "bytes/key", |sample| 2.0 * sample.given / sample.operations + 64.0);
const SENT: Figure<Sample> = ("said", "bytes", |sample| sample.written);
const SYNC_BUDGET: Figure<Sample> = ("least", "bytes", |sample| 2.0 * sample.given + 1024.0);

/// Runs all space benchmarks.
pub async fn measure(effort: Effort, report: &mut Report) {
    measure_with(effort, None, report).await;
}

/// Like [`measure`], with the edit history of the document that is fetched.
pub(crate) async fn measure_with(effort: Effort, trace: Option<PathBuf>, report: &mut Report) {
    fetch::measure(effort, trace, report).await;
    puts(effort, report).await;
    footprint(effort, report).await;
    sync(effort, report).await;
}

fn runs(subject: Subject, operations: u64) -> Runs {
    Runs::new(WORK, Trial { subject, operations, seed: 0 })
}

async fn puts(effort: Effort, report: &mut Report) {
    let (batched, single) = if effort.quick { (50_000, 2_000) } else { (500_000, 20_000) };
    let mut all = [
        runs(Subject::Batches, batched),
        runs(Subject::Engine, batched),
        runs(Subject::Single, single),
        runs(Subject::PrivateBatches, batched),
        runs(Subject::PrivateSingle, single),
    ];
    interleave(effort.runs, &mut all, report).await;
    let [batches, engine, single, private_batches, private_single] = &all;
    let conditions = format!(
        "{batched} puts of 120 bytes in batches of 1,000 from 8 writers, one process, durable, \
         signed by the node, {}",
        effort.describe()
    );
    let required = Row::new(WORK, "required", "puts-in-batches", "puts/s", Some(100_000.0));
    let aether = batches.row(AETHER, "puts-in-batches", &conditions, RATE);
    compare(report, Some(required), [aether]);
    let base = engine.row("engine", "puts-in-batches-beside-engine", &conditions, RATE);
    let aether = batches.row(AETHER, "puts-in-batches-beside-engine", &conditions, RATE);
    compare(report, base, [aether]);
    let base = batches.row("granted", "private-in-batches", &conditions, RATE);
    compare(report, base, [private_batches.row(AETHER, "private-in-batches", &conditions, RATE)]);
    let required = Row::new(WORK, "put", "written-per-byte", "bytes/byte", Some(1.0));
    let aether = batches.row(AETHER, "written-per-byte", &conditions, WRITTEN);
    compare(report, Some(required), [aether]);
    let conditions =
        format!("one put of 120 bytes at a time, one process, durable, {}", effort.describe());
    let base = single.row("granted", "private-from-64", &conditions, RATE);
    compare(report, base, [private_single.row(AETHER, "private-from-64", &conditions, RATE)]);
    let base = single.row("disk", "puts-from-64", &conditions, DISK);
    let aether = single.row(AETHER, "puts-from-64", &conditions, RATE);
    compare(report, base, [aether]);
}

async fn footprint(effort: Effort, report: &mut Report) {
    let keys = if effort.quick { 20_000 } else { 200_000 };
    let mut all = [runs(Subject::Kept, keys)];
    let effort = Effort { runs: effort.runs.min(3), ..effort };
    interleave(effort.runs, &mut all, report).await;
    let [kept] = &all;
    let conditions = format!(
        "{keys} keys of 20 bytes with values of 100, each written eleven times, then compacted, \
         without the journal of 64 MiB, {}",
        effort.describe()
    );
    let base = kept.row("allowed", "kept-per-key", &conditions, ALLOWED);
    compare(report, base, [kept.row(AETHER, "kept-per-key", &conditions, KEPT)]);
}

async fn sync(effort: Effort, report: &mut Report) {
    let keys = if effort.quick { 10_000 } else { 1_000_000 };
    let differences = [0, 100, 10_000];
    let mut all = differences.map(|differences| runs(Subject::Sync { differences }, keys));
    let effort = Effort { runs: effort.runs.min(3), ..effort };
    interleave(effort.runs, &mut all, report).await;
    for (differences, runs) in differences.into_iter().zip(&all) {
        let conditions = format!(
            "two replicas of {keys} keys, {differences} entries differ, in memory, signatures \
             verified, {}",
            effort.describe()
        );
        let metric = format!("sync-{differences}");
        // The traffic budget of a sync: twice the size of the differing entries, plus 1 KiB.
        let base = runs.row("allowed", &metric, &conditions, SYNC_BUDGET);
        compare(report, base, [runs.row(AETHER, &metric, &conditions, SENT)]);
    }
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        fresh(WORK, &Self { seed, ..self.clone() }).await
    }
}
