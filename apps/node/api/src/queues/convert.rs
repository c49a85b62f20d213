//! Conversions between the API's types and the broker's.

use std::time::Duration;

use aether_queue::tasks::{
    self, Limits, QueueConfig, QueueStatus, ScheduleStatus, Signal, TaskSpec, Unique, WorkerStatus,
};
use axum::http::StatusCode;

use crate::{
    problem::Problem,
    queues::{
        LeasedTask, NewTask, Queue, QueueSettings, Schedule, Task, TaskContent, TaskState, Worker,
        WorkerSignal,
    },
};

#[doc(hidden)]
pub fn invalid(why: &str) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why)
}

#[doc(hidden)]
pub fn seconds(given: Option<f64>) -> Result<Option<Duration>, Problem> {
    let wrong = |_| invalid("invalid duration or rate: negative or out of range");
    given.map(Duration::try_from_secs_f64).transpose().map_err(wrong)
}

#[doc(hidden)]
pub fn bytes(content: Option<TaskContent>) -> Result<Vec<u8>, Problem> {
    let wrong = || invalid("invalid content: set either `text` or `base64` (with padding)");
    content.unwrap_or_default().into_bytes().ok_or_else(wrong)
}

/// Implements conversions in both directions between enums whose variants have the same names.
macro_rules! same_variants {
    ($api:ty, $own:ty: $($variant:ident)*) => {
        impl From<$api> for $own {
            fn from(value: $api) -> Self {
                match value { $(<$api>::$variant => Self::$variant),* }
            }
        }

        impl From<$own> for $api {
            fn from(value: $own) -> Self {
                match value { $(<$own>::$variant => Self::$variant),* }
            }
        }
    };
}

same_variants!(TaskState, tasks::TaskState: Delayed Waiting Ready Leased Completed Cancelled Dead);

same_variants!(WorkerSignal, Signal: Run Quiet Terminate);

impl TryFrom<QueueSettings> for QueueConfig {
    type Error = Problem;

    fn try_from(settings: QueueSettings) -> Result<Self, Problem> {
        let limits = |concurrency, rate: Option<f64>| {
            if rate == Some(0.0) {
                return Err(invalid(
                    "invalid rate 0: to stop tasks from starting, pause the queue",
                ));
            }
            seconds(rate.map(f64::recip)).map(|interval| Limits { concurrency, interval })
        };
        let mut config = Self::default();
        config.lease = seconds(settings.lease_seconds)?.unwrap_or(config.lease);
        config.max_attempts = settings.max_attempts.unwrap_or(config.max_attempts);
        config.backoff = seconds(settings.backoff_seconds)?.unwrap_or(config.backoff);
        config.max_backoff = seconds(settings.max_backoff_seconds)?.unwrap_or(config.max_backoff);
        config.retention = seconds(settings.retention_seconds)?.unwrap_or(config.retention);
        config.max_depth = settings.max_depth;
        config.limits = limits(settings.concurrency, settings.rate)?;
        config.key_limits = limits(settings.key_concurrency, settings.key_rate)?;
        Ok(config)
    }
}

impl From<QueueStatus> for Queue {
    fn from(status: QueueStatus) -> Self {
        let config = status.config;
        let time = |time: Duration| Some(time.as_secs_f64());
        let rate = |limits: Limits| limits.interval.map(|interval| interval.as_secs_f64().recip());
        let settings = QueueSettings {
            lease_seconds: time(config.lease),
            max_attempts: Some(config.max_attempts),
            backoff_seconds: time(config.backoff),
            max_backoff_seconds: time(config.max_backoff),
            retention_seconds: time(config.retention),
            max_depth: config.max_depth,
            concurrency: config.limits.concurrency,
            rate: rate(config.limits),
            key_concurrency: config.key_limits.concurrency,
            key_rate: rate(config.key_limits),
        };
        let oldest_seconds = status.oldest.as_secs_f64();
        let stall = status.stall.map(|stall| stall.to_string());
        let QueueStatus { name, ready, waiting, delayed, leased, dead, completed, failed, .. } =
            status;
        Self {
            name,
            settings,
            ready,
            waiting,
            delayed,
            leased,
            dead,
            completed,
            failed,
            oldest_seconds,
            stall,
        }
    }
}

impl TryFrom<NewTask> for TaskSpec {
    type Error = Problem;

    fn try_from(new: NewTask) -> Result<Self, Problem> {
        let mut spec = Self::new(new.queue, bytes(new.payload)?);
        (spec.id, spec.kind, spec.key) = (new.id, new.kind, new.key);
        (spec.delay, spec.at, spec.deadline) = (seconds(new.delay_seconds)?, new.at, new.deadline);
        (spec.priority, spec.max_attempts) = (new.priority.unwrap_or(0), new.max_attempts);
        spec.unique = new.unique.map(|key| Unique { key, until_start: false, ttl: None });
        Ok(spec)
    }
}

impl From<tasks::Task> for Task {
    fn from(task: tasks::Task) -> Self {
        Self {
            task: task.id,
            queue: task.spec.queue,
            state: task.state.into(),
            payload: task.spec.payload.into(),
            id: task.spec.id,
            kind: task.spec.kind,
            key: task.spec.key,
            priority: task.spec.priority,
            since: task.since,
            due: task.due,
            attempts: task.attempts,
            token: task.token,
            worker: task.worker,
            error: task.error,
            result: task.result.map(Into::into),
        }
    }
}

impl From<tasks::Task> for LeasedTask {
    fn from(task: tasks::Task) -> Self {
        let traceparent = task.trace().map(|trace| trace.to_string());
        Self { task: task.into(), traceparent }
    }
}

impl From<WorkerStatus> for Worker {
    fn from(
        WorkerStatus { name, queues, about, signal, seen, last_lease, .. }: WorkerStatus,
    ) -> Self {
        Self { name, queues, about, signal: signal.into(), seen, last_lease }
    }
}

impl From<ScheduleStatus> for Schedule {
    fn from(ScheduleStatus { name, schedule, next, fired, skipped, .. }: ScheduleStatus) -> Self {
        let cron = schedule.cron;
        let zone = schedule.zone;
        let queue = schedule.task.queue;
        Self { name, cron, zone, queue, next, fired, skipped }
    }
}
