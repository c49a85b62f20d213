//! Documents compared with plain Automerge: the CPU time and memory needed to apply an edit history
//! and to reopen the document. Also measures how long a new peer takes to sync many documents.
//!
//! - **Apply**: a replica with in-memory storage receives a history of one change per edit, in
//!   entries of 64 changes. Measures CPU time from the peer's messages to the final text, including
//!   signature checks and validation of entries and changes. *Automerge* decodes and applies the
//!   same changes, 64 at a time, without that validation.
//! - **Typed**: process memory after typing the same edits into a document, which coalesces them
//!   into few changes because they arrive quickly. *Automerge* makes one change per edit.
//! - **Open**: time and peak memory to load the text from a file. Both subjects open the same file,
//!   which contains the history from *apply*.
//! - **Ready**: the same, but until the document is editable: Aether builds its state for
//!   validating changes after the text becomes readable. *Automerge* is ready once open.
//! - **Many**: a node joins a space in which another node has many small documents. Measures the
//!   time until it has all of them, over loopback, with both nodes writing to disk.
//!
//! The history is a sequential trace from <https://github.com/josephg/editing-traces>, if one is
//! given. Otherwise it is generated, with typing, cursor moves and some deletions.

pub(super) mod history;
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

const WORK: &str = "documents";
const AETHER: &str = "aether";
const AUTOMERGE: &str = "automerge";

type Runs = runs::Runs<Trial>;

const CPU: Figure<Sample> = ("cpu", "s", |sample| sample.seconds);
const TIME: Figure<Sample> = ("time", "s", |sample| sample.seconds);
const MEMORY: Figure<Sample> = ("memory", "MiB", |sample| sample.bytes / f64::from(1 << 20));

/// The target time for a new peer to sync ten thousand documents, in seconds.
const SYNC_TARGET: f64 = 3.0;

/// Runs all document benchmarks.
pub async fn measure(effort: Effort, trace: Option<PathBuf>, report: &mut Report) {
    let (edits, many) = if effort.quick { (20_000, 1_000) } else { (260_000, 10_000) };
    let what = trace.as_ref().map_or("a generated history".to_owned(), |trace| {
        trace.file_name().unwrap_or_default().to_string_lossy().into_owned()
    });
    let conditions = |more: &str| {
        format!("{what} of at most {edits} edits, one process, {more}, {}", effort.describe())
    };
    let pair = |aether, automerge| {
        [aether, automerge].map(|subject| {
            let trace = trace.clone();
            Runs::new(WORK, Trial { subject, count: edits, trace, folder: None, seed: 0 })
        })
    };
    let effort = Effort { runs: effort.runs.min(3), ..effort };

    let mut apply = pair(Subject::Apply, Subject::ApplyAutomerge);
    interleave(effort.runs, &mut apply, report).await;
    let under = conditions("in memory, one change an edit, 64 an entry, signatures verified");
    let base = apply[1].row(AUTOMERGE, "apply-cpu", &under, CPU);
    compare(report, base, [apply[0].row(AETHER, "apply-cpu", &under, CPU)]);

    let mut typed = pair(Subject::Type, Subject::TypeAutomerge);
    interleave(effort.runs, &mut typed, report).await;
    let under = conditions("in memory, typed as fast as it goes");
    let base = typed[1].row(AUTOMERGE, "typed-memory", &under, MEMORY);
    compare(report, base, [typed[0].row(AETHER, "typed-memory", &under, MEMORY)]);

    let under = conditions("from a file, one change an edit");
    for (subject, metrics) in [
        (Subject::Open, [("open-time", TIME), ("open-peak", MEMORY)]),
        (Subject::Ready, [("ready-time", TIME), ("ready-peak", MEMORY)]),
    ] {
        let mut open = pair(subject, Subject::OpenAutomerge);
        interleave(effort.runs, &mut open, report).await;
        for (metric, figure) in metrics {
            let base = open[1].row(AUTOMERGE, metric, &under, figure);
            compare(report, base, [open[0].row(AETHER, metric, &under, figure)]);
        }
    }

    let subject = Subject::Many;
    let trial = Trial { subject, count: many, trace: None, folder: None, seed: 0 };
    let mut runs = [Runs::new(WORK, trial)];
    interleave(effort.runs, &mut runs, report).await;
    let under = format!(
        "{many} documents of a line, two nodes in one process, durable, QUIC over loopback, {}",
        effort.describe()
    );
    let most = Some(SYNC_TARGET * f64::from(u32::try_from(many).unwrap_or(u32::MAX)) / 10_000.0);
    let required = Row::new(WORK, "allowed", "many-to-a-new-peer", "s", most);
    compare(report, Some(required), [runs[0].row(AETHER, "many-to-a-new-peer", &under, TIME)]);
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        fresh(WORK, &Self { seed, ..self.clone() }).await
    }
}
