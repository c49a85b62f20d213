//! Queue settings, and the status of queues and workers.

use std::{fmt, time::Duration};

use minicbor::{Decode, Encode};

use crate::error::{Error, require};

/// A queue's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct QueueConfig {
    /// How long a worker may hold a task without renewing its lease. Default: 30 seconds.
    #[n(0)] pub lease: Duration,
    /// The number of attempts after which a task is dead. An expired lease counts as an attempt.
    /// Default: 10.
    #[n(1)] pub max_attempts: u32,
    /// The retry delay after the first failure. It doubles with each failure, plus up to 25%
    /// jitter. Default: 1 s.
    #[n(2)] pub backoff: Duration,
    /// The maximum retry delay. Default: one hour.
    #[n(3)] pub max_backoff: Duration,
    /// How long a finished task is kept, with its id and result. Default: one hour.
    #[n(4)] pub retention: Duration,
    /// The number of unfinished tasks at which pushes are rejected. Set it to 0 to drain the queue.
    #[n(5)] pub max_depth: Option<u64>,
    /// The limits for the queue as a whole.
    #[n(6)] pub limits: Limits,
    /// The limits per key. With a concurrency of 1, a key's tasks run strictly in order: a task
    /// that is waiting for a retry blocks those behind it.
    #[n(7)] pub key_limits: Limits,
}

/// Concurrency and rate limits for starting tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub struct Limits {
    /// The maximum number of tasks leased at the same time.
    #[n(0)] pub concurrency: Option<u32>,
    /// The average time between two task starts. Up to 100 ms worth of starts may happen in a
    /// burst.
    #[n(1)] pub interval: Option<Duration>,
}

impl Default for QueueConfig {
    fn default() -> Self {
        let hour = Duration::from_secs(3600);
        Self {
            lease: Duration::from_secs(30),
            max_attempts: 10,
            backoff: Duration::from_secs(1),
            max_backoff: hour,
            retention: hour,
            max_depth: None,
            limits: Limits::default(),
            key_limits: Limits::default(),
        }
    }
}

impl QueueConfig {
    pub(crate) fn check(&self) -> Result<(), Error> {
        require(self.max_attempts > 0, "invalid max_attempts: must be at least 1")?;
        require(!self.lease.is_zero(), "invalid lease duration: must be greater than 0")?;
        let is_stuck =
            [self.limits, self.key_limits].iter().any(|limits| limits.concurrency == Some(0));
        require(!is_stuck, "invalid concurrency 0: to stop tasks from starting, pause the queue")
    }
}

/// A snapshot of a queue's status.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueStatus {
    /// The queue's name.
    pub name: String,
    /// The queue's settings.
    pub config: QueueConfig,
    /// The number of tasks waiting for a worker.
    pub ready: u64,
    /// The number of tasks waiting behind others with the same key.
    pub waiting: u64,
    /// The number of tasks whose delay hasn't ended.
    pub delayed: u64,
    /// The number of tasks leased to workers.
    pub leased: u64,
    /// The number of tasks that have failed permanently.
    pub dead: u64,
    /// The total number of tasks pushed.
    pub pushed: u64,
    /// The total number of tasks completed.
    pub completed: u64,
    /// The total number of attempts that failed or timed out.
    pub failed: u64,
    /// How long the oldest ready task has been waiting, among those that are next in line at each
    /// priority.
    pub oldest: Duration,
    /// When the queue's pause ends, in milliseconds since 1970.
    pub paused_until: Option<u64>,
    /// Why the queue's tasks aren't starting, if they aren't.
    pub stall: Option<Stall>,
}

/// Why a queue's tasks aren't starting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stall {
    /// The queue is paused.
    Paused,
    /// The queue is at its rate limit.
    Rate,
    /// The queue is at its concurrency limit.
    Concurrency,
    /// Every key that has tasks is at its rate or concurrency limit.
    Keys,
    /// All tasks in the queue are delayed.
    Delayed,
    /// No worker is polling the queue.
    NoWorker,
    /// Workers are registered, but none has leased a task from the queue for a minute.
    IdleWorkers,
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Paused => "paused",
            Self::Rate => "at its rate limit",
            Self::Concurrency => "at its concurrency limit",
            Self::Keys => "every key with tasks is at its rate or concurrency limit",
            Self::Delayed => "all tasks are delayed",
            Self::NoWorker => "no worker is polling this queue",
            Self::IdleWorkers => "no task leased for a minute: workers are busy or stuck",
        })
    }
}

/// An operator's instruction to a worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum Signal {
    /// Take tasks.
    #[default]
    #[n(0)] Run,
    /// Finish the running tasks, and take no more.
    #[n(1)] Quiet,
    /// Shut down gracefully.
    #[n(2)] Terminate,
}

/// A worker seen within the last minute. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct WorkerStatus {
    /// The worker's name.
    #[n(0)] pub name: String,
    /// The queues that the worker polls.
    #[n(1)] pub queues: Vec<String>,
    /// The worker's description of itself, such as its host.
    #[n(2)] pub about: String,
    /// The operator's instruction, which the worker receives in reply to its heartbeats.
    #[n(3)] pub signal: Signal,
    /// When the worker was last seen.
    #[n(4)] pub seen: u64,
    /// When the worker last leased a task.
    #[n(5)] pub last_lease: Option<u64>,
    /// When the worker's current expiry timer fires. Earlier timers are ignored.
    #[n(6)] pub(crate) alarm: u64,
}
