//! The commands for operators: `INFO`, `QUEUE`, `MUTATE` and `FLUSH`.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use aether_mesh::Clock;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Door, job, session::Answer};
use crate::{
    Broker, Error,
    door::format_time,
    error::require,
    machine::op::Action,
    tasks::{QueueStatus, Task, TaskState},
};

/// The release of Faktory whose commands the door knows.
const VERSION: &str = "1.9.0";

#[derive(Debug, Deserialize)]
pub(super) struct Mutation {
    cmd: String,
    target: String,
    filter: Option<Filter>,
}

#[derive(Debug, Default, Deserialize)]
struct Filter {
    jids: Option<Vec<String>>,
    jobtype: Option<String>,
    regexp: Option<String>,
}

pub(super) async fn info(door: &Door, broker: &Broker) -> Result<Value, Error> {
    let (queues, now) = (broker.queues().await?, Clock::wall_millis());
    let sum = |count: fn(&QueueStatus) -> u64| queues.iter().map(count).sum::<u64>();
    let sizes: Map<_, _> =
        queues.iter().map(|it| (it.name.clone(), (it.ready + it.waiting).into())).collect();
    let paused: Vec<_> = queues.iter().filter_map(|it| it.paused_until.map(|_| &it.name)).collect();
    let time = jiff::Timestamp::from_second((now / 1000) as i64).unwrap_or_default();
    Ok(json!({
        "now": format_time(now), "server_utc_time": time.strftime("%H:%M:%S UTC").to_string(),
        "faktory": {
            "total_failures": sum(|it| it.failed), "total_processed": sum(|it| it.completed),
            "total_enqueued": sum(|it| it.ready + it.waiting), "total_queues": queues.len(),
            "queues": sizes, "paused": paused,
            "tasks": {
                "Scheduled": {"size": sum(|it| it.delayed)}, "Busy": {"size": sum(|it| it.leased)},
                "Dead": {"size": sum(|it| it.dead)},
            },
        },
        "server": {
            "description": "Aether", "faktory_version": VERSION, "used_memory_mb": 0,
            "uptime": now.saturating_sub(door.started) / 1000,
            "connections": door.connections.load(Relaxed),
            "command_count": door.commands.load(Relaxed),
        },
    }))
}

/// Does `QUEUE` and the rest of a line.
pub(super) async fn queues(broker: &Broker, rest: &str) -> Result<Answer, Error> {
    let (verb, names) = rest.split_once(' ').unwrap_or((rest, ""));
    let names: Vec<String> = match names.trim() {
        "*" => broker.queues().await?.into_iter().map(|it| it.name).collect(),
        names => names.split_whitespace().map(str::to_owned).collect(),
    };
    let mut latencies = Map::new();
    for name in names {
        let done = match verb {
            "PAUSE" => broker.pause(&name, Duration::MAX).await,
            "RESUME" => broker.pause(&name, Duration::ZERO).await,
            "REMOVE" => empty(broker, &name).await,
            "LATENCY" => {
                let oldest = broker.queue(&name).await.map(|it| it.oldest.as_secs_f64());
                latencies.insert(name, oldest.clone().unwrap_or(0.0).into());
                oldest.map(drop)
            }
            _ => require(false, "QUEUE takes PAUSE, RESUME, REMOVE or LATENCY"),
        };
        done.or_else(|error| if let Error::NotFound(..) = error { Ok(()) } else { Err(error) })?;
    }
    Ok(if verb == "LATENCY" { Value::from(latencies).into() } else { Answer::Ok })
}

async fn empty(broker: &Broker, queue: &str) -> Result<(), Error> {
    broker.discard_all(queue, TaskState::Waiting).await?;
    broker.discard_all(queue, TaskState::Ready).await.map(drop)
}

/// Deletes Faktory's own jobs: a test suite's `FLUSH` must not take others' tasks with it.
pub(super) async fn flush(broker: &Broker) -> Result<(), Error> {
    let ids = broker.scan(|rows| Ok(job::all(rows).collect())).await?;
    broker.act_on_each(ids, None, Action::Discard).await.map(drop)
}

pub(super) async fn mutate(broker: &Broker, mutation: Mutation) -> Result<(), Error> {
    let (state, is_retry) = match &*mutation.target {
        "scheduled" => (TaskState::Delayed, Some(false)),
        "retries" => (TaskState::Delayed, Some(true)),
        "dead" => (TaskState::Dead, None),
        _ => return require(false, "MUTATE's target is scheduled, retries or dead"),
    };
    let (action, filter) = match &*mutation.cmd {
        "clear" => (Action::Discard, None),
        "discard" => (Action::Discard, mutation.filter),
        "kill" => (Action::Kill, mutation.filter),
        "requeue" => (Action::Redrive, mutation.filter),
        _ => return require(false, "MUTATE's cmd is clear, discard, kill or requeue"),
    };
    let Filter { jids, jobtype, regexp } = filter.unwrap_or_default();
    let is_plain = regexp.is_none_or(|it| it.is_empty() || it == "*");
    require(is_plain, "MUTATE by a pattern is not offered by this server: give jids or a jobtype")?;
    let jids: std::collections::BTreeSet<String> = jids.into_iter().flatten().collect();
    let is_chosen = move |task: &Task| {
        task.spec.is_global.is_some()
            && is_retry.is_none_or(|it| it == (task.attempts > 0))
            && (jids.is_empty() || jids.contains(&job::jid(task)))
            && jobtype.iter().all(|it| it.is_empty() || task.spec.kind.as_ref() == Some(it))
    };
    broker.act_on(None, state, is_chosen, action).await.map(drop)
}
