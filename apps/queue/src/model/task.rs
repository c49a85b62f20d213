//! Tasks, as producers describe them and as the broker keeps them.

use std::{fmt, time::Duration};

use aether_mesh::traces::{self, Span, Trace};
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
    /// The queue's name: 1 to 200 ASCII characters without spaces. The queue is created if
    /// necessary.
    #[n(0)] pub queue: String,
    /// The worker's input, at most 1 MiB. It is dropped when the task is completed or cancelled.
    #[cbor(n(1), with = "minicbor::bytes")] pub payload: Vec<u8>,
    /// Tasks with a higher priority start first. To prevent starvation, every 16th start goes to
    /// the priority that has waited longest.
    #[n(2)] pub priority: i8,
    /// The kind of work, for workers that handle several kinds. Faktory calls it the job type.
    #[n(3)] pub kind: Option<String>,
    /// An idempotency key: pushing the same id again has no effect while the queue retains the
    /// task.
    #[n(4)] pub id: Option<String>,
    /// A tenant or group. Keys are served round-robin, and tasks with the same key start in push
    /// order.
    #[n(5)] pub key: Option<String>,
    /// How long after the push the task becomes ready.
    #[n(6)] pub delay: Option<Duration>,
    /// The earliest start time, in milliseconds since 1970.
    #[n(7)] pub at: Option<u64>,
    /// The start deadline, in milliseconds since 1970. A task that hasn't started by then fails
    /// permanently instead of starting.
    #[n(8)] pub deadline: Option<u64>,
    /// A unique key, which keeps duplicates of the task out of the queue.
    #[n(9)] pub unique: Option<Unique>,
    /// Overrides the queue's [attempt limit](super::queue::QueueConfig::max_attempts).
    #[n(10)] pub max_attempts: Option<u32>,
    /// Overrides the queue's [lease duration](super::queue::QueueConfig::lease).
    #[n(11)] pub lease: Option<Duration>,
    /// Protocol-specific data that the Faktory or beanstalkd listener returns with the task, or
    /// else the `traceparent` of the push. Each reader ignores what it can't parse.
    #[n(12)] pub(crate) notes: Option<String>,
    /// Set if the id is unique across all queues, rather than within its own.
    #[n(13)] pub(crate) is_global: Option<()>,
}

/// A key that only one task of a queue can hold.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub struct Unique {
    /// The key.
    #[n(0)] pub key: String,
    /// Whether the key is freed when the task starts. Otherwise it is freed when the task is
    /// completed, cancelled or dead.
    #[n(1)] pub until_start: bool,
    /// The time after which the key is freed in any case.
    #[n(2)] pub ttl: Option<Duration>,
}

/// Truncates an error message to the 8 KiB that are stored.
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
    /// Returns a task that uses its queue's settings.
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

    /// Describes the task in the span of its push or its run.
    pub(crate) fn describe(&self, span: &mut Span) {
        span.set("messaging.system", "aether");
        span.set("messaging.destination.name", &self.queue);
    }

    /// Makes `span` the parent of the task's runs. A task with no room for that stays as it is.
    pub(crate) fn set_parent(&mut self, span: &mut Span) {
        self.describe(span);
        // A spec that was copied from another task has that task's context.
        self.notes.take_if(|notes| Trace::parse(notes).is_some());
        // Every service handler has a context, which isn't worth storing where nobody records.
        let context = span.context().filter(|trace| trace.is_sampled() || traces::is_installed());
        let header = context.map(|trace| trace.to_string());
        let header = header.filter(|header| self.payload.len() + header.len() <= MAX_PAYLOAD);
        self.notes = self.notes.take().or(header);
    }

    fn labels(&self) -> impl Iterator<Item = &String> {
        let unique = self.unique.as_ref().map(|unique| &unique.key);
        [&self.kind, &self.id, &self.key].into_iter().flatten().chain(unique)
    }

    /// Returns the total size of the variable-length fields.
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

/// The broker's reply to a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Pushed {
    /// The id that the broker assigned to the task.
    #[n(0)] pub id: u64,
    /// Whether an earlier task has the same idempotency id or unique key. If so, `id` refers to
    /// that task.
    #[n(1)] pub is_duplicate: bool,
}

/// The state of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub enum TaskState {
    /// Waiting for its start time or its next attempt.
    #[n(0)] Delayed,
    /// Waiting behind other tasks with the same key.
    #[n(1)] Waiting,
    /// Waiting for a worker.
    #[default]
    #[n(2)] Ready,
    /// Leased to a worker.
    #[n(3)] Leased,
    /// Completed with a result.
    #[n(4)] Completed,
    /// Cancelled before it completed.
    #[n(5)] Cancelled,
    /// Failed permanently. The task is kept until it is redriven or discarded.
    #[n(6)] Dead,
}

impl TaskState {
    /// Whether the state is terminal: only an operator can change it.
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
    /// The id that the broker assigned to the task.
    #[n(0)] pub id: u64,
    /// The task as it was pushed. For a scheduled task, `at` is the scheduled run time.
    #[n(1)] pub spec: TaskSpec,
    /// The current state.
    #[n(2)] pub state: TaskState,
    /// When the task was pushed.
    #[n(3)] pub pushed: u64,
    /// When the task entered its current state.
    #[n(4)] pub since: u64,
    /// When the task's delay or lease ends, or when a finished task is deleted.
    #[n(5)] pub due: u64,
    /// The number of attempts counted against the limit, including the current one.
    #[n(6)] pub attempts: u32,
    /// The fencing token of the latest lease. Tokens increase with every lease in the broker.
    #[n(7)] pub token: u64,
    /// Counts of the events in the task's life.
    #[n(8)] pub history: History,
    /// The worker that holds the task, or held it last.
    #[n(9)] pub worker: Option<String>,
    /// The error of the last failed attempt, truncated to 8 KiB.
    #[n(10)] pub error: Option<String>,
    /// The result of a completed task.
    #[cbor(n(11), with = "minicbor::bytes")] pub result: Option<Vec<u8>>,
}

/// Counts of the events in a task's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct History {
    /// How often the task was leased.
    #[n(0)] pub leases: u64,
    /// How often its lease expired.
    #[n(1)] pub timeouts: u64,
    /// How often a worker released it.
    #[n(2)] pub releases: u64,
    /// How often the task entered the `Dead` state.
    #[n(3)] pub deaths: u64,
    /// How often it was redriven.
    #[n(4)] pub redrives: u64,
}

/// The right to report a task's outcome. It ends with that report, or when the task is leased
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The task's id in the broker.
    pub id: u64,
    /// The [fencing token](Task::token).
    pub token: u64,
}

impl Task {
    /// Returns the task's payload.
    pub fn payload(&self) -> &[u8] {
        &self.spec.payload
    }

    /// Returns the trace context of the task's push, until the task is completed or cancelled. A
    /// [`Worker`](crate::tasks::Worker) runs its handler in that trace.
    pub fn trace(&self) -> Option<Trace> {
        Trace::parse(self.spec.notes.as_ref()?)
    }

    /// Returns the task's approximate size in a reply.
    pub(crate) fn len(&self) -> usize {
        self.spec.len() + self.error.as_ref().map_or(0, String::len) + 256
    }

    /// Returns the task's latest lease.
    pub const fn lease(&self) -> Lease {
        Lease { id: self.id, token: self.token }
    }
}

/// When to retry a failed task, if it has attempts left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub enum Retry {
    /// After the queue's backoff.
    #[default]
    #[n(0)] Backoff,
    /// After this delay.
    #[n(1)] After(#[n(0)] Duration),
    /// Never: the task becomes dead.
    #[n(2)] Never,
}

#[cfg(test)]
mod tests {
    use aether_mesh::traces::SpanKind;

    use super::*;

    const PUSH: Trace = Trace { trace: [1; 16], span: [2; 8], flags: 1 };

    fn pushed(mut spec: TaskSpec, parent: Option<Trace>) -> Task {
        spec.set_parent(&mut Span::remote(parent, SpanKind::Producer, "push"));
        spec.check().unwrap();
        Task { spec, ..Task::default() }
    }

    #[test]
    fn a_task_carries_the_context_of_its_own_push() {
        let task = pushed(TaskSpec::new("mail", "hello"), Some(PUSH));
        assert_eq!(task.trace(), Some(PUSH));
        assert_eq!(pushed(task.spec, None).spec, TaskSpec::new("mail", "hello"));
    }

    #[test]
    fn a_context_displaces_neither_payload_nor_notes() {
        assert_eq!(pushed(TaskSpec::new("mail", vec![0; MAX_PAYLOAD]), Some(PUSH)).trace(), None);
        let noted = TaskSpec { notes: Some("9 0".to_owned()), ..TaskSpec::new("mail", "") };
        assert_eq!(pushed(noted.clone(), Some(PUSH)).spec, noted);
    }
}
