//! Routes for single tasks.

use std::time::Duration;

use aether_queue::tasks::{Lease, Retry};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::{
    all,
    convert::{bytes, invalid, seconds},
};
use crate::api::{
    Api, NewTask, Problem, Task, TaskDemand, TaskOutcome, TaskPushed, TaskReport, broker::open,
};

/// The longest wait of a request, which is below the time limits of most clients and proxies.
const MAX_WAIT: Duration = Duration::from_secs(25);

/// Does something that may wait, unless the node stops first.
async fn waiting<T, F: Future<Output = Result<T, aether_queue::Error>>>(
    api: &Api,
    wait_seconds: Option<f64>,
    work: impl FnOnce(Duration) -> F,
) -> Result<T, Problem> {
    let (wait, mut shutdown) = (seconds(wait_seconds)?.unwrap_or_default(), api.shutdown());
    if wait > MAX_WAIT {
        return Err(invalid("a request waits for at most 25 seconds: repeat it"));
    }
    tokio::select! {
        done = work(wait) => Ok(done?),
        () = shutdown.wait() => Err(aether_mesh::Closed.into()),
    }
}

/// Pushes a task. After 504 its outcome is unknown; with an `id` it is safe to push again.
#[utoipa::path(post, path = "/v1/tasks", request_body = NewTask,
    responses((status = 200, body = TaskPushed)))]
pub(in crate::api) async fn push(
    State(api): State<Api>,
    Json(new): Json<NewTask>,
) -> Result<Json<TaskPushed>, Problem> {
    let broker = open(&api)?;
    let explain = |error| Problem { detail: broker.explain(&error), ..Problem::from(error) };
    let pushed = broker.tasks().push(new.try_into()?).await.map_err(explain)?;
    Ok(Json(TaskPushed { task: pushed.id, is_duplicate: pushed.is_duplicate }))
}

#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(in crate::api) struct Wait {
    /// The time to wait until it is completed, cancelled or dead, up to 25. Default: 0.
    wait_seconds: Option<f64>,
}

/// Returns a task.
#[utoipa::path(get, path = "/v1/tasks/{task}", params(("task" = u64, Path), Wait),
    responses((status = 200, body = Task)))]
pub(in crate::api) async fn task(
    State(api): State<Api>,
    Path(id): Path<u64>,
    Query(Wait { wait_seconds }): Query<Wait>,
) -> Result<Json<Task>, Problem> {
    let tasks = open(&api)?.tasks();
    Ok(Json(waiting(&api, wait_seconds, |wait| tasks.wait(id, wait)).await?.into()))
}

/// Leases tasks to a worker, which must report on each before its lease ends at `due`.
#[utoipa::path(post, path = "/v1/tasks/lease", operation_id = "leaseTasks",
    request_body = TaskDemand, responses((status = 200, body = Vec<Task>)))]
pub(in crate::api) async fn lease(
    State(api): State<Api>,
    Json(TaskDemand { worker, queues, limit, wait_seconds }): Json<TaskDemand>,
) -> Result<Json<Vec<Task>>, Problem> {
    let tasks = open(&api)?.tasks();
    let lease = |wait| tasks.lease(&worker, &queues, limit.unwrap_or(1), wait);
    Ok(all(waiting(&api, wait_seconds, lease).await?))
}

/// Reports on a leased task. Fails with 409 if it has been leased again or cancelled.
#[utoipa::path(post, path = "/v1/tasks/{task}/report", params(("task" = u64, Path)),
    request_body = TaskReport, responses((status = 204)))]
pub(in crate::api) async fn report(
    State(api): State<Api>,
    Path(id): Path<u64>,
    Json(report): Json<TaskReport>,
) -> Result<StatusCode, Problem> {
    let (tasks, lease) = (open(&api)?.tasks(), Lease { id, token: report.token });
    let (delay, error) = (seconds(report.delay_seconds)?, report.error.unwrap_or_default());
    match report.outcome {
        TaskOutcome::Complete => tasks.complete(lease, bytes(report.result)?).await?,
        TaskOutcome::Fail => {
            tasks.fail(lease, &error, delay.map_or(Retry::Backoff, Retry::After)).await?
        }
        TaskOutcome::Reject => tasks.fail(lease, &error, Retry::Never).await?,
        TaskOutcome::Renew => tasks.renew(lease).await?,
        TaskOutcome::Release => tasks.release(lease, delay.unwrap_or_default()).await?,
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Cancels a task that isn't completed. Its worker learns of that when it next reports.
#[utoipa::path(post, path = "/v1/tasks/{task}/cancel", params(("task" = u64, Path)),
    responses((status = 204)))]
pub(in crate::api) async fn cancel(
    State(api): State<Api>,
    Path(id): Path<u64>,
) -> Result<StatusCode, Problem> {
    open(&api)?.tasks().cancel(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Makes a dead task ready, with all its attempts; or a delayed one.
#[utoipa::path(post, path = "/v1/tasks/{task}/redrive", params(("task" = u64, Path)),
    responses((status = 204)))]
pub(in crate::api) async fn redrive(
    State(api): State<Api>,
    Path(id): Path<u64>,
) -> Result<StatusCode, Problem> {
    open(&api)?.redrive(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a task, whatever its state.
#[utoipa::path(delete, path = "/v1/tasks/{task}", params(("task" = u64, Path)),
    responses((status = 204)))]
pub(in crate::api) async fn discard(
    State(api): State<Api>,
    Path(id): Path<u64>,
) -> Result<StatusCode, Problem> {
    open(&api)?.discard(id).await?;
    Ok(StatusCode::NO_CONTENT)
}
