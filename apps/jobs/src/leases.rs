//! Runs a coordinator or a pipeline on one member at a time, as a leased task of the broker.
//!
//! Unlike a [`Worker`](aether_queue::tasks::Worker), this sends no heartbeats and starts no
//! threads, so a broker without jobs stays quiet.

use std::time::Duration;

use aether_queue::{
    Broker,
    tasks::{Task, TaskSpec, Tasks},
};
use aether_task::JoinSet;
use tokio::time::sleep;

use crate::{error::Error, ids::NodeId};

/// The pause before a failed call is tried again.
pub(crate) const RETRY: Duration = Duration::from_millis(250);
/// The pause before a failed task is tried again.
pub(crate) const BACKOFF: Duration = Duration::from_secs(1);
/// How long a member takes no task after one has failed. So the next attempt goes to another
/// member, which may have what this one lacks.
pub(crate) const PAUSE_AFTER_FAILURE: Duration = BACKOFF.saturating_mul(2);
/// How long one call waits for a task.
const WAIT: Duration = Duration::from_secs(3600);

pub(crate) fn queue(name: &str) -> String {
    format!("$AETHER.{name}")
}

/// Returns a task that is attempted until it completes.
pub(crate) fn task(queue_name: &str, payload: Vec<u8>, lease: Duration) -> TaskSpec {
    let mut task = TaskSpec::new(queue(queue_name), payload);
    task.max_attempts = Some(u32::MAX);
    task.lease = Some(lease);
    task
}

/// Runs `handler` for each task of some queues, until this future is dropped. A handler is dropped
/// when its lease ends. If it fails, the task goes to any member again.
///
/// A member that is busy waits a little before it takes another task, so that the tasks spread.
pub(crate) async fn serve<F>(
    broker: &Broker,
    node: NodeId,
    queue_names: &[String],
    handler: impl Fn(Task) -> F,
) where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    let tasks = broker.with_reserved_names().tasks();
    let queues: Vec<String> = queue_names.iter().map(|name| queue(name)).collect();
    let mut running = JoinSet::new();
    let lease = |pause| Box::pin(lease_after(pause, &tasks, node, &queues));
    let mut leasing = lease(Duration::ZERO);
    loop {
        tokio::select! {
            leased = &mut leasing => {
                for task in leased {
                    running.spawn(attend(tasks.clone(), task.clone(), handler(task)));
                }
                leasing = lease(Duration::from_millis(20) * running.len().min(10) as u32);
            }
            Some(has_failed) = running.join_next() => {
                if matches!(has_failed, Ok(true)) {
                    leasing = lease(PAUSE_AFTER_FAILURE);
                }
            }
        }
    }
}

/// Waits for `pause`, and then until it has leased a task. After the pause for a failure it takes
/// all that are ready, or failing tasks at the front would keep the others from ever starting.
pub(crate) async fn lease_after(
    pause: Duration,
    tasks: &Tasks,
    node: NodeId,
    queues: &[String],
) -> Vec<Task> {
    let most = if pause < PAUSE_AFTER_FAILURE { 1 } else { u32::MAX };
    sleep(pause).await;
    loop {
        match tasks.lease(&node.to_string(), queues, most, WAIT).await {
            Ok(leased) if !leased.is_empty() => return leased,
            _ => sleep(RETRY).await,
        }
    }
}

/// Renews a task's lease while `work` runs. Returns `None` if the lease ends first.
pub(crate) async fn hold<T>(
    tasks: &Tasks,
    task: &Task,
    work: impl Future<Output = T>,
) -> Option<T> {
    let lease = task.lease();
    let interval = Duration::from_millis(task.due.saturating_sub(task.since) / 4);
    let renew = async {
        let mut pause = interval;
        loop {
            sleep(pause).await;
            pause = match tasks.renew(lease).await {
                Ok(()) => interval,
                Err(error) if error.is_transient() => RETRY,
                Err(_) => return,
            };
        }
    };
    tokio::select! {
        outcome = work => Some(outcome),
        () = renew => None,
    }
}

/// Returns whether the work failed.
async fn attend(tasks: Tasks, task: Task, work: impl Future<Output = Result<(), Error>>) -> bool {
    let lease = task.lease();
    let Some(outcome) = hold(&tasks, &task, Box::pin(work)).await else { return false };
    // If the report is lost, the lease runs out, which has the effect of a release.
    let _ = match &outcome {
        Ok(()) => tasks.complete(lease, []).await,
        Err(error) => {
            tracing::warn!(queue = task.spec.queue, task = task.spec.id, %error, "retrying");
            tasks.release(lease, BACKOFF).await
        }
    };
    outcome.is_err()
}

#[cfg(test)]
mod tests {
    use aether_mesh::{Node, Preset};

    use super::*;
    use crate::error::require;

    #[tokio::test(flavor = "multi_thread")]
    async fn failing_tasks_do_not_starve_the_others() {
        let node = Node::spawn(Preset::Local).await.unwrap();
        let broker = Broker::create(&node, "test", 1, Default::default()).await.unwrap();
        let tasks = broker.with_reserved_names().tasks();
        let minute = Duration::from_secs(60);
        let mut last = 0;
        for payload in ["bad"; 10].into_iter().chain(["good"]) {
            last = tasks.push(task("test", payload.into(), minute)).await.unwrap().id;
        }
        let queues = ["test".to_owned()];
        let handler = |task: Task| async move { require(task.payload() == b"good", String::new) };
        tokio::select! {
            () = serve(&broker, node.id().into(), &queues, handler) => unreachable!(),
            good = tasks.wait(last, minute) => assert!(good.unwrap().state.is_final()),
        }
    }
}
