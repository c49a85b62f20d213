//! Routes that act on many tasks in one request.

use aether_node_api::{
    problem::Problem,
    queues::{
        batches::{TaskBatch, TaskBatchOutcome, TaskRefusal},
        convert::invalid,
    },
};
use aether_queue::Error;
use axum::{Json, extract::State};
use futures::future::join_all;

use super::broker::open;
use crate::queues::Api;

/// Maximum tasks in one request.
const MAX_BATCH: usize = 1000;

/// Cancels up to 1,000 tasks, each on its own. After an error, some may have been cancelled.
#[utoipa::path(post, path = "/v1/tasks/cancel", operation_id = "cancelTasks",
    request_body = TaskBatch, responses((status = 200, body = TaskBatchOutcome)))]
pub(super) async fn cancel(
    State(api): State<Api>,
    Json(batch): Json<TaskBatch>,
) -> Result<Json<TaskBatchOutcome>, Problem> {
    let tasks = open(&api)?.tasks();
    for_each(batch, |task| tasks.cancel(task)).await
}

/// Makes up to 1,000 dead or delayed tasks ready now, each on its own. After an error, some may
/// have been made ready.
#[utoipa::path(post, path = "/v1/tasks/redrive", operation_id = "redriveTasks",
    request_body = TaskBatch, responses((status = 200, body = TaskBatchOutcome)))]
pub(super) async fn redrive(
    State(api): State<Api>,
    Json(batch): Json<TaskBatch>,
) -> Result<Json<TaskBatchOutcome>, Problem> {
    let broker = open(&api)?;
    for_each(batch, |task| broker.redrive(task)).await
}

/// Submits all actions at once, so that the broker commits them together.
async fn for_each<F: Future<Output = Result<(), Error>>>(
    TaskBatch { tasks }: TaskBatch,
    act: impl Fn(u64) -> F,
) -> Result<Json<TaskBatchOutcome>, Problem> {
    let count = tasks.len();
    if count > MAX_BATCH {
        return Err(invalid(&format!(
            "too many tasks: {count}, the limit is {MAX_BATCH}; send them in several requests"
        )));
    }
    let results = join_all(tasks.iter().copied().map(act)).await;
    let mut outcome = TaskBatchOutcome::default();
    for (task, result) in tasks.into_iter().zip(results) {
        match result.map_err(Problem::from) {
            Ok(()) => outcome.done.push(task),
            // The broker has failed, which says nothing about the task.
            Err(problem) if problem.status >= 500 => return Err(problem),
            Err(problem) => outcome.refused.push(TaskRefusal { task, error: problem.detail }),
        }
    }
    Ok(Json(outcome))
}
