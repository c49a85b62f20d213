//! API types for the broker. Times are in milliseconds since 1970.

pub mod batches;
mod client;
pub mod convert;
mod problems;
pub mod streams;

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    raft::KvMember,
    replication::{
        ReplicationKind,
        kind::{Cluster, Kind, Membership, Selector},
    },
};

/// The node's broker, as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Broker {
    /// The broker's name.
    pub name: String,
    /// Why the broker has stopped on this node, if it has. All numbers are then 0.
    pub error: Option<String>,
    /// This node's listeners, each as a protocol and a URL, separated by a space.
    pub doors: Vec<String>,
    /// The target number of voters.
    pub wanted_voters: u8,
    /// The voters, then the learners. Empty until this node has caught up for the first time.
    pub members: Vec<KvMember>,
    /// The current Raft term.
    pub term: u64,
    /// Total size of all messages and tasks, in bytes.
    pub size: u64,
    /// The size in bytes at which new messages and tasks are rejected.
    pub quota: u64,
}

/// A request to create a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewBroker {
    /// The target number of voters, 1 to 9.
    pub members: u8,
}

/// A task queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Queue {
    /// The queue's name.
    pub name: String,
    /// The queue's settings.
    pub settings: QueueSettings,
    /// Number of tasks waiting for a worker.
    pub ready: u64,
    /// Number of tasks waiting behind other tasks with the same key.
    pub waiting: u64,
    /// Number of tasks waiting for their start time.
    pub delayed: u64,
    /// Number of tasks leased to workers.
    pub leased: u64,
    /// Number of tasks that have failed permanently.
    pub dead: u64,
    /// Total number of completed tasks.
    pub completed: u64,
    /// Total number of attempts that failed or timed out.
    pub failed: u64,
    /// How long the next task has been ready, in seconds.
    pub oldest_seconds: f64,
    /// Why the queue's tasks aren't starting, if it is stalled.
    pub stall: Option<String>,
}

/// A queue's settings. Omitted fields take their defaults; limits default to unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct QueueSettings {
    /// Seconds after which a lease expires unless the worker renews it. Default: 30.
    pub lease_seconds: Option<f64>,
    /// Number of attempts after which a task is dead. Default: 10.
    pub max_attempts: Option<u32>,
    /// Seconds to wait after the first failure; doubles with each further failure. Default: 1.
    pub backoff_seconds: Option<f64>,
    /// Maximum backoff, in seconds. Default: 3,600.
    pub max_backoff_seconds: Option<f64>,
    /// Seconds for which a finished task, with its id and result, is retained. Default: 3,600.
    pub retention_seconds: Option<f64>,
    /// Number of unfinished tasks at which pushes are rejected.
    pub max_depth: Option<u64>,
    /// Maximum number of tasks leased at a time.
    pub concurrency: Option<u32>,
    /// Maximum number of tasks started per second.
    pub rate: Option<f64>,
    /// Maximum number of tasks leased at a time per key. With 1, a key's tasks run strictly in
    /// order.
    pub key_concurrency: Option<u32>,
    /// Maximum number of tasks started per second per key.
    pub key_rate: Option<f64>,
}

/// A request to pause or resume a queue.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QueuePause {
    /// Seconds to pause for; 0 resumes the queue. Default: until it is resumed.
    pub seconds: Option<f64>,
}

/// Binary content: `text` if it is UTF-8, otherwise `base64`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TaskContent {
    /// The text.
    pub text: Option<String>,
    /// The bytes in base64, with padding.
    pub base64: Option<String>,
}

impl From<Vec<u8>> for TaskContent {
    fn from(bytes: Vec<u8>) -> Self {
        // Use base64 for text with control characters, since JSON escapes most of them to six
        // bytes.
        let is_plain = |text: &str| !text.contains(|c| c < ' ' && !"\t\r\n".contains(c));
        match str::from_utf8(&bytes) {
            Ok(text) if is_plain(text) => Self { text: Some(text.to_owned()), base64: None },
            _ => Self { text: None, base64: Some(BASE64.encode(&bytes)) },
        }
    }
}

impl TaskContent {
    /// Returns the bytes, unless both forms are given or the base64 is malformed.
    pub fn into_bytes(self) -> Option<Vec<u8>> {
        match (self.text, self.base64) {
            (text, None) => Some(text.unwrap_or_default().into()),
            (None, Some(base64)) => BASE64.decode(base64.as_bytes()).ok(),
            (Some(_), Some(_)) => None,
        }
    }
}

/// A task to push.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewTask {
    /// The queue, which is created if it doesn't exist: 1 to 200 ASCII characters, without spaces.
    pub queue: String,
    /// The input for the worker: at most 1 MiB.
    pub payload: Option<TaskContent>,
    /// An idempotency key: pushing the same id again has no effect while the queue retains the
    /// task.
    pub id: Option<String>,
    /// The task's type, for workers that handle several types.
    pub kind: Option<String>,
    /// A tenant or group. Keys are served round-robin, and tasks with the same key start in order.
    pub key: Option<String>,
    /// A uniqueness key: no other task with this key is enqueued until this task has finished.
    pub unique: Option<String>,
    /// From -128 to 127. Tasks with a higher priority start first.
    pub priority: Option<i8>,
    /// Seconds to delay the task after it is pushed.
    pub delay_seconds: Option<f64>,
    /// The earliest start time, in milliseconds since 1970.
    pub at: Option<u64>,
    /// The latest start time, in milliseconds since 1970. After that, the task becomes dead instead
    /// of starting.
    pub deadline: Option<u64>,
    /// Overrides the queue's `max_attempts` for this task.
    pub max_attempts: Option<u32>,
}

/// The result of pushing a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskPushed {
    /// The task's number.
    pub task: u64,
    /// Whether an earlier task has the same id or unique key. If so, `task` is that task's number.
    pub is_duplicate: bool,
}

/// The state of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
    /// Waiting for its start time, or for its next attempt.
    Delayed,
    /// Waiting behind other tasks with the same key.
    Waiting,
    /// Waiting for a worker.
    Ready,
    /// Leased to a worker.
    Leased,
    /// Completed successfully.
    #[value(skip)]
    Completed,
    /// Cancelled before it completed.
    #[value(skip)]
    Cancelled,
    /// Failed permanently. The task is kept until it is redriven or discarded.
    Dead,
}

/// A task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Task {
    /// The task's number.
    pub task: u64,
    /// The task's queue.
    pub queue: String,
    /// The task's state.
    pub state: TaskState,
    /// The payload. It is dropped when the task is completed or cancelled.
    pub payload: TaskContent,
    /// The id that the task was pushed with.
    pub id: Option<String>,
    /// The task's type.
    pub kind: Option<String>,
    /// The task's tenant or group.
    pub key: Option<String>,
    /// The task's priority.
    pub priority: i8,
    /// When the task entered its current state, in milliseconds since 1970.
    pub since: u64,
    /// When the task's delay or lease ends, or a finished task is deleted, in milliseconds since
    /// 1970.
    pub due: u64,
    /// Number of attempts, including the current one.
    pub attempts: u32,
    /// The fencing token of the task's latest lease. Tokens increase with each lease that the
    /// broker grants.
    pub token: u64,
    /// The worker that holds the lease, or held it last.
    pub worker: Option<String>,
    /// Why the last attempt failed.
    pub error: Option<String>,
    /// The result of a completed task.
    pub result: Option<TaskContent>,
}

/// A leased task, with the trace that it was pushed in.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[doc(hidden)]
pub struct LeasedTask {
    #[serde(flatten)]
    pub task: Task,
    /// The W3C trace context of the task's push, if it had one.
    #[serde(default)]
    pub traceparent: Option<String>,
}

/// The result of a bulk operation on tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskCount {
    /// Number of affected tasks.
    pub tasks: u64,
}

/// A worker's request for tasks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TaskDemand {
    /// The worker's name.
    pub worker: String,
    /// Queues to poll, in priority order.
    pub queues: Vec<String>,
    /// The maximum number of tasks. Default: 1.
    pub limit: Option<u32>,
    /// Seconds to wait for the first task, at most 25. Default: 0.
    pub wait_seconds: Option<f64>,
}

/// The outcome that a worker reports for a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum TaskOutcome {
    /// The task succeeded. Reporting this more than once is safe.
    Complete,
    /// The attempt has failed.
    Fail,
    /// The task failed permanently and must not be retried.
    Reject,
    /// The task is still running: renew its lease.
    Renew,
    /// Return the task to the queue, without counting the attempt.
    Release,
}

/// A worker's report on a task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TaskReport {
    /// The token of the lease.
    pub token: u64,
    /// The outcome of the attempt.
    pub outcome: TaskOutcome,
    /// The result of a completed task: at most 1 MiB.
    pub result: Option<TaskContent>,
    /// Why the attempt failed.
    pub error: Option<String>,
    /// Seconds to wait before the task starts again. Default after a failure: the queue's backoff.
    pub delay_seconds: Option<f64>,
}

/// A signal from an operator to a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum WorkerSignal {
    /// Keep leasing tasks.
    Run,
    /// Finish the current tasks, and lease no more.
    Quiet,
    /// Shut down gracefully.
    Terminate,
}

/// A worker's heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkerBeat {
    /// The queues that the worker polls.
    pub queues: Vec<String>,
    /// The worker's description of itself.
    pub about: Option<String>,
}

/// The signal for a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkerOrder {
    /// The signal.
    pub signal: WorkerSignal,
}

/// A worker seen in the last minute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Worker {
    /// The worker's name.
    pub name: String,
    /// The queues that the worker polls.
    pub queues: Vec<String>,
    /// The worker's description of itself.
    pub about: String,
    /// The signal set for the worker.
    pub signal: WorkerSignal,
    /// When the worker was last seen, in milliseconds since 1970.
    pub seen: u64,
    /// When the worker last leased a task, in milliseconds since 1970.
    pub last_lease: Option<u64>,
}

/// A schedule that pushes a task at recurring times.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSchedule {
    /// A cron expression. An optional sixth field, placed first, gives the seconds.
    pub cron: String,
    /// The time zone, such as `Europe/Berlin`. Default: `UTC`.
    pub zone: Option<String>,
    /// Whether to push a task for every run missed while the broker was down, rather than only for
    /// the first.
    pub catches_up: Option<bool>,
    /// The task.
    pub task: NewTask,
}

/// A schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    /// The schedule's name.
    pub name: String,
    /// The cron expression.
    pub cron: String,
    /// The time zone of the cron expression.
    pub zone: String,
    /// The queue that tasks are pushed to.
    pub queue: String,
    /// The time of the next run, in milliseconds since 1970.
    pub next: Option<u64>,
    /// Number of runs that pushed a task.
    pub fired: u64,
    /// Number of runs skipped because the unique key was in use, or the queue or the broker was
    /// full.
    pub skipped: u64,
}

/// A stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MessageStream {
    /// The stream's name.
    pub name: String,
    /// The stream's subject patterns.
    pub subjects: Vec<String>,
    /// Number of messages.
    pub messages: u64,
    /// Total size of the messages, in bytes.
    pub bytes: u64,
    /// The stream's consumers, excluding those that are local to one NATS listener.
    pub consumers: Vec<StreamConsumer>,
}

/// A consumer of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StreamConsumer {
    /// The consumer's name.
    pub name: String,
    /// Number of messages not yet delivered.
    pub pending: u64,
    /// Number of messages delivered but not acknowledged.
    pub unacked: u64,
    /// Number of messages that have become dead letters.
    pub dead: u64,
    /// When the consumer was last active, in milliseconds since 1970.
    pub active: u64,
    /// Why the consumer isn't delivering its remaining messages, if it is stalled.
    pub stall: Option<String>,
}

/// The name of the broker that `aether queue create` makes.
pub const DEFAULT_BROKER: &str = "default";

#[doc(hidden)]
pub const BROKER: Kind = Kind {
    id: ReplicationKind::Broker,
    command: "aether queue",
    path: "broker",
    selector: Selector::Single,
    membership: Membership::Voters,
    namespace: Some(aether_queue::Broker::NAMESPACE),
};

impl Cluster<'static> {
    /// Identifies the node's broker.
    pub const BROKER: Self = Self { kind: &BROKER, name: DEFAULT_BROKER };
}
