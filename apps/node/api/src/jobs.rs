//! API types for jobs. Times are in milliseconds since 1970.

mod client;
mod problems;

use std::collections::BTreeMap;

use aether_jobs::{
    Heading, JobStatus, LogEntry, NodeId, NodeInfo, PhaseStatus, TaskError, TaskStatus,
};
use aether_mesh::blobs::{Collection, Entry};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::blobs::BlobFile;

/// A job's progress or outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Job {
    /// The job's id.
    pub id: String,
    /// The job's label.
    pub name: String,
    /// The key that signed the job.
    pub key: String,
    /// `running`, `succeeded`, `failed` or `cancelled`.
    pub state: String,
    /// When the job was accepted.
    pub submitted: u64,
    /// When the job ended.
    pub ended: Option<u64>,
    /// The member of the broker that coordinates the job, or did so last.
    pub coordinator: Option<String>,
    /// What keeps a running job as a whole from making progress.
    pub stall: Option<String>,
    /// The job's phases, in order.
    pub phases: Vec<JobPhase>,
    /// Up to 256 unfinished tasks. Empty in a list of jobs.
    pub tasks: Vec<JobTask>,
    /// What the accepted tasks have counted.
    pub counters: BTreeMap<String, u64>,
    /// The nodes whose shared files are the input, including those that are left out.
    pub sharers: Vec<String>,
    /// The nodes whose files a partial result lacks, and why.
    pub left_out: BTreeMap<String, String>,
    /// How often each node reported another output than the one that was accepted.
    pub outvoted: BTreeMap<String, u32>,
    /// What the job's verification promises, if it has any.
    pub promise: Option<String>,
    /// The last 32 failed attempts and outputs on stderr. Empty in a list of jobs.
    pub log: Vec<JobLogEntry>,
    /// Why the job failed.
    pub failure: Option<JobLogEntry>,
    /// The output of a job that succeeded, until it expires or is deleted.
    pub result: Option<JobResult>,
}

/// The progress of one phase of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct JobPhase {
    /// `copy`, `split`, `map`, `reduce` or `commit`.
    pub phase: String,
    /// The number of tasks known so far.
    pub total: u32,
    /// The number of finished tasks. It falls when an output is lost.
    pub done: u32,
    /// The number of tasks that workers have.
    pub running: u32,
}

/// An unfinished task of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct JobTask {
    /// The task's name, such as `map 7`.
    pub task: String,
    /// The workers that have the task, and since when.
    pub running: BTreeMap<String, u64>,
    /// What the task waits for.
    pub waits_for: Option<String>,
    /// The number of attempts that failed.
    pub failures: u32,
}

/// A failure, or what a command that succeeded wrote to stderr.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct JobLogEntry {
    /// When the coordinator learned of it.
    pub time: u64,
    /// The task's name.
    pub task: Option<String>,
    /// The worker.
    pub node: Option<String>,
    /// What the worker reported.
    pub details: JobMessage,
}

/// What a worker reported about a task. The texts may contain control characters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct JobMessage {
    /// What failed. Empty if the task succeeded.
    pub message: String,
    /// The files and byte ranges that the task read.
    pub split: Option<String>,
    /// The end of the command's stderr.
    pub stderr: String,
    /// A line for a shell that repeats the task.
    pub repeat: Option<String>,
}

/// A job's committed output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct JobResult {
    /// The id of the collection that holds it, in a format of its own.
    pub collection: String,
    /// Its size as text.
    pub bytes: u64,
    /// The number of its parts: one for each task of the last phase.
    pub parts: u32,
    /// The nodes that stored all of it.
    pub holders: Vec<String>,
    /// When the nodes remove it.
    pub expires: u64,
    /// What the fields of its lines are.
    #[serde(default)]
    pub heading: JobHeading,
    /// What the maps assumed about the input, and what they set aside.
    #[serde(default)]
    pub notes: Vec<String>,
}

/// What the fields of a result's lines are: texts, and then each fold of each value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct JobHeading {
    /// The names of the leading texts, as far as they are known.
    pub texts: Vec<String>,
    /// The names of the folds. `count` has one field, and the others have one for each value.
    pub folds: Vec<String>,
    /// The names of the folded values, if they have any.
    pub values: Vec<String>,
    /// Whether tabs, line breaks and backslashes in texts are escaped with a backslash.
    pub is_escaped: bool,
}

/// What a node offers to jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct JobNode {
    /// The node's peer id.
    pub node: String,
    /// Whether the node answered. If not, only its shares are known.
    pub is_up: bool,
    /// The number of tasks that it runs at once.
    pub slots: u32,
    /// The names of its shared folders.
    pub shares: Vec<String>,
    /// The keys that may run any command.
    pub allow_commands: Vec<String>,
    /// The keys that may use only built-in maps and folds, and functions.
    pub allow_jobs: Vec<String>,
    /// The Rust functions that it has registered, each as `NAME@VERSION`.
    pub functions: Vec<String>,
}

/// A job to check before its input is uploaded.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewJobDraft {
    /// The job as the crate `aether-jobs` encodes it, in base64.
    pub job: String,
    /// The public key that will sign it.
    pub key: String,
}

/// What a signature covers besides the job.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct JobDraft {
    /// The job's id.
    pub id: String,
    /// The members of the broker.
    pub coordinators: Vec<String>,
}

/// A blob that was staged for a job.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct JobBlob {
    /// The hash of the content.
    pub id: String,
    /// The size in bytes.
    pub size: u64,
}

/// A job to submit.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewJob {
    /// The signed job as the crate `aether-jobs` encodes it, in base64.
    pub signed: String,
}

#[doc(hidden)]
pub fn texts<T: ToString>(values: impl IntoIterator<Item = T>) -> Vec<String> {
    values.into_iter().map(|value| value.to_string()).collect()
}

#[doc(hidden)]
pub fn files_of(collection: &Collection) -> Vec<BlobFile> {
    let file = |(name, entry): (&str, &Entry)| BlobFile {
        name: name.to_owned(),
        id: entry.id.to_string(),
        size: entry.size,
    };
    collection.iter().map(file).collect()
}

fn by_node<T>(values: BTreeMap<NodeId, T>) -> BTreeMap<String, T> {
    values.into_iter().map(|(node, value)| (node.to_string(), value)).collect()
}

impl Job {
    /// Whether the job has succeeded, failed or been cancelled.
    pub fn has_ended(&self) -> bool {
        self.state != "running"
    }
}

impl From<JobStatus> for Job {
    fn from(status: JobStatus) -> Self {
        Self {
            id: status.id.to_string(),
            name: status.name,
            key: status.key.to_string(),
            state: status.state.to_string(),
            submitted: status.submitted,
            ended: status.ended,
            coordinator: status.coordinator.map(|node| node.to_string()),
            stall: status.stall,
            phases: status.phases.into_iter().map(Into::into).collect(),
            tasks: status.tasks.into_iter().map(Into::into).collect(),
            counters: status.counters,
            sharers: texts(status.sharers),
            left_out: by_node(status.left_out),
            outvoted: by_node(status.outvoted),
            promise: status.promise,
            log: status.log.into_iter().map(Into::into).collect(),
            failure: status.failure.map(Into::into),
            result: status.result.map(|result| JobResult {
                collection: result.collection.id().to_string(),
                bytes: result.bytes,
                parts: result.parts,
                holders: texts(result.holders),
                expires: result.expires,
                heading: result.heading.into(),
                notes: result.notes,
            }),
        }
    }
}

impl From<Heading> for JobHeading {
    fn from(Heading { texts, folds, values, is_escaped, .. }: Heading) -> Self {
        Self { texts, folds, values, is_escaped }
    }
}

impl From<PhaseStatus> for JobPhase {
    fn from(PhaseStatus { phase, total, done, running, .. }: PhaseStatus) -> Self {
        Self { phase: phase.to_string(), total, done, running }
    }
}

impl From<TaskStatus> for JobTask {
    fn from(TaskStatus { task, running, waits_for, failures, .. }: TaskStatus) -> Self {
        Self { task, running: by_node(running), waits_for, failures }
    }
}

impl From<LogEntry> for JobLogEntry {
    fn from(LogEntry { time, task, node, details, .. }: LogEntry) -> Self {
        Self { time, task, node: node.map(|node| node.to_string()), details: details.into() }
    }
}

impl From<TaskError> for JobMessage {
    fn from(TaskError { message, split, stderr, repeat, .. }: TaskError) -> Self {
        Self { message, split, stderr, repeat }
    }
}

impl JobNode {
    #[doc(hidden)]
    pub fn new(node: NodeId, offer: NodeInfo) -> Self {
        Self {
            node: node.to_string(),
            is_up: offer.is_up,
            slots: offer.slots,
            shares: texts(offer.shares),
            allow_commands: texts(offer.allowed.commands),
            allow_jobs: texts(offer.allowed.jobs),
            functions: texts(offer.functions),
        }
    }
}
