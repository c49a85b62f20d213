//! A worker leases tasks, runs a handler for each, renews their leases and reports their outcomes.

use std::{fmt, pin::pin, time::Duration};

use aether_mesh::{
    Clock,
    traces::{Span, SpanKind},
};
use aether_task::JoinSet;
use futures::{
    FutureExt as _, StreamExt as _,
    future::{Fuse, FusedFuture as _},
    stream::FuturesUnordered,
};
use jiff::Timestamp;
use tokio::{
    runtime::{self, Runtime},
    sync::watch,
    time::{sleep, timeout},
};

use super::{Lease, Retry, Signal, Task, Tasks};
use crate::{error::Error, limits::MAX_PAYLOAD};

/// The delay before retrying a call that failed with a transient error.
pub(super) const RETRY: Duration = Duration::from_millis(200);
/// How long one lease call waits for tasks. This bounds how long an idle worker takes to stop.
const POLL: Duration = Duration::from_secs(1);
/// The interval of heartbeats.
const BEAT: Duration = Duration::from_secs(5);
/// The timeout for one attempt to report an outcome. Once the grace period is over, a stopping
/// worker doesn't retry.
const LAST_REPORT: Duration = Duration::from_secs(10);

/// Why an attempt failed. Any error converts into a `Failure`, so `?` works in handlers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The error message shown to operators.
    pub message: String,
    /// When to retry the task.
    pub retry: Retry,
}

impl Failure {
    /// Returns a failure that is retried with the queue's backoff.
    pub fn new(message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), retry: Retry::Backoff }
    }

    /// Returns a failure that is never retried.
    pub fn permanent(message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), retry: Retry::Never }
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::new(error)
    }
}

/// The outcome to report for a task.
enum Outcome {
    Ended(Result<Vec<u8>, Failure>),
    Interrupted,
    /// The lease has ended, so there is nothing to report.
    Lost,
}

/// Runs a handler in a span below the task's push.
async fn process<F>(task: Task, handler: impl FnOnce(Task) -> F) -> Result<Vec<u8>, Failure>
where
    F: Future<Output = Result<Vec<u8>, Failure>>,
{
    let queue = &task.spec.queue;
    let mut span = Span::remote(task.trace(), SpanKind::Consumer, format_args!("process {queue}"));
    task.spec.describe(&mut span);
    span.set("messaging.message.id", task.id);
    span.set_number("aether.task.attempt", task.attempts);
    let result = span.scope(async { handler(task).await }).await;
    result.inspect_err(|failure| span.fail(&failure.message))
}

/// The runtime for handlers. Dropping it doesn't wait for them.
struct Threads(Option<Runtime>);

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// A worker's settings.
#[derive(Clone, Debug)]
pub struct Worker {
    tasks: Tasks,
    name: String,
    queues: Vec<String>,
    concurrency: usize,
    grace: Duration,
}

impl Worker {
    /// Returns a worker that runs one task at a time, and polls `queues` in priority order.
    pub fn new(tasks: &Tasks, queues: impl IntoIterator<Item = impl Into<String>>) -> Self {
        #[expect(clippy::disallowed_methods, reason = "a worker is a driver")]
        let number = rand::random::<u64>();
        let name = format!("worker-{number:016x}");
        let queues = queues.into_iter().map(Into::into).collect();
        Self { tasks: tasks.clone(), name, queues, concurrency: 1, grace: Duration::from_secs(25) }
    }

    /// Sets the worker's name in the registry. Default: a random name.
    #[must_use]
    pub fn name(self, name: impl Into<String>) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Sets how many tasks run concurrently, from 1 to 16,384.
    #[must_use]
    pub fn concurrency(self, tasks: usize) -> Self {
        Self { concurrency: tasks.clamp(1, 1 << 14), ..self }
    }

    /// Sets how long running tasks may take to finish when the worker stops. Default: 25 seconds.
    #[must_use]
    pub fn grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    /// Runs until `stop` completes or an operator terminates the worker. It then leases no more
    /// tasks, and releases any that are still running after the grace period. While the broker is
    /// unavailable, it keeps retrying.
    ///
    /// Handlers run on separate threads, so a handler that blocks doesn't lose its lease. A handler
    /// is dropped if its task is cancelled or its lease ends. A panic counts as a failed attempt.
    ///
    /// # Errors
    /// A name is invalid, or no thread can be started.
    pub async fn run<H, F>(self, handler: H, stop: impl Future<Output = ()>) -> Result<(), Error>
    where
        H: Fn(Task) -> F + Clone + Send + 'static,
        F: Future<Output = Result<Vec<u8>, Failure>> + Send + 'static,
    {
        let mut builder = runtime::Builder::new_multi_thread();
        let built = builder.thread_name("aether-worker").enable_all().build();
        let built = built
            .map_err(|error| Error::Invalid(format!("failed to start worker threads: {error}")))?;
        let runtime = built.handle().clone();
        let _threads = Threads(Some(built));
        let signal = watch::Sender::new(Signal::Run);
        let late = watch::Sender::new(false);
        let mut working = FuturesUnordered::new();
        let mut reporting = FuturesUnordered::new();
        let mut stop = pin!(stop.fuse());
        let mut beats = Box::pin(self.beat(&signal).fuse());
        let mut leasing = pin!(Fuse::terminated());
        let mut grace = pin!(Fuse::terminated());
        let mut is_stopping = false;
        let mut signals = signal.subscribe();
        while !(is_stopping && leasing.is_terminated() && working.len() + reporting.len() == 0) {
            // Lease fewer tasks while reports are waiting to be sent, so that the backlog of
            // reports stays bounded.
            let late_reports = reporting.len().saturating_sub(self.concurrency);
            let room = self.concurrency.saturating_sub(working.len() + late_reports);
            let may_lease = !is_stopping && *signal.borrow() == Signal::Run && room > 0;
            if may_lease && leasing.is_terminated() {
                leasing.set(Box::pin(self.lease(room as u32)).fuse());
            }
            let mut should_stop = false;
            tokio::select! {
                () = &mut stop => should_stop = true,
                () = &mut beats => {}
                _ = signals.changed() => should_stop = *signals.borrow() == Signal::Terminate,
                () = &mut grace => late.send_modify(|is_late| *is_late = true),
                leased = &mut leasing => for task in leased? {
                    let lease = task.lease();
                    let length = task.due.saturating_sub(task.since);
                    let mut run = JoinSet::new();
                    run.spawn_on(process(task, handler.clone()), &runtime);
                    working.push(self.attend(run, lease, Duration::from_millis(length), &late));
                },
                Some(first) = working.next() => {
                    // Collect all finished handlers, so that one lease request refills their slots.
                    let more = std::iter::from_fn(|| working.next().now_or_never().flatten());
                    for (lease, outcome) in [first].into_iter().chain(more) {
                        reporting.push(self.report(lease, outcome, &late));
                    }
                }
                Some(()) = reporting.next() => {}
            }
            if should_stop && !std::mem::replace(&mut is_stopping, true) {
                grace.set(sleep(self.grace).fuse());
            }
        }
        Ok(())
    }

    async fn beat(&self, signal: &watch::Sender<Signal>) {
        let process = std::process::id();
        let since =
            Timestamp::from_millisecond(Clock::wall_millis() as i64).unwrap_or(Timestamp::MAX);
        let about = format!("process {process} since {since}, {} at a time", self.concurrency);
        loop {
            if let Ok(received) = self.tasks.beat(&self.name, &self.queues, &about).await {
                signal.send_replace(received);
            }
            sleep(BEAT).await;
        }
    }

    async fn lease(&self, most: u32) -> Result<Vec<Task>, Error> {
        match self.tasks.lease(&self.name, &self.queues, most, POLL).await {
            Err(error) if error.is_transient() => {
                tracing::warn!(%error, "failed to lease tasks, retrying");
                sleep(POLL).await;
                Ok(Vec::new())
            }
            leased => leased,
        }
    }

    /// Renews a lease until its handler ends.
    async fn attend(
        &self,
        mut run: JoinSet<Result<Vec<u8>, Failure>>,
        lease: Lease,
        length: Duration,
        late: &watch::Sender<bool>,
    ) -> (Lease, Outcome) {
        let renew = async {
            let mut pause = length / 3;
            loop {
                sleep(pause).await;
                pause = match Box::pin(self.tasks.renew(lease)).await {
                    Ok(()) => length / 3,
                    Err(error) if error.is_transient() => RETRY,
                    Err(error) => {
                        break tracing::warn!(%error, "failed to renew a lease, dropping its task");
                    }
                };
            }
        };
        let mut late = late.subscribe();
        let outcome = tokio::select! {
            biased;
            Some(ended) = run.join_next() => Outcome::Ended(ended.map_err(Failure::new).flatten()),
            () = renew => Outcome::Lost,
            _ = late.wait_for(|is_late| *is_late) => Outcome::Interrupted,
        };
        (lease, outcome)
    }

    async fn report(&self, lease: Lease, outcome: Outcome, late: &watch::Sender<bool>) {
        let send = async || match &outcome {
            Outcome::Ended(Ok(result)) if result.len() > MAX_PAYLOAD => {
                self.tasks.fail(lease, "its result exceeds 1 MiB", Retry::Never).await
            }
            Outcome::Ended(Ok(result)) => self.tasks.complete(lease, &result[..]).await,
            Outcome::Ended(Err(failure)) => {
                self.tasks.fail(lease, &failure.message, failure.retry).await
            }
            Outcome::Interrupted => self.tasks.release(lease, Duration::ZERO).await,
            Outcome::Lost => Ok(()),
        };
        loop {
            match timeout(LAST_REPORT, send()).await {
                Ok(Ok(())) => return,
                Ok(Err(error)) if !error.is_transient() => {
                    return tracing::warn!(%error, "the broker rejected a task's outcome");
                }
                _ if *late.borrow() => return,
                _ => sleep(RETRY).await,
            }
        }
    }
}
