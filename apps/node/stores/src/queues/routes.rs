//! Routes for task queues, their workers and schedules, and for streams. All operations are
//! linearizable, except reads with `stale`. A write is synced on a majority of the broker's voters
//! before the response is sent.

mod batches;
mod broker;
pub(crate) mod consistency;
mod streams;
mod tasks;

use std::time::Duration;

use aether_mesh::access::Role;
use aether_node_api::{
    problem::Problem,
    queues::{
        NewSchedule, Queue, QueuePause, QueueSettings, Schedule, Task, TaskCount, TaskState,
        Worker, WorkerBeat, WorkerOrder, convert::seconds,
    },
};
use aether_node_frame::server::{Input, Routes, Tag, When};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;
use utoipa_axum::routes;

use self::{
    broker::open,
    consistency::{Consistency, Read},
};
use super::Api;

const TAG: Tag = Tag {
    name: "queues",
    description: "The broker: task queues, their workers and schedules, and streams.",
    errors: &[
        (When::Always, "404", "Not found."),
        (When::Always, "409", "Already exists, is in another state, or the lease has expired."),
        (When::Always, "422", "The request is invalid for this operation."),
        (When::Always, "504", "Too few voters are up. The outcome of a write is unknown."),
        (When::HasBody, "507", "The broker is full."),
    ],
};

pub(super) fn table() -> Routes {
    Routes::new(&TAG)
        .reader(routes!(broker::show))
        .reader(routes!(streams::list))
        .reader(routes!(streams::show))
        .reader(routes!(streams::messages))
        .reader(routes!(list))
        .reader(routes!(show))
        .reader(routes!(tasks))
        .reader(routes!(tasks::task))
        .reader(routes!(workers))
        .reader(routes!(schedules))
        .with(Role::Writer, Input::LARGE, routes!(tasks::push))
        .with(Role::Writer, Input::LARGE, routes!(tasks::lease))
        .with(Role::Writer, Input::LARGE, routes!(tasks::report))
        .with(Role::Writer, Input::LARGE, routes!(tasks::cancel))
        .with(Role::Writer, Input::LARGE, routes!(tasks::redrive))
        .with(Role::Writer, Input::LARGE, routes!(tasks::discard))
        .with(Role::Writer, Input::LARGE, routes!(batches::cancel))
        .with(Role::Writer, Input::LARGE, routes!(batches::redrive))
        .with(Role::Writer, Input::LARGE, routes!(configure))
        .with(Role::Writer, Input::LARGE, routes!(pause))
        .with(Role::Writer, Input::LARGE, routes!(purge))
        .with(Role::Writer, Input::LARGE, routes!(redrive_all))
        .with(Role::Writer, Input::LARGE, routes!(beat))
        .with(Role::Writer, Input::LARGE, routes!(signal))
        .with(Role::Writer, Input::LARGE, routes!(set_schedule, delete_schedule))
        .with(Role::Writer, Input::LARGE, routes!(streams::set_limits))
        .with(Role::Writer, Input::LARGE, routes!(streams::purge))
        .with(Role::Writer, Input::LARGE, routes!(streams::delete))
        .with(Role::Writer, Input::LARGE, routes!(streams::delete_consumer))
        .admin(routes!(broker::create, broker::leave))
        .admin(routes!(broker::join))
        .admin(routes!(broker::ticket))
        .admin(routes!(broker::remove_member))
        .admin(routes!(broker::lead))
        .admin(routes!(broker::set_voters))
        .admin(routes!(broker::backup))
        .admin(routes!(broker::restore))
        .admin(routes!(broker::recover))
        .admin(routes!(broker::set_quota))
}

/// Converts each element of a list.
fn all<T: Into<U>, U>(list: Vec<T>) -> Json<Vec<U>> {
    Json(list.into_iter().map(Into::into).collect())
}

impl Consistency {
    /// Returns the broker to read from.
    fn open(self, api: &Api) -> Result<aether_queue::Broker, Problem> {
        let broker = open(api)?;
        Ok(if self.is_stale() { broker.with_stale_reads() } else { broker })
    }
}

/// Lists the queues.
#[utoipa::path(get, path = "/v1/queues", params(Consistency),
    responses((status = 200, body = Vec<Queue>)))]
async fn list(State(api): State<Api>, Query(reads): Query<Consistency>) -> Read<Vec<Queue>> {
    let _permit = api.work_permit().await?;
    Ok((reads, all(reads.open(&api)?.queues().await?)))
}

/// Returns a queue.
#[utoipa::path(get, path = "/v1/queues/{queue}", params(("queue" = String, Path), Consistency),
    responses((status = 200, body = Queue)))]
async fn show(
    State(api): State<Api>,
    Path(queue): Path<String>,
    Query(reads): Query<Consistency>,
) -> Read<Queue> {
    Ok((reads, Json(reads.open(&api)?.queue(&queue).await?.into())))
}

/// Replaces a queue's settings, creating the queue if it doesn't exist.
#[utoipa::path(put, path = "/v1/queues/{queue}", params(("queue" = String, Path)),
    request_body = QueueSettings, responses((status = 204)))]
async fn configure(
    State(api): State<Api>,
    Path(queue): Path<String>,
    Json(settings): Json<QueueSettings>,
) -> Result<StatusCode, Problem> {
    open(&api)?.configure(&queue, settings.try_into()?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Pauses or resumes a queue. A paused queue starts no tasks.
#[utoipa::path(post, path = "/v1/queues/{queue}/pause", params(("queue" = String, Path)),
    request_body = QueuePause, responses((status = 204)))]
async fn pause(
    State(api): State<Api>,
    Path(queue): Path<String>,
    Json(pause): Json<QueuePause>,
) -> Result<StatusCode, Problem> {
    open(&api)?.pause(&queue, seconds(pause.seconds)?.unwrap_or(Duration::MAX)).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Selection {
    /// The state of the tasks to select. Completed and cancelled tasks can't be listed.
    state: TaskState,
    /// Maximum number of tasks to return. Default: 100.
    limit: Option<u32>,
}

/// Lists a queue's tasks in the given state, up to `limit` tasks or 16 MiB.
#[utoipa::path(get, path = "/v1/queues/{queue}/tasks",
    params(("queue" = String, Path), Selection, Consistency),
    responses((status = 200, body = Vec<Task>)))]
async fn tasks(
    State(api): State<Api>,
    Path(queue): Path<String>,
    Query(Selection { state, limit }): Query<Selection>,
    Query(reads): Query<Consistency>,
) -> Read<Vec<Task>> {
    let _permit = api.work_permit().await?;
    let limit = limit.unwrap_or(100) as usize;
    Ok((reads, all(reads.open(&api)?.tasks_in(&queue, state.into(), limit).await?)))
}

/// Deletes all of a queue's tasks in the given state. This is done in batches, not atomically.
#[utoipa::path(delete, path = "/v1/queues/{queue}/tasks", operation_id = "purgeQueue",
    params(("queue" = String, Path), ("state" = TaskState, Query)),
    responses((status = 200, body = TaskCount)))]
async fn purge(
    State(api): State<Api>,
    Path(queue): Path<String>,
    Query(Selection { state, .. }): Query<Selection>,
) -> Result<Json<TaskCount>, Problem> {
    Ok(Json(TaskCount { tasks: open(&api)?.discard_all(&queue, state.into()).await? }))
}

/// Makes all dead tasks of a queue ready again, and resets their attempt counts.
#[utoipa::path(post, path = "/v1/queues/{queue}/redrive", params(("queue" = String, Path)),
    responses((status = 200, body = TaskCount)))]
async fn redrive_all(
    State(api): State<Api>,
    Path(queue): Path<String>,
) -> Result<Json<TaskCount>, Problem> {
    Ok(Json(TaskCount { tasks: open(&api)?.redrive_all(&queue).await? }))
}

/// Lists the workers seen in the last minute.
#[utoipa::path(get, path = "/v1/workers", params(Consistency),
    responses((status = 200, body = Vec<Worker>)))]
async fn workers(State(api): State<Api>, Query(reads): Query<Consistency>) -> Read<Vec<Worker>> {
    let _permit = api.work_permit().await?;
    Ok((reads, all(reads.open(&api)?.workers().await?)))
}

/// Records a worker's heartbeat, which keeps it registered for another minute. Returns the signal
/// set for the worker.
#[utoipa::path(post, path = "/v1/workers/{worker}/beat", params(("worker" = String, Path)),
    request_body = WorkerBeat, responses((status = 200, body = WorkerOrder)))]
async fn beat(
    State(api): State<Api>,
    Path(worker): Path<String>,
    Json(WorkerBeat { queues, about }): Json<WorkerBeat>,
) -> Result<Json<WorkerOrder>, Problem> {
    let signal = open(&api)?.tasks().beat(&worker, &queues, &about.unwrap_or_default()).await?;
    Ok(Json(WorkerOrder { signal: signal.into() }))
}

/// Sets the signal that a worker receives at its next heartbeat.
#[utoipa::path(put, path = "/v1/workers/{worker}/signal", params(("worker" = String, Path)),
    request_body = WorkerOrder, responses((status = 204)))]
async fn signal(
    State(api): State<Api>,
    Path(worker): Path<String>,
    Json(WorkerOrder { signal }): Json<WorkerOrder>,
) -> Result<StatusCode, Problem> {
    open(&api)?.signal(&worker, signal.into()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lists the schedules.
#[utoipa::path(get, path = "/v1/schedules", params(Consistency),
    responses((status = 200, body = Vec<Schedule>)))]
async fn schedules(
    State(api): State<Api>,
    Query(reads): Query<Consistency>,
) -> Read<Vec<Schedule>> {
    let _permit = api.work_permit().await?;
    Ok((reads, all(reads.open(&api)?.schedules().await?)))
}

/// Creates or replaces a schedule. One task is pushed at each scheduled time, even if the leader
/// changes.
#[utoipa::path(put, path = "/v1/schedules/{schedule}", params(("schedule" = String, Path)),
    request_body = NewSchedule, responses((status = 204)))]
async fn set_schedule(
    State(api): State<Api>,
    Path(name): Path<String>,
    Json(new): Json<NewSchedule>,
) -> Result<StatusCode, Problem> {
    let mut schedule = aether_queue::tasks::Schedule::new(new.cron, new.task.try_into()?);
    schedule.catches_up = new.catches_up.unwrap_or_default();
    schedule.zone = new.zone.unwrap_or(schedule.zone);
    open(&api)?.set_schedule(&name, schedule).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a schedule. Tasks that it has already pushed are kept.
#[utoipa::path(delete, path = "/v1/schedules/{schedule}", params(("schedule" = String, Path)),
    responses((status = 204)))]
async fn delete_schedule(
    State(api): State<Api>,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    open(&api)?.delete_schedule(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}
