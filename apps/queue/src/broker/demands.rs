//! Counts the tasks that this member's in-flight lease requests ask for, so that waiting workers
//! don't all compete for the same few tasks.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The number of requested tasks, by queue name.
#[derive(Debug, Default)]
pub(crate) struct Demands(Mutex<BTreeMap<String, u64>>);

/// One lease request's contribution to the [`Demands`]. It is subtracted on drop.
pub(crate) struct Share<'a> {
    demands: &'a Demands,
    queue: String,
    tasks: u64,
}

impl Demands {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Finds the first queue that has more ready tasks than in-flight requests are asking for, and
    /// registers a request for `most` tasks with it. Returns `None` if there is no such queue.
    pub(crate) fn share(&self, ready: Vec<(String, u64)>, most: u64) -> Option<Share<'_>> {
        let mut asked = self.lock();
        let has_more = |(name, ready): &(String, u64)| asked.get(name).unwrap_or(&0) < ready;
        let (queue, _) = ready.into_iter().find(has_more)?;
        *asked.entry(queue.clone()).or_default() += most;
        Some(Share { demands: self, queue, tasks: most })
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        let mut asked = self.demands.lock();
        let left = asked.remove(&self.queue).map_or(0, |all| all - self.tasks);
        if left > 0 {
            asked.insert(std::mem::take(&mut self.queue), left);
        }
    }
}
