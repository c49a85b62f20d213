//! A new replica, beside those of iroh-docs and of Automerge.
//!
//! What a document costs depends on how many changes its edits became, so there are three cases.
//! The goals are on the first, in which both sides hold the same coalesced changes. A replayed
//! history arrives fast enough for that. A person's typing doesn't, and is nearer to the last case.

mod trial;

use std::path::PathBuf;

pub(crate) use self::trial::Trial;
use self::trial::{IROH_DOCS, Sample, Subject};
use super::{AETHER, WORK, trial::BATCH};
use crate::{
    process::peer,
    report::{Report, Row},
    works::{
        Effort,
        runs::{Figure, Runs, check, compare, interleave},
    },
};

const NODES: &str = "two nodes in one process, durable, over loopback, signatures verified";

const RATE: Figure<Sample> = ("rate", "keys/s", |sample| sample.count as f64 / sample.seconds);
const TIME: Figure<Sample> = ("time", "s", |sample| sample.seconds);
const STORED: Figure<Sample> = ("stored", "s", |sample| sample.seconds - sample.opening);
const BYTES: Figure<Sample> = ("bytes", "bytes", |sample| sample.bytes as f64);

pub(super) async fn measure(effort: Effort, trace: Option<PathBuf>, report: &mut Report) {
    let effort = Effort { runs: effort.runs.min(3), ..effort };
    keys(effort, report).await;
    document(effort, trace, report).await;
}

pub(crate) async fn smoke(report: &mut Report) {
    for fetch in [Subject::Keys { batch: 10 }, Subject::Coalesced, Subject::AutomergeCoalesced] {
        check(WORK, Trial { fetch, count: 100, trace: None, seed: 0 }, report).await;
    }
}

async fn keys(effort: Effort, report: &mut Report) {
    let count = if effort.quick { 10_000 } else { 100_000 };
    let runs = |fetch| Runs::new(WORK, Trial { fetch, count, trace: None, seed: 0 });
    let mut all = Vec::from([BATCH as usize, 1].map(|batch| runs(Subject::Keys { batch })));
    if peer(IROH_DOCS).is_some() {
        all.push(runs(Subject::IrohDocs));
    } else {
        report.omit(IROH_DOCS, "it isn't built; testnet/peers/build.sh builds it");
        let row = Row::new(WORK, "iroh-docs", "fetch-keys", RATE.1, None);
        // The goal has its row and no verdict, since this workload succeeds without peers.
        let goal = Some(format!("{WORK}/{}", row.metric));
        report.push(Row { goal, ..row }.under("left out: it isn't built"));
    }
    interleave(effort.runs, &mut all, report).await;
    for (metric, aether, written) in [
        ("fetch-keys", &all[0], "in batches of 1,000"),
        ("fetch-keys-put-singly", &all[1], "one at a time"),
    ] {
        let conditions = format!(
            "{count} keys of 20 bytes with values of 100, put {written}, {NODES}; iroh-docs has no \
             batches, and fetches only the values' hashes, {}",
            effort.describe()
        );
        let base = all.get(2).and_then(|iroh| iroh.row("iroh-docs", metric, &conditions, RATE));
        compare(report, base, [aether.row(AETHER, metric, &conditions, RATE)]);
    }
}

async fn document(effort: Effort, trace: Option<PathBuf>, report: &mut Report) {
    let edits = if effort.quick { 20_000 } else { 260_000 };
    // Each of these waits for the disk.
    let keystrokes = edits / 20;
    let mut all = [
        (Subject::Coalesced, edits),
        (Subject::Automerge, edits),
        (Subject::AutomergeCoalesced, edits),
        (Subject::Keystrokes, keystrokes),
        (Subject::Automerge, keystrokes),
    ]
    .map(|(fetch, count)| Runs::new(WORK, Trial { fetch, count, trace: trace.clone(), seed: 0 }));
    interleave(effort.runs, &mut all, report).await;
    let [coalesced, plain, plain_coalesced, typed, plain_typed] = &all;
    let name = trace.as_ref().and_then(|trace| trace.file_name());
    let name = name.map_or("a generated history".into(), |name| name.to_string_lossy());
    for (case, aether, automerge, changes) in [
        ("document", coalesced, plain_coalesced, "coalesced for both"),
        ("same-edits", coalesced, plain, "coalesced by Aether, but one change each in Automerge"),
        ("keystrokes", typed, plain_typed, "one change each for both"),
    ] {
        let conditions = format!(
            "at most {} edits of {name}, {changes}, {NODES}; `time` ends when the text is read, \
             and `stored` before Aether opens the document; Automerge has no network, disk or \
             signatures, {}",
            aether.trial().count,
            effort.describe()
        );
        for figure in [STORED, TIME, BYTES] {
            let metric = format!("fetch-{case}-{}", figure.0);
            let base = automerge.row("automerge", &metric, &conditions, figure);
            compare(report, base, [aether.row(AETHER, &metric, &conditions, figure)]);
        }
    }
}
