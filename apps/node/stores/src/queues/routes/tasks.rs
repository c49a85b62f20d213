//! Routes for single tasks.

use std::time::Duration;

use aether_node_api::{
    problem::Problem,
    queues::{
        LeasedTask, NewTask, Task, TaskDemand, TaskOutcome, TaskPushed, TaskReport,
        convert::{bytes, invalid, seconds},
    },
};
use aether_queue::tasks::{Lease, Retry};
use axum::{
    Json,
    extract::{Path, Query, State},
    http::StatusCode,
};
use serde::Deserialize;

use super::{all, broker::open};
use crate::queues::Api;

/// Maximum long-poll time of a request. It is below the timeouts of most clients and proxies.
const MAX_WAIT: Duration = Duration::from_secs(25);

/// Runs a long-polling operation, and aborts it if the node shuts down.
async fn waiting<T, F: Future<Output = Result<T, aether_queue::Error>>>(
    api: &Api,
    wait_seconds: Option<f64>,
    work: impl FnOnce(Duration) -> F,
) -> Result<T, Problem> {
    let wait = seconds(wait_seconds)?.unwrap_or_default();
    let mut shutdown = api.shutdown();
    if wait > MAX_WAIT {
        return Err(invalid(
            "`wait_seconds` too large: the limit is 25; poll again to wait longer",
        ));
    }
    tokio::select! {
        done = work(wait) => Ok(done?),
        () = shutdown.wait() => Err(aether_mesh::Closed.into()),
    }
}

/// Pushes a task. After a 504 response the outcome is unknown; a task with an `id` is safe to push
/// again.
#[utoipa::path(post, path = "/v1/tasks", request_body = NewTask,
    responses((status = 200, body = TaskPushed)))]
pub(super) async fn push(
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
pub(super) struct Wait {
    /// Seconds to wait for the task to be completed, cancelled or dead, at most 25. Default: 0.
    wait_seconds: Option<f64>,
}

/// Returns a task.
#[utoipa::path(get, path = "/v1/tasks/{task}", params(("task" = u64, Path), Wait),
    responses((status = 200, body = Task)))]
pub(super) async fn task(
    State(api): State<Api>,
    Path(id): Path<u64>,
    Query(Wait { wait_seconds }): Query<Wait>,
) -> Result<Json<Task>, Problem> {
    let tasks = open(&api)?.tasks();
    Ok(Json(waiting(&api, wait_seconds, |wait| tasks.wait(id, wait)).await?.into()))
}

/// Leases tasks to a worker. The worker must report on each task before its lease expires at `due`.
#[utoipa::path(post, path = "/v1/tasks/lease", operation_id = "leaseTasks",
    request_body = TaskDemand, responses((status = 200, body = Vec<LeasedTask>)))]
pub(super) async fn lease(
    State(api): State<Api>,
    Json(TaskDemand { worker, queues, limit, wait_seconds }): Json<TaskDemand>,
) -> Result<Json<Vec<LeasedTask>>, Problem> {
    let tasks = open(&api)?.tasks();
    let lease = |wait| tasks.lease(&worker, &queues, limit.unwrap_or(1), wait);
    Ok(all(waiting(&api, wait_seconds, lease).await?))
}

/// Reports the outcome of a leased task. Fails with 409 if the task has since been leased again or
/// cancelled.
#[utoipa::path(post, path = "/v1/tasks/{task}/report", params(("task" = u64, Path)),
    request_body = TaskReport, responses((status = 204)))]
pub(super) async fn report(
    State(api): State<Api>,
    Path(id): Path<u64>,
    Json(report): Json<TaskReport>,
) -> Result<StatusCode, Problem> {
    let tasks = open(&api)?.tasks();
    let lease = Lease { id, token: report.token };
    let delay = seconds(report.delay_seconds)?;
    let error = report.error.unwrap_or_default();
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

/// Cancels a task that hasn't completed. Its worker finds out at its next report.
#[utoipa::path(post, path = "/v1/tasks/{task}/cancel", params(("task" = u64, Path)),
    responses((status = 204)))]
pub(super) async fn cancel(
    State(api): State<Api>,
    Path(id): Path<u64>,
) -> Result<StatusCode, Problem> {
    open(&api)?.tasks().cancel(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Makes a dead or delayed task ready now. A dead task's attempt count is reset.
#[utoipa::path(post, path = "/v1/tasks/{task}/redrive", params(("task" = u64, Path)),
    responses((status = 204)))]
pub(super) async fn redrive(
    State(api): State<Api>,
    Path(id): Path<u64>,
) -> Result<StatusCode, Problem> {
    open(&api)?.redrive(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a task, whatever its state.
#[utoipa::path(delete, path = "/v1/tasks/{task}", params(("task" = u64, Path)),
    responses((status = 204)))]
pub(super) async fn discard(
    State(api): State<Api>,
    Path(id): Path<u64>,
) -> Result<StatusCode, Problem> {
    open(&api)?.discard(id).await?;
    Ok(StatusCode::NO_CONTENT)
}
