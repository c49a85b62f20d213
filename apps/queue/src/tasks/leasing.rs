//! Waiting for tasks. A worker that waits writes nothing, and of many only as many ask as there are
//! tasks.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    pin::pin,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::sleep;

use super::Task;
use crate::{
    Broker, Error,
    machine::{
        op::{Demand, TaskOp},
        queues::QueueRow,
        rows::{Key, Row as _, Rows},
    },
};

/// For each queue, the tasks that this member's leases in flight ask for.
#[derive(Debug, Default)]
pub(crate) struct Demands(Mutex<BTreeMap<String, u64>>);

/// A lease's share of the [`Demands`].
struct Share<'a>(&'a Demands, String, u64);

impl Demands {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a share of a queue that has more ready tasks than are asked for.
    fn share(&self, ready: Vec<(String, u64)>, most: u64) -> Option<Share<'_>> {
        let mut asked = self.lock();
        let has_more = |(name, ready): &(String, u64)| asked.get(name).unwrap_or(&0) < ready;
        let (name, _) = ready.into_iter().find(has_more)?;
        *asked.entry(name.clone()).or_default() += most;
        Some(Share(self, name, most))
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        let mut asked = self.0.lock();
        if let Some(left) = asked.remove(&self.1).map(|all| all - self.2).filter(|it| *it > 0) {
            asked.insert(std::mem::take(&mut self.1), left);
        }
    }
}

/// Finds the queues that may start a task, each with how many it may have.
fn ready(rows: &dyn Rows, queues: &[String]) -> ControlFlow<Vec<(String, u64)>, Vec<Key>> {
    let startable = queues.iter().filter_map(|name| rows.load::<QueueRow>(name));
    let startable = startable.filter(|queue| queue.startable().is_some());
    let ready: Vec<_> = startable.map(|it| (it.name.clone(), it.ready() + it.waiting)).collect();
    match ready.is_empty() {
        true => ControlFlow::Continue(queues.iter().map(QueueRow::key).collect()),
        false => ControlFlow::Break(ready),
    }
}

impl Broker {
    /// Leases tasks. It returns none only if none could start at some time after the wait.
    pub(crate) async fn lease(&self, demand: &Demand, wait: Duration) -> Result<Vec<Task>, Error> {
        demand.check()?;
        let (mut over, look) = (pin!(sleep(wait)), |rows: &dyn Rows| ready(rows, &demand.queues));
        let ask = async || self.run(TaskOp::Lease(demand.clone())).await?.tasks();
        while !wait.is_zero() {
            let found = tokio::select! {
                biased;
                () = &mut over => break,
                found = self.until(look) => found?,
            };
            let Some(_share) = self.0.demands.share(found, demand.most.into()) else {
                self.barrier().await?;
                tokio::task::yield_now().await;
                continue;
            };
            let tasks = ask().await?;
            if !tasks.is_empty() {
                return Ok(tasks);
            }
        }
        let has_any =
            self.local(look)?.is_break() || self.read(|it| Ok(look(it))).await?.is_break();
        if has_any { ask().await } else { Ok(Vec::new()) }
    }
}
