//! Task queues: each task is handed to a free worker, and retried until a worker reports its
//! result.
//!
//! ```
//! use aether_queue::tasks::{TaskSpec, Worker};
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = aether_mesh::Node::spawn(aether_mesh::Preset::Local).await?;
//! # let broker = aether_queue::Broker::create(&node, "shop", 1, Default::default()).await?;
//!
//! let tasks = broker.tasks();
//! let pushed = tasks.push(TaskSpec::new("shout", "hello")).await?;
//!
//! let worker = Worker::new(&tasks, ["shout"]).concurrency(8);
//! let done = async { drop(tasks.finished(pushed.id).await) };
//! worker.run(|task| async move { Ok(task.payload().to_ascii_uppercase()) }, done).await?;
//!
//! assert_eq!(tasks.get(pushed.id).await?.result.unwrap(), b"HELLO");
//! # Ok(())
//! # }
//! ```
//!
//! A task may *run* more than once, for example if its worker dies, but only one run's result is
//! accepted. To make a side effect outside the broker happen once, have its receiver check the
//! task's id or [token](Task::token).
//!
//! [`Tasks`] is for producers and workers, and [`Broker`] has the calls for operators. Every call
//! can fail because the request is invalid, or the broker doesn't answer.

mod admin;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod gateway;
mod leasing;
mod worker;

use std::{ops::ControlFlow, time::Duration};

use aether_mesh::{
    Client,
    traces::{Span, SpanKind},
};
use futures::future::Either;
use tokio::time::timeout;

pub(crate) use self::admin::listed;
use self::gateway::Request;
pub use self::{
    gateway::Gateway,
    worker::{Failure, Worker},
};
pub(crate) use crate::model::task::brief;
pub use crate::model::{
    queue::{Limits, QueueConfig, QueueStatus, Signal, Stall, WorkerStatus},
    schedule::{Preview, Schedule, ScheduleStatus},
    task::{History, Lease, Pushed, Retry, Task, TaskSpec, TaskState, Unique},
};
use crate::{
    broker::Broker,
    error::{Error, Kind, missing},
    machine::{
        op::{Action, Demand, Op, Order, Reply, Report, TaskOp, TaskReply},
        rows::{Row as _, Rows},
        tasks::TaskRow,
    },
};

/// A handle to a broker's tasks, either on a [member](Broker::tasks) or [through a
/// gateway](Self::connect). Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Tasks(Link);

#[derive(Clone, Debug)]
enum Link {
    Member(Broker),
    Gateway(Client),
}

/// Returns a task with its payload.
pub(crate) fn find(rows: &dyn Rows, id: u64) -> Result<Task, Error> {
    rows.load::<TaskRow>(&id).map(|row| row.whole(rows)).ok_or_else(|| missing(Kind::Task, &id))
}

impl Broker {
    /// Returns the handle for producers and workers.
    pub fn tasks(&self) -> Tasks {
        Tasks(Link::Member(self.clone()))
    }

    /// Submits a task operation, ordered after those of earlier calls.
    pub(crate) fn run(&self, op: TaskOp) -> impl Future<Output = Result<TaskReply, Error>> + use<> {
        let pending = self.submit(&Op::Task(op));
        async {
            let Reply::Task(reply) = pending.await? else {
                unreachable!("a task operation gets a task reply")
            };
            Ok(reply)
        }
    }

    /// Returns a task once it has finished, or in its current state after `wait`.
    async fn task(&self, id: u64, wait: Duration) -> Result<Task, Error> {
        let finished = |rows: &dyn Rows| match find(rows, id) {
            Ok(task) if !task.state.is_final() => ControlFlow::Continue(vec![TaskRow::key(&id)]),
            found => ControlFlow::Break(found),
        };
        // A result never changes, so it can be read from the local copy. But a task that is missing
        // locally may just be new, so catch up with the leader first.
        if !wait.is_zero() {
            if self.local(|rows| rows.get(&TaskRow::key(&id)).is_none())? {
                self.snapshot().await?;
            }
            if let Ok(found) = timeout(wait, self.until(finished)).await
                && let task @ Task { state: TaskState::Completed, .. } = found??
            {
                return Ok(task);
            }
        }
        self.read(|rows| find(rows, id)).await
    }
}

impl TaskReply {
    pub(crate) fn pushed(self) -> Result<Pushed, Error> {
        if let Self::Pushed(pushed) = self { Ok(pushed) } else { Err(gateway::undecodable()) }
    }

    pub(crate) fn tasks(self) -> Result<Vec<Task>, Error> {
        if let Self::Tasks(tasks) = self { Ok(tasks) } else { Err(gateway::undecodable()) }
    }

    pub(crate) fn signal(self) -> Result<Signal, Error> {
        if let Self::Signal(signal) = self { Ok(signal) } else { Err(gateway::undecodable()) }
    }
}

impl Tasks {
    fn run(&self, op: TaskOp) -> impl Future<Output = Result<TaskReply, Error>> + use<> {
        match &self.0 {
            Link::Member(broker) => Either::Left(broker.run(op)),
            Link::Gateway(client) => Either::Right(gateway::call(client, &Request::Run(op))),
        }
    }

    async fn ask(&self, request: Request) -> Result<Vec<Task>, Error> {
        match &self.0 {
            Link::Member(broker) => gateway::answer(broker, request).await?.tasks(),
            Link::Gateway(client) => gateway::call(client, &request).await?.tasks(),
        }
    }

    /// Pushes a task. On a member, the task is submitted even before the returned future is polled,
    /// in order after earlier calls. Through a gateway, await each push before the next if order
    /// matters.
    ///
    /// The task's runs belong to the [trace](aether_mesh::traces) that is current at this call.
    pub fn push(&self, mut spec: TaskSpec) -> impl Future<Output = Result<Pushed, Error>> + use<> {
        let mut span = Span::child(SpanKind::Producer, format_args!("push {}", spec.queue));
        spec.set_parent(&mut span);
        let pushing = span.scope(self.run(TaskOp::Push(spec)));
        async {
            let pushed = pushing.await.and_then(TaskReply::pushed);
            span.finish(pushed)
        }
    }

    /// Returns a task. A completed or cancelled task is kept for its queue's `retention`.
    pub async fn get(&self, id: u64) -> Result<Task, Error> {
        self.wait(id, Duration::ZERO).await
    }

    /// Returns a task once it is completed, cancelled or dead, or in its current state after
    /// `wait`.
    pub async fn wait(&self, id: u64, wait: Duration) -> Result<Task, Error> {
        self.ask(Request::Get(id, wait)).await?.pop().ok_or_else(gateway::undecodable)
    }

    /// Waits, without a timeout, until a task is completed, cancelled or dead.
    pub async fn finished(&self, id: u64) -> Result<Task, Error> {
        loop {
            match self.wait(id, Duration::from_secs(5)).await {
                Ok(task) if !task.state.is_final() => {}
                Err(error) if error.is_transient() => tokio::time::sleep(worker::RETRY).await,
                ended => return ended,
            }
        }
    }

    /// Cancels a task that isn't completed. Its worker finds out when it renews the lease or
    /// reports the outcome.
    pub async fn cancel(&self, id: u64) -> Result<(), Error> {
        self.run(TaskOp::Act(id, None, Action::Cancel)).await.map(drop)
    }

    /// Leases up to `most` tasks, polling `queues` in priority order. Waits up to `wait` for the
    /// first task. [`Worker`] calls this and the methods below for you.
    pub async fn lease(
        &self,
        worker: &str,
        queues: &[String],
        most: u32,
        wait: Duration,
    ) -> Result<Vec<Task>, Error> {
        let worker = worker.to_owned();
        let queues = queues.to_vec();
        self.ask(Request::Lease(Demand { worker, queues, most, order: Order::Listed }, wait)).await
    }

    async fn report(&self, Lease { id, token }: Lease, report: Report) -> Result<(), Error> {
        self.run(TaskOp::Report(id, token, report)).await.map(drop)
    }

    /// Completes a task and stores its result, atomically and idempotently. Fails with
    /// [`Error::Stale`] if the task has been leased again or cancelled.
    pub async fn complete(&self, lease: Lease, result: impl Into<Vec<u8>>) -> Result<(), Error> {
        self.report(lease, Report::Complete(result.into())).await
    }

    /// Reports that an attempt has failed.
    pub async fn fail(&self, lease: Lease, error: &str, retry: Retry) -> Result<(), Error> {
        self.report(lease, Report::Fail(brief(error).to_owned(), retry)).await
    }

    /// Renews a lease for its full duration. Fails with [`Error::Stale`] if the lease has ended.
    pub async fn renew(&self, lease: Lease) -> Result<(), Error> {
        self.report(lease, Report::Renew).await
    }

    /// Returns a task to its queue, to be leased again after `delay`. The attempt isn't counted.
    pub async fn release(&self, lease: Lease, delay: Duration) -> Result<(), Error> {
        self.report(lease, Report::Release(delay)).await
    }

    /// Sends a heartbeat, which keeps a worker registered for another minute, and returns the
    /// operator's signal for the worker. If `about` has changed, the worker counts as restarted and
    /// its signal is reset to [`Signal::Run`].
    pub async fn beat(
        &self,
        worker: &str,
        queues: &[String],
        about: &str,
    ) -> Result<Signal, Error> {
        let worker = worker.to_owned();
        let queues = queues.to_vec();
        let about = about.to_owned();
        self.run(TaskOp::Beat { worker, queues, about }).await?.signal()
    }
}
