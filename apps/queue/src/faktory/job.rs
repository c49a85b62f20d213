//! Conversion between Faktory jobs and tasks.

use std::{collections::BTreeMap, time::Duration};

use data_encoding::HEXLOWER;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use sha2::{Digest as _, Sha256};

use crate::{
    door::{format_time, parse_time},
    error::{Error, require},
    machine::{
        rows::{Rows, decode},
        tasks::id_key,
    },
    tasks::{Task, TaskSpec, Unique},
};

/// The `jid` prefix for tasks that were not pushed as Faktory jobs. The task id follows it.
const FOREIGN: &str = "aether-task-";
/// Faktory's default for `retry`.
const RETRIES: i64 = 25;
/// Faktory's default for `reserve_for`, in seconds.
const RESERVATION: u64 = 1800;

/// A job's fields as raw JSON, since parsing them would round numbers.
type Fields = BTreeMap<String, Box<RawValue>>;

#[derive(Debug, Deserialize)]
struct Job {
    jid: String,
    jobtype: String,
    args: Box<RawValue>,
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
    text.filter(|text| !text.is_empty())
        .map(|text| parse_time(&text))
        .transpose()
        .map_err(Error::Invalid)
}

pub(super) fn to_task(json: &str) -> Result<TaskSpec, Error> {
    let invalid = |error| Error::Invalid(format!("invalid job: {error}"));
    let job: Job = serde_json::from_str(json).map_err(invalid)?;
    let mut fields: Fields = serde_json::from_str(json).map_err(invalid)?;
    require(job.args.get().starts_with('['), "invalid job: args must be an array")?;
    let custom = job.custom.unwrap_or_default();
    require(custom.bid.is_none(), "batches are not supported by this server")?;
    require(!job.jid.starts_with(FOREIGN), "invalid jid: the prefix aether-task- is reserved")?;
    let payload = job.args.get().as_bytes().to_vec();
    let unique = custom.unique_for.filter(|seconds| *seconds > 0).map(|seconds| Unique {
        key: HEXLOWER
            .encode(&Sha256::new_with_prefix(&job.jobtype).chain_update(&payload).finalize()),
        until_start: custom.unique_until.as_deref() == Some("start"),
        ttl: Some(Duration::from_secs(seconds)),
    });
    let known = ["jid", "jobtype", "args", "queue", "at", "enqueued_at", "failure"];
    fields.retain(|name, value| value.get() != "null" && !known.contains(&&**name));
    let queue = job.queue.filter(|name| !name.is_empty()).unwrap_or_else(|| "default".to_owned());
    let lease = job.reserve_for.filter(|seconds| *seconds > 0).unwrap_or(RESERVATION);
    Ok(TaskSpec {
        id: Some(job.jid),
        kind: Some(job.jobtype),
        priority: job
            .priority
            .filter(|priority| *priority > 0)
            .map_or(0, |priority| priority.min(9) as i8 - 5),
        at: time(job.at)?,
        deadline: time(custom.expires_at)?,
        unique,
        max_attempts: Some(job.retry.unwrap_or(RETRIES).clamp(0, 1 << 30) as u32 + 1),
        lease: Some(Duration::from_secs(lease)),
        notes: serde_json::to_string(&fields).ok(),
        is_global: Some(()),
        ..TaskSpec::new(queue, payload)
    })
}

fn notes(task: &Task) -> Option<Fields> {
    serde_json::from_str(task.spec.notes.as_ref().filter(|_| task.spec.is_global.is_some())?).ok()
}

pub(super) fn jid(task: &Task) -> String {
    let own = task.spec.id.clone().filter(|_| task.spec.is_global.is_some());
    own.unwrap_or_else(|| format!("{FOREIGN}{}", task.id))
}

/// Returns the id of the task with the given `jid`.
pub(super) fn find(rows: &dyn Rows, jid: &str) -> Option<u64> {
    match jid.strip_prefix(FOREIGN) {
        Some(number) => number.parse().ok(),
        None => rows.read::<(u64, u64)>(&id_key("", jid)).map(|(id, _)| id),
    }
}

/// Iterates over the ids of all tasks that were pushed as Faktory jobs.
pub(super) fn all(rows: &dyn Rows) -> impl Iterator<Item = u64> {
    rows.under(id_key("", "")).map(|(_, claim)| decode::<(u64, u64)>(&claim).0)
}

/// Encodes a task as a job. A payload that is not a JSON array becomes the job's only argument.
pub(super) fn from_task(task: &Task) -> String {
    let spec = &task.spec;
    let pushed = format_time(task.pushed);
    // Some clients read a job as one line. Line breaks in JSON occur only between tokens, so
    // replacing them is safe.
    let json = serde_json::from_slice::<&RawValue>(task.payload());
    let args = match json.map(|json| json.get().replace(['\r', '\n'], " ")) {
        Ok(args) if args.starts_with('[') => args,
        Ok(only) => format!("[{only}]"),
        Err(_) => json!([String::from_utf8_lossy(task.payload())]).to_string(),
    };
    let mut job = json!({
        "jid": jid(task), "jobtype": spec.kind.as_ref().unwrap_or(&spec.queue), "queue": spec.queue,
        "created_at": pushed, "enqueued_at": pushed, "retry": RETRIES,
    });
    if let (Some(error), 2..) = (&task.error, task.attempts) {
        let (errtype, message) = error.split_once(": ").unwrap_or(("unknown", error));
        let (message, backtrace) = message.split_once('\n').unwrap_or((message, ""));
        job["failure"] = json!({
            "retry_count": task.attempts - 2, "errtype": errtype, "message": message,
            "remaining": spec.max_attempts.unwrap_or(0).saturating_sub(task.attempts),
            "backtrace": backtrace.lines().collect::<Vec<_>>(),
            "failed_at": format_time(task.since),
        });
    }
    let mut fields: Fields = serde_json::from_str(&job.to_string()).unwrap_or_default();
    fields.extend(notes(task).unwrap_or_default());
    fields.extend(RawValue::from_string(args).map(|args| ("args".to_owned(), args)));
    serde_json::to_string(&fields).unwrap_or_default()
}

/// Whether a job is discarded when it fails, which `retry: 0` requests.
pub(super) fn is_ephemeral(task: &Task) -> bool {
    notes(task).is_some_and(|job| job.get("retry").is_some_and(|retry| retry.get() == "0"))
}

/// Returns Faktory's retry delay after a failed attempt, or `None` if the task is not a Faktory
/// job.
pub(super) fn backoff(task: &Task) -> Option<Duration> {
    let retries = u64::from(task.attempts.clamp(1, 1000) - 1);
    let seconds = retries.pow(4) + 15 + task.token % 30 * (retries + 1);
    task.spec.is_global.map(|()| Duration::from_secs(seconds))
}
