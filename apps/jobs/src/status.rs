//! A job's progress and outcome, and what nodes offer. Times are in milliseconds since 1970.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use minicbor::{Decode, Encode};

use crate::{
    error::{Error, require},
    ids::{Blob, JobId, Key, NodeId},
    permission::Allowed,
    program::{Counters, Function, Heading, Layout, Program, TaskError},
};

/// Whether a job has ended, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names are self-explanatory")]
#[rustfmt::skip]
pub enum JobState {
    #[n(0)] Running,
    #[n(1)] Succeeded,
    #[n(2)] Failed,
    #[n(3)] Cancelled,
}

/// The kinds of tasks, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Phase {
    /// A second node stores each staged blob. After that, the job survives the asker's death.
    #[n(0)] Copy,
    /// Each node that shares the folder freezes its list of splits.
    #[n(1)] Split,
    /// The map runs on each split.
    #[n(2)] Map,
    /// The reduce runs on each partition.
    #[n(3)] Reduce,
    /// Two nodes store the whole output.
    #[n(4)] Commit,
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

/// A job's progress or outcome.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct JobStatus {
    /// The job's id.
    #[n(0)] pub id: JobId,
    /// The job's label.
    #[n(1)] pub name: String,
    /// The key that signed the job.
    #[n(2)] pub key: Key,
    /// Whether the job has ended, and how.
    #[n(3)] pub state: JobState,
    /// When the job was accepted.
    #[n(4)] pub submitted: u64,
    /// When the job ended.
    #[n(5)] pub ended: Option<u64>,
    /// The member that coordinates the job, or did so last.
    #[n(6)] pub coordinator: Option<NodeId>,
    /// The progress of each phase that the job has.
    #[n(7)] pub phases: Vec<PhaseStatus>,
    /// Up to 256 unfinished tasks, those that run first.
    #[n(8)] pub tasks: Vec<TaskStatus>,
    /// The sums over the accepted tasks.
    #[n(9)] pub counters: Counters,
    /// The nodes whose shared files are the input, including those that are left out.
    #[n(10)] pub sharers: BTreeSet<NodeId>,
    /// The nodes whose files a partial result lacks, and why.
    #[n(11)] pub left_out: BTreeMap<NodeId, String>,
    /// How often each node reported another output than the one that was accepted.
    #[n(12)] pub outvoted: BTreeMap<NodeId, u32>,
    /// What the job's verification promises, if it has any.
    #[n(13)] pub promise: Option<String>,
    /// The last 32 failed attempts and outputs on stderr.
    #[n(14)] pub log: Vec<LogEntry>,
    /// Why the job failed.
    #[n(15)] pub failure: Option<LogEntry>,
    /// The output of a job that succeeded, until it expires or is deleted.
    #[n(16)] pub result: Option<JobResult>,
    /// What keeps a running job as a whole from making progress.
    #[n(17)] pub stall: Option<String>,
}

/// The progress of one phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct PhaseStatus {
    /// The phase.
    #[n(0)] pub phase: Phase,
    /// The number of tasks known so far.
    #[n(1)] pub total: u32,
    /// The number of finished tasks. It falls when an output is lost.
    #[n(2)] pub done: u32,
    /// The number of tasks that are running.
    #[n(3)] pub running: u32,
}

/// An unfinished task.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct TaskStatus {
    /// The task's name, such as `map 7`.
    #[n(0)] pub task: String,
    /// The workers that run the task, and since when.
    #[n(1)] pub running: BTreeMap<NodeId, u64>,
    /// What the task waits for, such as `a free worker`.
    #[n(2)] pub waits_for: Option<String>,
    /// The number of attempts that failed.
    #[n(3)] pub failures: u32,
}

/// A failure, or what a command that succeeded wrote to stderr.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct LogEntry {
    /// When the coordinator learned of it.
    #[n(0)] pub time: u64,
    /// The task's name.
    #[n(1)] pub task: Option<String>,
    /// The worker.
    #[n(2)] pub node: Option<NodeId>,
    /// The details. For an attempt that succeeded, the message is empty.
    #[n(3)] pub details: TaskError,
}

/// A job's committed output.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct JobResult {
    /// The collection that holds the parts. [`JobOutput`](crate::JobOutput) reads their format.
    #[n(0)] pub collection: Blob,
    /// The size of the result as text.
    #[n(1)] pub bytes: u64,
    #[n(2)] pub(crate) layout: Layout,
    /// The number of parts: one for each task of the last phase.
    #[n(5)] pub parts: u32,
    /// The nodes that stored all of it.
    #[n(3)] pub holders: BTreeSet<NodeId>,
    /// When the nodes remove it.
    #[n(4)] pub expires: u64,
    /// What the fields of its lines are.
    #[cbor(n(6), default)] pub heading: Heading,
    /// What the maps assumed about the input, and what they set aside.
    #[cbor(n(7), default)] pub notes: Vec<String>,
}

/// What a node offers to jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct NodeInfo {
    /// Whether the node answered. If not, only its shares are known.
    #[n(0)] pub is_up: bool,
    /// The number of tasks that it runs at once.
    #[n(1)] pub slots: u32,
    /// The names of its shared folders.
    #[n(2)] pub shares: BTreeSet<String>,
    /// The keys that it allows.
    #[n(3)] pub allowed: Allowed,
    /// The functions that it has registered.
    #[n(4)] pub functions: BTreeSet<Function>,
    /// The newest revision of programs that it runs.
    #[cbor(n(5), default)] pub(crate) revision: u32,
}

impl NodeInfo {
    /// Checks that the node runs a program for a key.
    pub(crate) fn accepts(&self, key: Key, program: &Program) -> Result<(), Error> {
        self.allowed.check(key, program.has_commands())?;
        require(self.revision >= program.revision(), || {
            "its release is too old for this job's flags or folds: upgrade it".into()
        })?;
        match program.functions().into_iter().find(|needed| !self.functions.contains(needed)) {
            Some(missing) => Err(Error::Invalid(format!("function {missing} isn't registered"))),
            None => Ok(()),
        }
    }
}
