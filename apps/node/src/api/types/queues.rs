//! API types for the broker. Times are in milliseconds since 1970.

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::KvMember;

/// The node's broker, as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Broker {
    /// Its name.
    pub name: String,
    /// Why it has stopped on this node, if it has. The numbers are 0 then.
    pub error: Option<String>,
    /// This node's doors, each as its protocol, a space and its URL.
    pub doors: Vec<String>,
    /// The number of voters that it is to have.
    pub wanted_voters: u8,
    /// The voters, then the learners. Empty until this node has caught up for the first time.
    pub members: Vec<KvMember>,
    /// The current Raft term.
    pub term: u64,
    /// The bytes of all messages and tasks.
    pub size: u64,
    /// The size at which new ones are refused.
    pub quota: u64,
}

/// A request to create a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewBroker {
    /// The number of voters that it is to have, 1 to 9.
    pub members: u8,
}

/// A task queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Queue {
    /// Its name.
    pub name: String,
    /// Its settings.
    pub settings: QueueSettings,
    /// The tasks that wait for a worker.
    pub ready: u64,
    /// The tasks that wait behind others with their key.
    pub waiting: u64,
    /// The tasks that wait for their time.
    pub delayed: u64,
    /// The tasks that workers have.
    pub leased: u64,
    /// The tasks that have failed for good.
    pub dead: u64,
    /// All tasks that were completed.
    pub completed: u64,
    /// All attempts that failed or ran out of time.
    pub failed: u64,
    /// The time for which the next task has been ready.
    pub oldest_seconds: f64,
    /// Why its tasks don't start, if they don't.
    pub stall: Option<String>,
}

/// A queue's settings. What is left out has its default, which for a limit is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct QueueSettings {
    /// The time after which a task is taken from a worker that doesn't renew. Default: 30.
    pub lease_seconds: Option<f64>,
    /// The attempts after which a task dies. Default: 10.
    pub max_attempts: Option<u32>,
    /// The wait after a first failure, which doubles with each. Default: 1.
    pub backoff_seconds: Option<f64>,
    /// The longest such wait. Default: 3,600.
    pub max_backoff_seconds: Option<f64>,
    /// The time for which a finished task is known, with its id and result. Default: 3,600.
    pub retention_seconds: Option<f64>,
    /// The number of unfinished tasks at which pushes are refused.
    pub max_depth: Option<u64>,
    /// The maximum tasks that are leased at a time.
    pub concurrency: Option<u32>,
    /// The maximum starts a second.
    pub rate: Option<f64>,
    /// The same for the tasks of each key. With 1, they run strictly in order.
    pub key_concurrency: Option<u32>,
    /// The maximum starts a second for each key.
    pub key_rate: Option<f64>,
}

/// A pause of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QueuePause {
    /// Its length, where 0 resumes the queue. Default: until it is resumed.
    pub seconds: Option<f64>,
}

/// Bytes: as text if they are UTF-8, and else in base64.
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
        // JSON takes six bytes for most control characters.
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
    /// Its queue, which is created if it is missing: 1 to 200 characters of ASCII, without spaces.
    pub queue: String,
    /// What the worker needs: at most 1 MiB.
    pub payload: Option<TaskContent>,
    /// An id that makes it safe to push again, for as long as the queue knows the task.
    pub id: Option<String>,
    /// The kind of work, for workers that do several.
    pub kind: Option<String>,
    /// A tenant or group. Keys take turns, and the tasks of one start in order.
    pub key: Option<String>,
    /// A key that keeps its like out of the queue until it is finished.
    pub unique: Option<String>,
    /// From -128 to 127. Higher ones start first.
    pub priority: Option<i8>,
    /// The time that it waits after the push.
    pub delay_seconds: Option<f64>,
    /// The time before which it doesn't start.
    pub at: Option<u64>,
    /// The time from which it dies instead of starting.
    pub deadline: Option<u64>,
    /// Its own limit on attempts.
    pub max_attempts: Option<u32>,
}

/// The acknowledgement of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskPushed {
    /// The task's number.
    pub task: u64,
    /// Whether an earlier task has its id or unique key, and that number.
    pub is_duplicate: bool,
}

/// Where a task is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
    /// It waits for its time, or for its next attempt.
    Delayed,
    /// It waits behind others with its key.
    Waiting,
    /// It waits for a worker.
    Ready,
    /// A worker has it.
    Leased,
    /// It has a result.
    #[value(skip)]
    Completed,
    /// It was cancelled.
    #[value(skip)]
    Cancelled,
    /// It has failed for good, and stays until it is redriven or discarded.
    Dead,
}

/// A task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Task {
    /// Its number.
    pub task: u64,
    /// Its queue.
    pub queue: String,
    /// Where it is.
    pub state: TaskState,
    /// What was pushed. It is dropped when the task is completed or cancelled.
    pub payload: TaskContent,
    /// The id that it was pushed with.
    pub id: Option<String>,
    /// The kind of work.
    pub kind: Option<String>,
    /// Its tenant or group.
    pub key: Option<String>,
    /// Its priority.
    pub priority: i8,
    /// The time at which it came into its state.
    pub since: u64,
    /// The time at which its delay or lease ends, or at which a finished task is forgotten.
    pub due: u64,
    /// Its attempts, the present one included.
    pub attempts: u32,
    /// The fencing token of its latest lease. Each lease of a broker has a higher one.
    pub token: u64,
    /// The worker that has it, or had it last.
    pub worker: Option<String>,
    /// Why its last attempt failed.
    pub error: Option<String>,
    /// The result of a completed task.
    pub result: Option<TaskContent>,
}

/// A number of tasks that something was done to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskCount {
    /// The number.
    pub tasks: u64,
}

/// A worker's request for tasks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TaskDemand {
    /// The worker's name.
    pub worker: String,
    /// The queues, of which the first that has tasks is taken from.
    pub queues: Vec<String>,
    /// The maximum number of tasks. Default: 1.
    pub limit: Option<u32>,
    /// The time to wait for the first, up to 25. Default: 0.
    pub wait_seconds: Option<f64>,
}

/// What a worker says of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum TaskOutcome {
    /// It is done. This may be repeated.
    Complete,
    /// The attempt has failed.
    Fail,
    /// It has failed, and no further attempt would mend that.
    Reject,
    /// It is still being worked on: its lease starts again.
    Renew,
    /// It is given back, and the attempt doesn't count.
    Release,
}

/// A worker's report on a task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TaskReport {
    /// The token of the lease.
    pub token: u64,
    /// What has happened.
    pub outcome: TaskOutcome,
    /// The result of a completed task: at most 1 MiB.
    pub result: Option<TaskContent>,
    /// Why it has failed.
    pub error: Option<String>,
    /// The wait before it starts again. Default after a failure: the queue's back-off.
    pub delay_seconds: Option<f64>,
}

/// What an operator tells a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum WorkerSignal {
    /// Take tasks.
    Run,
    /// Finish the present tasks, and take no more.
    Quiet,
    /// Stop gently.
    Terminate,
}

/// A worker's heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkerBeat {
    /// The queues whose tasks it asks for.
    pub queues: Vec<String>,
    /// What it says of itself.
    pub about: Option<String>,
}

/// What a worker is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkerOrder {
    /// The signal.
    pub signal: WorkerSignal,
}

/// A worker that was heard of within the last minute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Worker {
    /// Its name.
    pub name: String,
    /// The queues whose tasks it asks for.
    pub queues: Vec<String>,
    /// What it says of itself.
    pub about: String,
    /// What it is told.
    pub signal: WorkerSignal,
    /// The time at which it was last heard of.
    pub seen: u64,
    /// The time at which it last took a task.
    pub last_lease: Option<u64>,
}

/// A task that is pushed at each of some times.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSchedule {
    /// The times, as in a crontab. A sixth field goes in front, and is the second.
    pub cron: String,
    /// The time zone, such as `Europe/Berlin`. Default: `UTC`.
    pub zone: Option<String>,
    /// Whether each time that passed while the broker was down gets a task, or only the first.
    pub catches_up: Option<bool>,
    /// The task.
    pub task: NewTask,
}

/// A schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    /// Its name.
    pub name: String,
    /// Its times.
    pub cron: String,
    /// Their time zone.
    pub zone: String,
    /// The queue of its tasks.
    pub queue: String,
    /// Its next time.
    pub next: Option<u64>,
    /// The times that got a task.
    pub fired: u64,
    /// The times that got none: the unique key was held, or the queue or the broker was full.
    pub skipped: u64,
}

/// A stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MessageStream {
    /// Its name.
    pub name: String,
    /// The patterns of its subjects.
    pub subjects: Vec<String>,
    /// The number of its messages.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Its consumers, without those that only one door knows.
    pub consumers: Vec<StreamConsumer>,
}

/// A consumer of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StreamConsumer {
    /// Its name.
    pub name: String,
    /// The messages that it has yet to deliver for the first time.
    pub pending: u64,
    /// The messages that are delivered, and not acknowledged.
    pub unacked: u64,
    /// The messages that have become dead letters.
    pub dead: u64,
    /// The time at which it was last used.
    pub active: u64,
    /// Why it delivers nothing, though messages are left.
    pub stall: Option<String>,
}
