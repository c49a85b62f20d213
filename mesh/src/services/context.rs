//! The call context: the deadline and trace that a handler's nested calls inherit.

use std::{future::Future, time::Instant};

use crate::traces::{self, Trace};

tokio::task_local! {
    static CURRENT: Context;
}

/// The deadline and trace of the call being handled.
///
/// Calls made by a handler, through any node in the process, automatically end no later than the
/// call being handled and belong to the same trace. Work moved to another task must propagate the
/// context explicitly:
///
/// ```no_run
/// # #[cfg(feature = "net")]
/// # async fn doctest() {
/// use aether_mesh::Context;
///
/// let work = async { /* calls others */ };
/// match Context::current() {
///     Some(context) => drop(tokio::task::spawn(context.scope(work))),
///     None => drop(tokio::task::spawn(work)),
/// }
/// # }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Context {
    pub(super) deadline: Instant,
    pub(super) trace: Option<Trace>,
    /// The parent of the spans that begin within this context.
    pub(super) parent: Option<Trace>,
}

impl Context {
    /// Returns the context of the handler running in this task, or `None` outside a handler.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(|context| Self { parent: traces::current(), ..*context }).ok()
    }

    /// Runs a future within this context.
    pub fn scope<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        self.enter(traces::scope(self.parent, future))
    }

    /// Like [`scope`](Self::scope), for a future that is already in the scope of its span.
    pub(super) fn enter<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, future)
    }

    /// Returns the call's deadline.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns the caller's W3C trace context, if it sent one.
    pub fn trace(&self) -> Option<Trace> {
        self.trace
    }
}
