//! Waiting for tasks. A waiting worker writes nothing to the Raft log. If many workers are waiting,
//! only as many send a lease request as are needed to take the ready tasks.

use std::{ops::ControlFlow, pin::pin, time::Duration};

use tokio::time::sleep;

use super::Task;
use crate::{
    broker::Broker,
    error::Error,
    machine::{
        op::{Demand, TaskOp},
        queues::QueueRow,
        rows::{Key, Row as _, Rows},
    },
};

/// Finds the queues that can start a task, each with an upper bound on its available tasks. If
/// there are none, returns the keys to wait for.
fn ready(rows: &dyn Rows, queues: &[String]) -> ControlFlow<Vec<(String, u64)>, Vec<Key>> {
    let startable = queues.iter().filter_map(|name| rows.load::<QueueRow>(name));
    let startable = startable.filter(|queue| queue.startable().is_some());
    let ready: Vec<_> =
        startable.map(|queue| (queue.name.clone(), queue.ready() + queue.waiting)).collect();
    match ready.is_empty() {
        true => ControlFlow::Continue(queues.iter().map(QueueRow::key).collect()),
        false => ControlFlow::Break(ready),
    }
}

impl Broker {
    /// Leases tasks, waiting up to `wait`. Returns no tasks only if a check made after the wait has
    /// ended finds none that can start.
    pub(crate) async fn lease(&self, demand: &Demand, wait: Duration) -> Result<Vec<Task>, Error> {
        demand.check()?;
        let mut over = pin!(sleep(wait));
        let look = |rows: &dyn Rows| ready(rows, &demand.queues);
        let ask = async || self.run(TaskOp::Lease(demand.clone())).await?.tasks();
        while !wait.is_zero() {
            let found = tokio::select! {
                biased;
                () = &mut over => break,
                found = self.until(look) => found?,
            };
            let Some(_share) = self.0.demands.share(found, demand.most.into()) else {
                // Lease requests in flight will take all the ready tasks. Wait for those requests,
                // then check again.
                self.barrier().await?;
                tokio::task::yield_now().await;
                continue;
            };
            let tasks = ask().await?;
            if !tasks.is_empty() {
                return Ok(tasks);
            }
        }
        // This member's copy may be behind, so an empty result needs a linearizable read.
        let has_any =
            self.local(look)?.is_break() || self.read(|rows| Ok(look(rows))).await?.is_break();
        if has_any { ask().await } else { Ok(Vec::new()) }
    }
}
