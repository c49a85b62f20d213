//! The records of a job's journal.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use minicbor::{Decode, Encode};

use crate::{
    findings::Findings,
    ids::{Blob, NodeId, encode},
    job::SignedJob,
    program::{Counters, TaskError},
    status::{JobStatus, Phase},
};

/// The maximum length of each text in a worker's report.
const MAX_TEXT: usize = 3 << 10;
/// The maximum encoded size of a worker's report.
const MAX_OUTCOME: usize = 16 << 10;

/// A journal is a submission followed by steps, until its end replaces them all.
#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Record {
    #[n(0)] Submitted(#[n(0)] Box<Submission>),
    #[n(1)] Step { #[n(0)] time: u64, #[n(1)] entries: Vec<Entry> },
    #[n(2)] Ended(#[n(0)] Box<Ended>),
}

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Submission {
    #[n(0)] pub(crate) signed: SignedJob,
    #[n(1)] pub(crate) time: u64,
    /// The node that holds the staged blobs.
    #[n(2)] pub(crate) asker: NodeId,
    /// The nodes that share the job's folder, including absent ones.
    #[n(3)] pub(crate) sharers: BTreeSet<NodeId>,
    #[n(4)] pub(crate) nodes: BTreeMap<NodeId, Presence>,
}

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Ended {
    #[n(0)] pub(crate) status: JobStatus,
    /// When this record is removed. That is after the signature has expired, so that a copy of the
    /// signed job can't run again.
    #[n(1)] pub(crate) expires: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Entry {
    /// A member has become the coordinator, with the token of its lease.
    #[n(0)] Leads { #[n(0)] node: NodeId, #[n(1)] token: u64 },
    #[n(1)] Seen(#[n(0)] NodeId, #[n(1)] Presence),
    #[n(2)] Started { #[n(0)] attempt: AttemptId, #[n(1)] task: TaskId, #[n(2)] node: NodeId },
    /// `draw` is a random number below 100, drawn after the report came. It decides on a check.
    #[n(3)] Reported { #[n(0)] attempt: AttemptId, #[n(1)] outcome: Outcome, #[n(2)] draw: u8 },
    /// A partial result goes without this node's files, for this reason.
    #[n(4)] LeftOut(#[n(0)] NodeId, #[n(1)] String),
    /// Whether an attempt waits for a slot of its worker, which other jobs are using.
    #[n(5)] Queued(#[n(0)] AttemptId, #[n(1)] bool),
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Presence {
    /// The node runs this many of the job's tasks at once.
    #[n(0)] Works(#[n(0)] u32),
    /// The node serves its blobs, but runs none of the job's tasks, for this reason.
    #[n(1)] Refuses(#[n(0)] String),
    #[n(2)] Absent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct TaskId {
    #[n(0)] pub(crate) phase: Phase,
    #[n(1)] pub(crate) index: u32,
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.phase, self.index)
    }
}

/// The coordinator's token makes the id unique even if a recovered broker has lost some entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct AttemptId {
    #[n(0)] pub(crate) token: u64,
    #[n(1)] pub(crate) number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Outcome {
    #[n(0)] Done { #[n(0)] output: Output, #[n(1)] stderr: String },
    #[n(1)] Failed(#[n(0)] TaskError),
    /// None of these nodes provided a blob that the task reads.
    #[n(2)] Unreachable(#[n(0)] Vec<NodeId>),
    /// The worker restarted.
    #[n(3)] Interrupted,
}

/// What verification compares.
#[derive(Clone, Debug, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Output {
    #[n(0)] pub(crate) blob: Blob,
    #[n(1)] pub(crate) counters: Counters,
    /// The number of splits in a sharer's list, if any of its files matched.
    #[n(2)] pub(crate) splits: Option<u32>,
    /// The size as text, if the blob isn't text.
    #[n(3)] pub(crate) text_bytes: Option<u64>,
    #[n(4)] pub(crate) findings: Option<Box<Findings>>,
}

/// Findings are only advice, so they don't make two outputs differ.
impl PartialEq for Output {
    fn eq(&self, other: &Self) -> bool {
        let Self { blob, counters, splits, text_bytes, findings: _ } = self;
        (blob, counters, splits, text_bytes)
            == (&other.blob, &other.counters, &other.splits, &other.text_bytes)
    }
}

impl From<Blob> for Output {
    fn from(blob: Blob) -> Self {
        Self { blob, counters: Counters::new(), splits: None, text_bytes: None, findings: None }
    }
}

fn shorten(text: &mut String, limit: usize) {
    if text.len() > limit {
        text.truncate((0..limit).rfind(|end| text.is_char_boundary(*end)).unwrap_or(0));
        text.push('…');
    }
}

impl Outcome {
    /// Limits the size of a report, so that any step fits into a record.
    pub(crate) fn bounded(mut self) -> Self {
        match &mut self {
            Self::Done { stderr, .. } => shorten(stderr, MAX_TEXT),
            Self::Failed(TaskError { message, split, stderr, repeat, .. }) => {
                [message, stderr].into_iter().chain(split).for_each(|text| shorten(text, MAX_TEXT));
                // Half a command is worse than none.
                repeat.take_if(|line| line.len() > 2 * MAX_TEXT);
            }
            Self::Unreachable(_) | Self::Interrupted => {}
        }
        if encode(&self).len() > MAX_OUTCOME {
            return Self::Failed(TaskError::new("the worker's report exceeds 16 KiB"));
        }
        self
    }
}

impl Presence {
    /// The maximum number of tasks that a node runs at once.
    pub(crate) const MAX_SLOTS: u32 = 256;

    /// Limits what a node claims about itself.
    pub(crate) fn bounded(mut self) -> Self {
        match &mut self {
            Self::Works(slots) => *slots = (*slots).clamp(1, Self::MAX_SLOTS),
            Self::Refuses(reason) => shorten(reason, 256),
            Self::Absent => {}
        }
        self
    }
}
