//! The administrative commands: `INFO`, `QUEUE`, `MUTATE` and `FLUSH`.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use aether_mesh::Clock;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Door, job, session::Answer};
use crate::{
    broker::Broker,
    door::format_time,
    error::{Error, require},
    machine::op::Action,
    tasks::{QueueStatus, Task, TaskState},
};

/// The Faktory version whose commands this server implements.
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

pub(super) async fn info(server: &Door, broker: &Broker) -> Result<Value, Error> {
    let queues = broker.queues().await?;
    let now = Clock::wall_millis();
    let sum = |count: fn(&QueueStatus) -> u64| queues.iter().map(count).sum::<u64>();
    let sizes: Map<_, _> = queues
        .iter()
        .map(|queue| (queue.name.clone(), (queue.ready + queue.waiting).into()))
        .collect();
    let paused: Vec<_> =
        queues.iter().filter_map(|queue| queue.paused_until.map(|_| &queue.name)).collect();
    let time = jiff::Timestamp::from_second((now / 1000) as i64).unwrap_or_default();
    Ok(json!({
        "now": format_time(now), "server_utc_time": time.strftime("%H:%M:%S UTC").to_string(),
        "faktory": {
            "total_failures": sum(|queue| queue.failed),
            "total_processed": sum(|queue| queue.completed),
            "total_enqueued": sum(|queue| queue.ready + queue.waiting),
            "total_queues": queues.len(), "queues": sizes, "paused": paused,
            "tasks": {
                "Scheduled": {"size": sum(|queue| queue.delayed)},
                "Busy": {"size": sum(|queue| queue.leased)},
                "Dead": {"size": sum(|queue| queue.dead)},
            },
        },
        "server": {
            "description": "Aether", "faktory_version": VERSION, "used_memory_mb": 0,
            "uptime": now.saturating_sub(server.started) / 1000,
            "connections": server.connections.load(Relaxed),
            "command_count": server.commands.load(Relaxed),
        },
    }))
}

/// Handles the `QUEUE` command. `rest` holds its arguments.
pub(super) async fn queues(broker: &Broker, rest: &str) -> Result<Answer, Error> {
    let (verb, names) = rest.split_once(' ').unwrap_or((rest, ""));
    let names: Vec<String> = match names.trim() {
        "*" => broker.queues().await?.into_iter().map(|queue| queue.name).collect(),
        names => names.split_whitespace().map(str::to_owned).collect(),
    };
    let mut latencies = Map::new();
    for name in names {
        let done = match verb {
            "PAUSE" => broker.pause(&name, Duration::MAX).await,
            "RESUME" => broker.pause(&name, Duration::ZERO).await,
            "REMOVE" => empty(broker, &name).await,
            "LATENCY" => {
                let oldest = broker.queue(&name).await.map(|queue| queue.oldest.as_secs_f64());
                latencies.insert(name, oldest.clone().unwrap_or(0.0).into());
                oldest.map(drop)
            }
            _ => require(false, "invalid QUEUE command: expected PAUSE, RESUME, REMOVE or LATENCY"),
        };
        done.or_else(|error| if let Error::NotFound(..) = error { Ok(()) } else { Err(error) })?;
    }
    Ok(if verb == "LATENCY" { Value::from(latencies).into() } else { Answer::Ok })
}

async fn empty(broker: &Broker, queue: &str) -> Result<(), Error> {
    broker.discard_all(queue, TaskState::Waiting).await?;
    broker.discard_all(queue, TaskState::Ready).await.map(drop)
}

/// Deletes only the tasks pushed as Faktory jobs: a test suite's `FLUSH` must not delete others.
pub(super) async fn flush(broker: &Broker) -> Result<(), Error> {
    let ids = broker.scan(|rows| Ok(job::all(rows).collect())).await?;
    broker.act_on_each(ids, None, Action::Discard).await.map(drop)
}

pub(super) async fn mutate(broker: &Broker, mutation: Mutation) -> Result<(), Error> {
    let (state, is_retry) = match &*mutation.target {
        "scheduled" => (TaskState::Delayed, Some(false)),
        "retries" => (TaskState::Delayed, Some(true)),
        "dead" => (TaskState::Dead, None),
        _ => return require(false, "invalid MUTATE target: expected scheduled, retries or dead"),
    };
    let (action, filter) = match &*mutation.cmd {
        "clear" => (Action::Discard, None),
        "discard" => (Action::Discard, mutation.filter),
        "kill" => (Action::Kill, mutation.filter),
        "requeue" => (Action::Redrive, mutation.filter),
        _ => return require(false, "invalid MUTATE cmd: expected clear, discard, kill or requeue"),
    };
    let Filter { jids, jobtype, regexp } = filter.unwrap_or_default();
    let is_plain = regexp.is_none_or(|pattern| pattern.is_empty() || pattern == "*");
    require(is_plain, "MUTATE does not support regexp filters: filter by jids or jobtype")?;
    let jids: std::collections::BTreeSet<String> = jids.into_iter().flatten().collect();
    let is_chosen = move |task: &Task| {
        task.spec.is_global.is_some()
            && is_retry.is_none_or(|wanted| wanted == (task.attempts > 0))
            && (jids.is_empty() || jids.contains(&job::jid(task)))
            && jobtype.iter().all(|kind| kind.is_empty() || task.spec.kind.as_ref() == Some(kind))
    };
    broker.act_on(None, state, is_chosen, action).await.map(drop)
}
