//! The settings of queues, and what is known of queues and workers.

use std::{fmt, time::Duration};

use minicbor::{Decode, Encode};

use crate::error::{Error, require};

/// A queue's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct QueueConfig {
    /// The time after which a task is taken from a worker that doesn't renew. Default: 30 seconds.
    #[n(0)] pub lease: Duration,
    /// The attempts after which a task dies. One whose lease runs out counts. Default: 10.
    #[n(1)] pub max_attempts: u32,
    /// The wait after a first failure. It doubles with each, plus up to a quarter. Default: 1 s.
    #[n(2)] pub backoff: Duration,
    /// The longest such wait. Default: one hour.
    #[n(3)] pub max_backoff: Duration,
    /// The time for which a finished task is known, with its id and result. Default: one hour.
    #[n(4)] pub retention: Duration,
    /// The number of unfinished tasks at which pushes are refused. With 0, the queue drains.
    #[n(5)] pub max_depth: Option<u64>,
    /// The limits on all its tasks together.
    #[n(6)] pub limits: Limits,
    /// The limits on the tasks of each key. With a concurrency of 1 they run strictly in order:
    /// one that waits for its next attempt holds up the others.
    #[n(7)] pub key_limits: Limits,
}

/// Limits on the starts of tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub struct Limits {
    /// The maximum tasks that are leased at a time.
    #[n(0)] pub concurrency: Option<u32>,
    /// The mean time between two starts. Those of 100 ms may come at once.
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

/// A queue at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueStatus {
    /// Its name.
    pub name: String,
    /// Its settings.
    pub config: QueueConfig,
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
    /// All tasks that were pushed.
    pub pushed: u64,
    /// All tasks that were completed.
    pub completed: u64,
    /// All attempts that failed or ran out of time.
    pub failed: u64,
    /// The time for which the oldest of the tasks that are next has been ready.
    pub oldest: Duration,
    /// The time until which it is paused, in milliseconds since 1970.
    pub paused_until: Option<u64>,
    /// The reason for which its tasks don't start.
    pub stall: Option<Stall>,
}

/// A reason for which a queue's tasks don't start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stall {
    /// It is paused.
    Paused,
    /// It is at its rate limit.
    Rate,
    /// It is at its concurrency limit.
    Concurrency,
    /// Each key with tasks is at its limits.
    Keys,
    /// All its tasks are delayed.
    Delayed,
    /// No worker asks for its tasks.
    NoWorker,
    /// Workers are registered, but none has taken one of its tasks for a minute.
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

/// What an operator tells a worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum Signal {
    /// Take tasks.
    #[default]
    #[n(0)] Run,
    /// Finish the present tasks, and take no more.
    #[n(1)] Quiet,
    /// Stop gently.
    #[n(2)] Terminate,
}

/// A worker that was heard of within the last minute. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct WorkerStatus {
    /// Its name.
    #[n(0)] pub name: String,
    /// The queues whose tasks it asks for.
    #[n(1)] pub queues: Vec<String>,
    /// What it says of itself, such as its host.
    #[n(2)] pub about: String,
    /// What it is told.
    #[n(3)] pub signal: Signal,
    /// The time at which it was last heard of.
    #[n(4)] pub seen: u64,
    /// The time at which it last took a task.
    #[n(5)] pub last_lease: Option<u64>,
    /// The time of the timer that counts for it.
    #[n(6)] pub(crate) alarm: u64,
}
