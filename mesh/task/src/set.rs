//! Tasks that end with their owner.

use std::{
    fmt,
    marker::PhantomData,
    task::{Context, Poll},
};

use futures::FutureExt as _;
use tokio::{
    runtime::Handle,
    task::{AbortHandle, JoinError},
};

use crate::{Erased, Task, erase, restore};

/// A set of tasks. Dropping it cancels them.
pub struct JoinSet<T> {
    tasks: tokio::task::JoinSet<Erased>,
    result: PhantomData<fn() -> T>,
}

impl<T: Send + 'static> JoinSet<T> {
    /// Returns an empty set.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of tasks that haven't been joined.
    pub fn len(&self) -> usize {
        self.tasks.len()
    }

    /// Whether all tasks have been joined.
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Runs a future on the current runtime. Panics outside of a runtime.
    pub fn spawn(&mut self, future: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        self.spawn_on(future, &Handle::current())
    }

    /// Runs a future on the given runtime.
    pub fn spawn_on(
        &mut self,
        future: impl Future<Output = T> + Send + 'static,
        runtime: &Handle,
    ) -> AbortHandle {
        start(&mut self.tasks, Box::pin(future.map(erase)), runtime)
    }

    /// Waits for any task to end, or returns `None` if the set is empty. It is cancel safe.
    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        Some(self.tasks.join_next().await?.map(restore))
    }

    /// Returns the result of a task that has ended already.
    pub fn try_join_next(&mut self) -> Option<Result<T, JoinError>> {
        Some(self.tasks.try_join_next()?.map(restore))
    }

    /// Polls for what [`join_next`](Self::join_next) returns.
    pub fn poll_join_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, JoinError>>> {
        self.tasks.poll_join_next(cx).map_ok(restore)
    }

    /// Waits for all tasks. Panics if one has panicked or was cancelled.
    pub async fn join_all(self) -> Vec<T> {
        self.tasks.join_all().await.into_iter().map(restore).collect()
    }

    /// Cancels all tasks. They stay in the set until they are joined.
    pub fn abort_all(&mut self) {
        self.tasks.abort_all();
    }

    /// Cancels all tasks, and waits until they have ended.
    pub async fn shutdown(&mut self) {
        self.tasks.shutdown().await;
    }
}

fn start(tasks: &mut tokio::task::JoinSet<Erased>, task: Task, runtime: &Handle) -> AbortHandle {
    tasks.spawn_on(task, runtime)
}

impl<T> Default for JoinSet<T> {
    fn default() -> Self {
        Self { tasks: tokio::task::JoinSet::new(), result: PhantomData }
    }
}

impl<T> fmt::Debug for JoinSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tasks.fmt(f)
    }
}
