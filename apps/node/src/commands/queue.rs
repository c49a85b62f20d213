//! `aether queue`.

mod broker;
mod show;
mod work;

use std::time::Duration;

use anyhow::bail;

use super::{
    Connected,
    kv::{print_value, read_stdin},
};
use crate::{
    api::{NewSchedule, NewTask, QueueSettings, TaskCount, TaskState},
    cli::{Common, Output, Queue, QueueArgs, QueueCommand, TaskArgs, TimedOut},
    client::ClientError,
    output,
};

pub(crate) async fn queue(common: &Common, Queue { remote, command }: Queue) -> anyhow::Result<()> {
    let node = &Connected::new(common, &remote)?;
    let client = &node.client;
    match command {
        QueueCommand::Broker(command) => broker::run(common, node, command).await,
        QueueCommand::List => {
            let (queues, streams) =
                node.explain(tokio::try_join!(client.queues(), client.streams()))?;
            show::overview(common, &queues, &streams)
        }
        QueueCommand::Push { task, id, wait } => {
            push(common, node, &NewTask { id, ..new_task(task)? }, wait).await
        }
        QueueCommand::Work(args) => work::run(node, &args).await,
        QueueCommand::Tasks { queue, state, limit } => {
            show::tasks(common, &node.explain(client.tasks(&queue, state, limit).await)?)
        }
        QueueCommand::Task { task } => {
            show::task(common, &node.explain(client.task(task, Duration::ZERO).await)?)
        }
        QueueCommand::Cancel { task } => node.explain(client.cancel_task(task).await),
        QueueCommand::Redrive { queue: Some(queue), .. } => {
            count(common, node.explain(client.redrive_queue(&queue).await)?, "redriven")
        }
        QueueCommand::Redrive { task, .. } => {
            node.explain(client.redrive_task(task.unwrap_or(0)).await)
        }
        QueueCommand::Discard { queue: Some(queue), state: Some(state), .. } => {
            count(common, node.explain(client.purge_queue(&queue, state).await)?, "discarded")
        }
        QueueCommand::Discard { task, .. } => {
            node.explain(client.discard_task(task.unwrap_or(0)).await)
        }
        QueueCommand::Configure(args) => configure(common, node, &args).await,
        QueueCommand::Pause { queue, time } => pause(node, &queue, time).await,
        QueueCommand::Resume { queue } => pause(node, &queue, Some(Duration::ZERO)).await,
        QueueCommand::Workers => show::workers(common, &node.explain(client.workers().await)?),
        QueueCommand::Signal { worker, signal } => {
            node.explain(client.signal_worker(&worker, signal).await)
        }
        QueueCommand::Schedule { name, cron, task, zone, catch_up } => {
            let new = NewSchedule { cron, zone, catches_up: Some(catch_up), task: new_task(task)? };
            node.explain(client.set_schedule(&name, &new).await)
        }
        QueueCommand::Schedules => {
            show::schedules(common, &node.explain(client.schedules().await)?)
        }
        QueueCommand::Unschedule { name } => node.explain(client.delete_schedule(&name).await),
    }
}

/// Returns the HTTP status with which the node has refused a request.
fn status(error: &ClientError) -> Option<u16> {
    if let ClientError::Refused(problem) = error { Some(problem.status) } else { None }
}

fn new_task(args: TaskArgs) -> anyhow::Result<NewTask> {
    let TaskArgs { queue, payload, kind, key, unique, priority, delay } = args;
    let payload = Some(payload.map_or_else(read_stdin, |text| Ok(text.into_bytes()))?.into());
    let delay_seconds = delay.map(|it| it.as_secs_f64());
    Ok(NewTask { queue, payload, kind, key, unique, priority, delay_seconds, ..NewTask::default() })
}

fn count(common: &Common, count: TaskCount, done: &str) -> anyhow::Result<()> {
    match common.output {
        Output::Json => Ok(output::json(&count)?),
        Output::Table => Ok(output::line(&format!("{} {done}", count.tasks))?),
    }
}

/// Pauses a queue that exists: a misspelt name must not look like a success.
async fn pause(node: &Connected, queue: &str, time: Option<Duration>) -> anyhow::Result<()> {
    node.explain(node.client.queue(queue).await)?;
    node.explain(node.client.pause_queue(queue, time).await)
}

async fn push(
    common: &Common,
    node: &Connected,
    task: &NewTask,
    wait: Option<Duration>,
) -> anyhow::Result<()> {
    let pushed = node.explain(node.client.push_task(task).await)?;
    let number = pushed.task;
    if pushed.is_duplicate {
        output::note(&format!("task {number} has this id or unique key, so no other was pushed"));
    }
    let Some(wait) = wait else {
        return match common.output {
            Output::Json => Ok(output::json(&pushed)?),
            Output::Table => Ok(output::line(&number.to_string())?),
        };
    };
    let finished = async {
        loop {
            let task = node.explain(node.client.task(number, Duration::from_secs(20)).await)?;
            match task.state {
                TaskState::Completed => return Ok(task),
                TaskState::Cancelled => bail!("task {number} was cancelled"),
                TaskState::Dead => {
                    bail!(
                        "task {number} is dead: {}",
                        output::sanitize(&task.error.unwrap_or_default())
                    )
                }
                _ => {}
            }
        }
    };
    let late = format!("task {number} is not finished, and stays: see `aether queue list`");
    let task = tokio::time::timeout(wait, finished).await.map_err(|_| TimedOut(late))??;
    match common.output {
        Output::Json => Ok(output::json(&task)?),
        Output::Table => {
            print_value(&task.result.and_then(|it| it.into_bytes()).unwrap_or_default())
        }
    }
}

async fn configure(common: &Common, node: &Connected, args: &QueueArgs) -> anyhow::Result<()> {
    let old = match node.client.queue(&args.queue).await {
        Err(error) if status(&error) == Some(404) => None,
        found => Some(node.explain(found)?.settings),
    };
    let (was, time) =
        (old.unwrap_or_default(), |it: Option<Duration>| it.map(|it| it.as_secs_f64()));
    let new = QueueSettings {
        lease_seconds: time(args.lease).or(was.lease_seconds),
        max_attempts: args.max_attempts.or(was.max_attempts),
        backoff_seconds: time(args.backoff).or(was.backoff_seconds),
        max_backoff_seconds: time(args.max_backoff).or(was.max_backoff_seconds),
        retention_seconds: time(args.retention).or(was.retention_seconds),
        max_depth: args.max_depth.unwrap_or(was.max_depth),
        concurrency: args.concurrency.unwrap_or(was.concurrency),
        rate: args.rate.unwrap_or(was.rate),
        key_concurrency: args.key_concurrency.unwrap_or(was.key_concurrency),
        key_rate: args.key_rate.unwrap_or(was.key_rate),
    };
    if old != Some(new) {
        node.explain(node.client.configure_queue(&args.queue, &new).await)?;
    }
    show::settings(common, &node.explain(node.client.queue(&args.queue).await)?.settings)
}
