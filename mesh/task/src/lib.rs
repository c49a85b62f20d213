//! Spawns Tokio tasks through one type, so that the code that runs them is compiled once.
//!
//! Tokio compiles that code again for each type of future or closure, and for each scheduler. The
//! functions and types here box the work and its result first, which costs up to two allocations
//! for a task. Otherwise they behave like Tokio's of the same names.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), tokio::task::JoinError> {
//! let task = aether_task::spawn(async { 6 * 7 });
//! assert_eq!(task.await?, 42);
//! # Ok(())
//! # }
//! ```

mod set;
#[cfg(test)]
mod tests;

use std::{
    any::Any,
    fmt,
    marker::PhantomData,
    pin::Pin,
    task::{Context, Poll},
};

use futures::future::{BoxFuture, FutureExt as _};
use tokio::{
    runtime::Handle,
    task::{AbortHandle, JoinError},
};

pub use self::set::JoinSet;

/// A task's result. Its [`JoinHandle`] or [`JoinSet`] knows the type.
type Erased = Box<dyn Any + Send>;
type Task = BoxFuture<'static, Erased>;

fn erase<T: Send + 'static>(result: T) -> Erased {
    Box::new(result)
}

fn restore<T: 'static>(result: Erased) -> T {
    *result.downcast().expect("a task's result has the type of its handle")
}

/// Runs a future on the current runtime. Panics outside of a runtime.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    Handle::current().spawn_task(future)
}

/// Runs a closure on a blocking thread of the current runtime. Panics outside of a runtime.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    Handle::current().spawn_blocking_task(work)
}

/// Spawning on a given runtime.
pub trait Spawn {
    /// Runs a future.
    fn spawn_task<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T>;

    /// Runs a closure on a blocking thread.
    fn spawn_blocking_task<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T>;
}

impl Spawn for Handle {
    fn spawn_task<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        JoinHandle { task: start(self, Box::pin(future.map(erase))), result: PhantomData }
    }

    fn spawn_blocking_task<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        JoinHandle { task: start_blocking(self, Box::new(|| erase(work()))), result: PhantomData }
    }
}

fn start(runtime: &Handle, task: Task) -> tokio::task::JoinHandle<Erased> {
    runtime.spawn(task)
}

fn start_blocking(
    runtime: &Handle,
    work: Box<dyn FnOnce() -> Erased + Send>,
) -> tokio::task::JoinHandle<Erased> {
    runtime.spawn_blocking(work)
}

/// Waits for a task's result. Dropping the handle lets the task run on.
pub struct JoinHandle<T> {
    task: tokio::task::JoinHandle<Erased>,
    result: PhantomData<fn() -> T>,
}

impl<T> JoinHandle<T> {
    /// Cancels the task. A closure that has started runs to its end.
    pub fn abort(&self) {
        self.task.abort();
    }

    /// Returns a handle that can cancel the task.
    pub fn abort_handle(&self) -> AbortHandle {
        self.task.abort_handle()
    }

    /// Whether the task has ended.
    pub fn is_finished(&self) -> bool {
        self.task.is_finished()
    }
}

impl<T: 'static> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.task.poll_unpin(cx).map_ok(restore)
    }
}

impl<T> fmt::Debug for JoinHandle<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.task.fmt(f)
    }
}
