//! Tasks, as producers describe them and as the broker keeps them.

use std::{fmt, time::Duration};

use minicbor::{Decode, Encode};

use crate::{
    error::{Error, require, require_with},
    limits::MAX_PAYLOAD,
};

/// The maximum length of a kind, key or id.
const MAX_LABEL: usize = 1024;

/// A task to push.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct TaskSpec {
    /// Its queue, which is created if it is missing: 1 to 200 characters of ASCII, without spaces.
    #[n(0)] pub queue: String,
    /// What the worker needs: at most 1 MiB. It is dropped when the task is completed or cancelled.
    #[cbor(n(1), with = "minicbor::bytes")] pub payload: Vec<u8>,
    /// Higher ones start first. Every 16th start goes to the priority that has waited longest.
    #[n(2)] pub priority: i8,
    /// The kind of work, for workers that do several. Faktory calls it the job type.
    #[n(3)] pub kind: Option<String>,
    /// An id that makes it safe to push again, for as long as the queue knows the task.
    #[n(4)] pub id: Option<String>,
    /// A tenant or group. Keys take turns, and the tasks of one start in the order of their pushes.
    #[n(5)] pub key: Option<String>,
    /// The time that it waits after the push.
    #[n(6)] pub delay: Option<Duration>,
    /// The time before which it doesn't start, in milliseconds since 1970.
    #[n(7)] pub at: Option<u64>,
    /// The time from which it dies instead of starting, in milliseconds since 1970.
    #[n(8)] pub deadline: Option<u64>,
    /// What keeps its like out of the queue.
    #[n(9)] pub unique: Option<Unique>,
    /// Its own [limit on attempts](super::queue::QueueConfig::max_attempts).
    #[n(10)] pub max_attempts: Option<u32>,
    /// Its own [length of a lease](super::queue::QueueConfig::lease).
    #[n(11)] pub lease: Option<Duration>,
    /// What its door has to give back with it.
    #[n(12)] pub(crate) notes: Option<String>,
    /// Whether its id holds in all queues.
    #[n(13)] pub(crate) is_global: Option<()>,
}

/// A key that only one task of a queue can hold.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub struct Unique {
    /// The key.
    #[n(0)] pub key: String,
    /// Whether it is freed when the task starts. If not, when that is completed, cancelled or dead.
    #[n(1)] pub until_start: bool,
    /// The time after which it is freed in any case.
    #[n(2)] pub ttl: Option<Duration>,
}

/// Cuts an error to the length that is kept.
pub(crate) fn brief(error: &str) -> &str {
    let end = (0..=error.len().min(8 << 10)).rfind(|end| error.is_char_boundary(*end));
    &error[..end.unwrap_or(0)]
}

pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    let is_plain =
        (1..=200).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic());
    require_with(is_plain, || {
        format!("invalid name {name:?}: use 1 to 200 ASCII characters without spaces")
    })
}

impl TaskSpec {
    /// Returns a task with its queue's settings.
    pub fn new(queue: impl Into<String>, payload: impl Into<Vec<u8>>) -> Self {
        Self { queue: queue.into(), payload: payload.into(), ..Self::default() }
    }

    /// Sets the [id](Self::id).
    #[must_use]
    pub fn with_id(self, id: impl Into<String>) -> Self {
        Self { id: Some(id.into()), ..self }
    }

    /// Sets the [key](Self::key).
    #[must_use]
    pub fn with_key(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Sets the [delay](Self::delay).
    #[must_use]
    pub fn with_delay(self, delay: Duration) -> Self {
        Self { delay: Some(delay), ..self }
    }

    /// Sets the [priority](Self::priority).
    #[must_use]
    pub fn with_priority(self, priority: i8) -> Self {
        Self { priority, ..self }
    }

    fn labels(&self) -> impl Iterator<Item = &String> {
        let unique = self.unique.as_ref().map(|unique| &unique.key);
        [&self.kind, &self.id, &self.key].into_iter().flatten().chain(unique)
    }

    /// Returns the bytes of all that varies in length.
    pub(crate) fn len(&self) -> usize {
        let texts = self.labels().chain(&self.notes).chain([&self.queue]);
        self.payload.len() + texts.map(String::len).sum::<usize>()
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        check_name(&self.queue)?;
        let len = self.payload.len() + self.notes.as_ref().map_or(0, String::len);
        require_with(len <= MAX_PAYLOAD, || {
            format!("task too large: {len} bytes, the limit is 1 MiB; send a blob id instead")
        })?;
        let is_label = |label: &String| (1..=MAX_LABEL).contains(&label.len());
        require(self.labels().all(is_label), "invalid task kind, id or key: use 1 to 1,024 bytes")?;
        require(self.max_attempts != Some(0), "invalid max_attempts: must be at least 1")?;
        require(
            self.lease != Some(Duration::ZERO),
            "invalid lease duration: must be greater than 0",
        )
    }
}

/// The acknowledgement of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Pushed {
    /// The task's number in the broker.
    #[n(0)] pub id: u64,
    /// Whether an earlier task has its id or unique key, and that number.
    #[n(1)] pub is_duplicate: bool,
}

/// Where a task is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum TaskState {
    /// It waits for its time, or for its next attempt.
    #[n(0)] Delayed,
    /// It waits behind others with its key.
    #[n(1)] Waiting,
    /// It waits for a worker.
    #[default]
    #[n(2)] Ready,
    /// A worker has it.
    #[n(3)] Leased,
    /// It has a result.
    #[n(4)] Completed,
    /// It was cancelled.
    #[n(5)] Cancelled,
    /// It has failed for good, and stays until it is redriven or discarded.
    #[n(6)] Dead,
}

impl TaskState {
    /// Whether it stays so, unless an operator steps in.
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Completed | Self::Cancelled | Self::Dead)
    }
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// A task in the broker. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Task {
    /// Its number in the broker.
    #[n(0)] pub id: u64,
    /// What was pushed. For a task of a schedule, `at` is the time that it stands for.
    #[n(1)] pub spec: TaskSpec,
    /// Where it is.
    #[n(2)] pub state: TaskState,
    /// The time of its push.
    #[n(3)] pub pushed: u64,
    /// The time at which it came into its state.
    #[n(4)] pub since: u64,
    /// The time at which its delay or lease ends, or at which a finished task is forgotten.
    #[n(5)] pub due: u64,
    /// The attempts that count against its limit, the present one included.
    #[n(6)] pub attempts: u32,
    /// The fencing token of its latest lease. Each lease of a broker has a higher one.
    #[n(7)] pub token: u64,
    /// What has happened to it.
    #[n(8)] pub history: History,
    /// The worker that has it, or had it last.
    #[n(9)] pub worker: Option<String>,
    /// The reason for which its last attempt failed, cut to 8 KiB.
    #[n(10)] pub error: Option<String>,
    /// The result of a completed task.
    #[cbor(n(11), with = "minicbor::bytes")] pub result: Option<Vec<u8>>,
}

/// How often each thing has happened to a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct History {
    /// It was leased.
    #[n(0)] pub leases: u64,
    /// Its lease ran out.
    #[n(1)] pub timeouts: u64,
    /// Its worker gave it back.
    #[n(2)] pub releases: u64,
    /// It died.
    #[n(3)] pub deaths: u64,
    /// It was redriven.
    #[n(4)] pub redrives: u64,
}

/// The right to report on a task. It ends with that report, or when the task is leased again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The task's number.
    pub id: u64,
    /// The [fencing token](Task::token).
    pub token: u64,
}

impl Task {
    /// Returns what was pushed for the worker.
    pub fn payload(&self) -> &[u8] {
        &self.spec.payload
    }

    /// Returns roughly the bytes that it takes in a reply.
    pub(crate) fn len(&self) -> usize {
        self.spec.len() + self.error.as_ref().map_or(0, String::len) + 256
    }

    /// Returns its latest lease.
    pub const fn lease(&self) -> Lease {
        Lease { id: self.id, token: self.token }
    }
}

/// When a task that has failed is tried again, if it has attempts left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub enum Retry {
    /// After its queue's back-off.
    #[default]
    #[n(0)] Backoff,
    /// After this time.
    #[n(1)] After(#[n(0)] Duration),
    /// Not at all: it dies.
    #[n(2)] Never,
}
