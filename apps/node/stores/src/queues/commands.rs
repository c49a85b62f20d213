//! `aether queue`.

mod broker;
mod configure;
mod read;
mod schedule;
mod show;
mod stream;
mod work;

use std::time::Duration;

use aether_node_api::{
    client::{Client, ClientError},
    queues::{NewTask, QueueSettings, TaskCount, TaskState},
};
use aether_node_frame::terminal::{
    Common, Connected, Output, TimedOut,
    output::{self, print_value},
    read_stdin, unchanged,
};
use aether_queue::MAX_PAYLOAD;
use anyhow::bail;

use self::read::read;
use super::cli::{BrokerCommand, Queue, QueueCommand, TaskArgs};
use crate::raft::backup;

pub(crate) async fn queue(common: &Common, Queue { remote, command }: Queue) -> anyhow::Result<()> {
    // A worker manages its own connection, so that it can wait for the node to start.
    if let QueueCommand::Work(args) = &command {
        return Box::pin(work::run(common, &remote, args)).await;
    }
    if let QueueCommand::Broker(BrokerCommand::Verify { file }) = &command {
        return backup::verify::<broker::BrokerBackup>(common, file);
    }
    let node = &Connected::new(common, &remote)?;
    let client = &node.client;
    match command {
        QueueCommand::Broker(command) => broker::run(common, node, command).await,
        QueueCommand::List => read(node, overview).await?.print(common, show::overview),
        QueueCommand::Push { task, id, wait } => {
            push(common, node, &NewTask { id, ..new_task(task)? }, wait).await
        }
        QueueCommand::Work(_) => unreachable!("`work` is handled above"),
        QueueCommand::Tasks { queue, state, limit } => {
            let tasks = read(node, async |client| client.tasks(&queue, state, limit).await).await?;
            tasks.print(common, |tasks| show::tasks(tasks))
        }
        QueueCommand::Task { task } => {
            show::task(common, &node.explain(client.task(task, Duration::ZERO).await)?)
        }
        QueueCommand::Cancel { task } => cancel(node, task).await,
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
        QueueCommand::Configure(args) => configure::run(common, node, &args).await,
        QueueCommand::Pause { queue, time } => {
            if time == Some(Duration::ZERO) {
                output::note(
                    "warning: a pause of 0 resumes the queue; omit --for to pause indefinitely",
                );
            }
            pause(node, &queue, time).await
        }
        QueueCommand::Resume { queue } => pause(node, &queue, Some(Duration::ZERO)).await,
        QueueCommand::Workers => {
            read(node, Client::workers).await?.print(common, |workers| show::workers(workers))
        }
        QueueCommand::Signal { worker, signal } => {
            let before = unchanged::look(client.workers()).await.unwrap_or_default();
            node.explain(client.signal_worker(&worker, signal).await)?;
            let had_it = before.iter().any(|known| known.name == worker && known.signal == signal);
            unchanged::note_if(had_it, "the worker already has this signal");
            Ok(())
        }
        QueueCommand::Schedule(args) => schedule::run(common, node, args).await,
        QueueCommand::Schedules => read(node, Client::schedules)
            .await?
            .print(common, |schedules| show::schedules(schedules)),
        QueueCommand::Stream(command) => stream::run(common, node, command).await,
        QueueCommand::Unschedule { name } => node.explain(client.delete_schedule(&name).await),
    }
}

/// Returns the HTTP status with which the node has refused a request.
fn status(error: &ClientError) -> Option<u16> {
    if let ClientError::Refused(problem) = error { Some(problem.status) } else { None }
}

/// Returns a queue's settings, or `None` if the queue doesn't exist.
async fn settings(node: &Connected, queue: &str) -> anyhow::Result<Option<QueueSettings>> {
    match node.client.queue(queue).await {
        Err(error) if status(&error) == Some(404) => Ok(None),
        found => Ok(Some(node.explain(found)?.settings)),
    }
}

async fn overview(client: &Client) -> Result<show::Overview, ClientError> {
    let (queues, streams) = tokio::try_join!(client.queues(), client.streams())?;
    Ok(show::Overview { queues, streams })
}

fn new_task(args: TaskArgs) -> anyhow::Result<NewTask> {
    let TaskArgs { queue, payload, kind, key, unique, priority, delay } = args;
    let payload =
        Some(payload.map_or_else(|| read_stdin(MAX_PAYLOAD), |text| Ok(text.into_bytes()))?.into());
    let delay_seconds = delay.map(|delay| delay.as_secs_f64());
    Ok(NewTask { queue, payload, kind, key, unique, priority, delay_seconds, ..NewTask::default() })
}

fn count(common: &Common, count: TaskCount, done: &str) -> anyhow::Result<()> {
    unchanged::note_if(count.tasks == 0, "the queue has no such tasks");
    match common.output {
        Output::Json => Ok(output::json(&count)?),
        Output::Table => Ok(output::line(&format!("{} {done}", count.tasks))?),
    }
}

/// Pauses a queue. Fails if it doesn't exist, so that a misspelt name is noticed.
async fn pause(node: &Connected, queue: &str, time: Option<Duration>) -> anyhow::Result<()> {
    let stall = node.explain(node.client.queue(queue).await)?.stall;
    node.explain(node.client.pause_queue(queue, time).await)?;
    let was_paused = stall == Some(aether_queue::tasks::Stall::Paused.to_string());
    if time == Some(Duration::ZERO) {
        unchanged::note_if(!was_paused, "the queue was not paused");
    } else if was_paused {
        output::note("the queue was already paused; this pause replaces that one");
    }
    Ok(())
}

async fn cancel(node: &Connected, task: u64) -> anyhow::Result<()> {
    let before = unchanged::look(node.client.task(task, Duration::ZERO)).await;
    node.explain(node.client.cancel_task(task).await)?;
    let was_cancelled = before.is_some_and(|task| task.state == TaskState::Cancelled);
    unchanged::note_if(was_cancelled, &format!("task {task} was already cancelled"));
    Ok(())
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
        output::note(&format!("not pushed: task {number} already has this id or unique key"));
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
    let late = format!(
        "timed out waiting for task {number}, which is not cancelled: see `aether queue list`"
    );
    let task = tokio::time::timeout(wait, finished).await.map_err(|_| TimedOut(late))??;
    match common.output {
        Output::Json => Ok(output::json(&task)?),
        Output::Table => print_value(
            common.output,
            &task.result.and_then(|result| result.into_bytes()).unwrap_or_default(),
        ),
    }
}
