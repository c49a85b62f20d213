//! Faktory's jobs as tasks, and tasks as jobs.

use std::time::Duration;

use data_encoding::HEXLOWER;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::{
    Error,
    door::{format_time, parse_time},
    error::require,
    machine::{rows::Rows, tasks::id_key},
    tasks::{Task, TaskSpec, Unique},
};

/// What the `jid` of a task that came by another way begins with. Its number follows.
const FOREIGN: &str = "aether-task-";
const RETRIES: i64 = 25;
const RESERVATION: u64 = 1800;

#[derive(Debug, Deserialize)]
struct Job {
    jid: String,
    jobtype: String,
    args: Vec<Value>,
    queue: Option<String>,
    at: Option<String>,
    reserve_for: Option<u64>,
    retry: Option<i64>,
    priority: Option<u8>,
    custom: Option<Custom>,
}

#[derive(Debug, Default, Deserialize)]
struct Custom {
    unique_for: Option<u64>,
    unique_until: Option<String>,
    expires_at: Option<String>,
    bid: Option<Value>,
}

fn time(text: Option<String>) -> Result<Option<u64>, Error> {
    text.filter(|it| !it.is_empty()).map(|it| parse_time(&it)).transpose().map_err(Error::Invalid)
}

pub(super) fn to_task(mut fields: Map<String, Value>) -> Result<TaskSpec, Error> {
    let wrong = |error| Error::Invalid(format!("that is no job: {error}"));
    let job = Job::deserialize(&fields).map_err(wrong)?;
    let custom = job.custom.unwrap_or_default();
    require(custom.bid.is_none(), "batches are not offered by this server")?;
    require(!job.jid.starts_with(FOREIGN), "a jid can't begin with aether-task-")?;
    let payload = Value::from(job.args).to_string().into_bytes();
    let unique = custom.unique_for.filter(|it| *it > 0).map(|seconds| Unique {
        key: HEXLOWER
            .encode(&Sha256::new_with_prefix(&job.jobtype).chain_update(&payload).finalize()),
        until_start: custom.unique_until.as_deref() == Some("start"),
        ttl: Some(Duration::from_secs(seconds)),
    });
    let known = ["jid", "jobtype", "args", "queue", "at", "enqueued_at", "failure"];
    fields.retain(|name, value| !value.is_null() && !known.contains(&&**name));
    let queue = job.queue.filter(|it| !it.is_empty()).unwrap_or_else(|| "default".to_owned());
    let lease = job.reserve_for.filter(|it| *it > 0).unwrap_or(RESERVATION);
    Ok(TaskSpec {
        id: Some(job.jid),
        kind: Some(job.jobtype),
        priority: job.priority.filter(|it| *it > 0).map_or(0, |it| it.min(9) as i8 - 5),
        at: time(job.at)?,
        deadline: time(custom.expires_at)?,
        unique,
        max_attempts: Some(job.retry.unwrap_or(RETRIES).clamp(0, 1 << 30) as u32 + 1),
        lease: Some(Duration::from_secs(lease)),
        notes: Some(Value::from(fields).to_string()),
        is_global: Some(()),
        ..TaskSpec::new(queue, payload)
    })
}

fn notes(task: &Task) -> Option<Map<String, Value>> {
    serde_json::from_str(task.spec.notes.as_ref().filter(|_| task.spec.is_global.is_some())?).ok()
}

pub(super) fn jid(task: &Task) -> String {
    let own = task.spec.id.clone().filter(|_| task.spec.is_global.is_some());
    own.unwrap_or_else(|| format!("{FOREIGN}{}", task.id))
}

/// Returns the number of the task that has a `jid`.
pub(super) fn find(rows: &dyn Rows, jid: &str) -> Option<u64> {
    match jid.strip_prefix(FOREIGN) {
        Some(number) => number.parse().ok(),
        None => rows.read::<(u64, u64)>(&id_key("", jid)).map(|(id, _)| id),
    }
}

/// Returns a task as a job. A payload that is no JSON array becomes the only argument.
pub(super) fn from_task(task: &Task) -> Value {
    let mut job = Value::from(notes(task).unwrap_or_default());
    let args = match serde_json::from_slice(task.payload()) {
        Ok(args @ Value::Array(_)) => args,
        Ok(only) => json!([only]),
        Err(_) => json!([String::from_utf8_lossy(task.payload())]),
    };
    let spec = &task.spec;
    (job["jid"], job["args"]) = (jid(task).into(), args);
    job["jobtype"] = spec.kind.as_deref().unwrap_or(&spec.queue).into();
    (job["queue"], job["enqueued_at"]) =
        (spec.queue.clone().into(), format_time(task.pushed).into());
    for (name, usual) in [("created_at", job["enqueued_at"].clone()), ("retry", RETRIES.into())] {
        job[name] = job.get(name).cloned().unwrap_or(usual);
    }
    if let (Some(error), 2..) = (&task.error, task.attempts) {
        let (errtype, message) = error.split_once(": ").unwrap_or(("unknown", error));
        let (message, backtrace) = message.split_once('\n').unwrap_or((message, ""));
        job["failure"] = json!({
            "retry_count": task.attempts - 2, "errtype": errtype, "message": message,
            "remaining": spec.max_attempts.unwrap_or(0).saturating_sub(task.attempts),
            "backtrace": backtrace.lines().collect::<Vec<_>>(), "failed_at": format_time(task.since),
        });
    }
    job
}

/// Whether a job is to be dropped when it fails.
pub(super) fn is_ephemeral(task: &Task) -> bool {
    notes(task).is_some_and(|job| job.get("retry").is_some_and(|it| *it == 0))
}

/// Returns Faktory's wait after a job's attempt, unless it is no job.
pub(super) fn backoff(task: &Task) -> Option<Duration> {
    let retries = u64::from(task.attempts.clamp(1, 1000) - 1);
    let seconds = retries.pow(4) + 15 + task.token % 30 * (retries + 1);
    task.spec.is_global.map(|()| Duration::from_secs(seconds))
}
