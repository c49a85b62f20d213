//! API types for acting on many tasks in one request.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The tasks to act on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TaskBatch {
    /// The tasks' numbers, at most 1,000.
    pub tasks: Vec<u64>,
}

/// The outcome of acting on many tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TaskBatchOutcome {
    /// The numbers of the tasks for which the action succeeded.
    pub done: Vec<u64>,
    /// The tasks that weren't found, or whose state doesn't allow the action.
    pub refused: Vec<TaskRefusal>,
}

/// A task that wasn't changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskRefusal {
    /// The task's number.
    pub task: u64,
    /// Why it wasn't changed.
    pub error: String,
}
