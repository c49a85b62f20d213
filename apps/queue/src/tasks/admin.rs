//! Operator calls that inspect and manage queues, workers and schedules.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use aether_mesh::{Clock, memory::Reservation};
use futures::future::join_all;

use super::{
    Lease, QueueConfig, QueueStatus, Schedule, ScheduleStatus, Signal, Task, TaskState,
    WorkerStatus,
};
use crate::{
    broker::Broker,
    error::{Error, Kind, missing},
    machine::{
        lists::{KeyRow, List},
        op::{Action, Report, TaskOp},
        queues::QueueRow,
        rows::{Key, Rows, decode},
        tasks::TaskRow,
    },
};

/// The maximum size of a task listing, in bytes.
const MAX_LISTED: usize = 16 << 20;

/// Returns the names of the queues that running workers poll.
fn wanted(rows: &dyn Rows) -> BTreeSet<String> {
    let running = rows.all::<WorkerStatus>(b'w').filter(|worker| worker.signal == Signal::Run);
    running.flat_map(|worker| worker.queues).collect()
}

/// Iterates over a queue's tasks in a state. Completed and cancelled tasks can't be listed.
pub(crate) fn listed<'a>(
    rows: &'a dyn Rows,
    mut queue: QueueRow,
    state: TaskState,
) -> impl Iterator<Item = TaskRow> + 'a {
    queue.lanes.sort_by_key(|lane| Reverse(lane.priority));
    let lists: Box<dyn Iterator<Item = List>> = match state {
        TaskState::Ready => Box::new(queue.lanes.into_iter().map(|lane| lane.list)),
        TaskState::Waiting => {
            let keys = rows.under(Key::new(b'k').name(&queue.name));
            Box::new(keys.map(|(_, bytes)| decode::<KeyRow>(&bytes).waiting))
        }
        TaskState::Delayed => Box::new([queue.delayed].into_iter()),
        TaskState::Leased => Box::new([queue.leased].into_iter()),
        TaskState::Dead => Box::new([queue.dead].into_iter()),
        TaskState::Completed | TaskState::Cancelled => Box::new(std::iter::empty()),
    };
    lists.flat_map(move |list| list.iter(rows))
}

fn load(rows: &dyn Rows, queue: &String) -> Result<QueueRow, Error> {
    rows.load(queue).ok_or_else(|| missing(Kind::Queue, queue))
}

/// Queues.
impl Broker {
    /// Returns all queues, ordered by name. An empty queue with default settings is deleted a day
    /// after its last push.
    pub async fn queues(&self) -> Result<Vec<QueueStatus>, Error> {
        self.scan(|rows| {
            let wanted = wanted(rows);
            let status = |row| QueueStatus::of(rows, row, |name| wanted.contains(name));
            Ok(rows.all(b'q').map(status).collect())
        })
        .await
    }

    /// Returns a queue.
    pub async fn queue(&self, name: &str) -> Result<QueueStatus, Error> {
        let name = name.to_owned();
        let status = move |rows: &dyn Rows| {
            Ok(QueueStatus::of(rows, load(rows, &name)?, |name| wanted(rows).contains(name)))
        };
        self.scan(status).await
    }

    /// Sets a queue's settings, creating the queue if necessary.
    pub async fn configure(&self, queue: &str, config: QueueConfig) -> Result<(), Error> {
        self.run(TaskOp::Configure(queue.to_owned(), config)).await.map(drop)
    }

    /// Pauses a queue: none of its tasks start for `duration`. A duration of zero resumes it.
    pub async fn pause(&self, queue: &str, duration: Duration) -> Result<(), Error> {
        self.run(TaskOp::Pause(queue.to_owned(), duration)).await.map(drop)
    }

    /// Returns the first `most` of a queue's tasks in a state, up to 16 MiB in total. Completed and
    /// cancelled tasks aren't listed.
    pub async fn tasks_in(
        &self,
        queue: &str,
        state: TaskState,
        most: usize,
    ) -> Result<Vec<Task>, Error> {
        let queue = queue.to_owned();
        let mut bytes = 0;
        let list = move |rows: &dyn Rows| {
            let all = listed(rows, load(rows, &queue)?, state).map(|row| row.whole(rows));
            let fits = |task: &Task| {
                bytes += task.len();
                bytes < MAX_LISTED
            };
            let mut memory = Reservation::default();
            // Reserve extra memory, since the caller is likely to encode the tasks.
            let reserve = |task: Task| memory.grow(4 * task.len() + 1024).map(|()| task);
            let tasks = all.take(most).take_while(fits).map(reserve).collect::<Result<_, _>>()?;
            Ok((tasks, memory))
        };
        Ok(self.scan(list).await?.0)
    }

    /// Makes a dead or delayed task ready. A dead task's attempt count is reset.
    pub async fn redrive(&self, id: u64) -> Result<(), Error> {
        self.run(TaskOp::Act(id, None, Action::Redrive)).await.map(drop)
    }

    /// Ends a lease, and leases its task to another worker. Fails with [`Error::Stale`] if the
    /// task has ended or is delayed, or if a third worker has got it.
    pub async fn take_over(&self, lease: Lease, worker: &str) -> Result<Task, Error> {
        let Lease { id, token } = lease;
        // If the release fails, the claim finds the task taken, or is an ordinary lease.
        drop(self.run(TaskOp::Report(id, token, Report::Release(Duration::ZERO))));
        let claim = TaskOp::Act(id, Some(TaskState::Ready), Action::Claim(worker.to_owned()));
        self.run(claim).await?.tasks()?.pop().ok_or_else(|| missing(Kind::Task, &id))
    }

    /// Deletes a task, whatever its state.
    pub async fn discard(&self, id: u64) -> Result<(), Error> {
        self.run(TaskOp::Act(id, None, Action::Discard)).await.map(drop)
    }

    /// Redrives all currently dead tasks of a queue, in batches, and returns their number.
    pub async fn redrive_all(&self, queue: &str) -> Result<u64, Error> {
        self.act_on(Some(queue), TaskState::Dead, |_| true, Action::Redrive).await
    }

    /// Deletes all tasks of a queue that are currently in `state`, in batches, and returns their
    /// number.
    pub async fn discard_all(&self, queue: &str, state: TaskState) -> Result<u64, Error> {
        self.act_on(Some(queue), state, |_| true, Action::Discard).await
    }

    /// Applies an action to the tasks in `state` that `is_chosen` accepts, in one queue or in all.
    pub(crate) async fn act_on(
        &self,
        queue: Option<&str>,
        state: TaskState,
        is_chosen: impl Fn(&Task) -> bool + Send + 'static,
        action: Action,
    ) -> Result<u64, Error> {
        let queue = queue.map(str::to_owned);
        let choose = move |rows: &dyn Rows| {
            let queues = match queue {
                Some(name) => vec![load(rows, &name)?],
                None => rows.all(b'q').collect(),
            };
            let all = queues.into_iter().flat_map(|queue| listed(rows, queue, state));
            Ok(all.filter(|row| is_chosen(&row.task)).map(|row| row.task.id).collect())
        };
        // A `Waiting` task becomes ready when the task ahead of it is removed, so don't require
        // that it is still `Waiting`.
        let only_if = Some(state).filter(|state| *state != TaskState::Waiting);
        self.act_on_each(self.scan(choose).await?, only_if, action).await
    }

    /// Applies an action to each task whose state allows it, and returns how many were changed.
    pub(crate) async fn act_on_each(
        &self,
        ids: Vec<u64>,
        only_if: Option<TaskState>,
        action: Action,
    ) -> Result<u64, Error> {
        let mut count = 0;
        for some in ids.chunks(1024) {
            let acts = some.iter().map(|id| self.run(TaskOp::Act(*id, only_if, action.clone())));
            for done in join_all(acts).await {
                match done {
                    Ok(_) => count += 1,
                    Err(Error::Stale(_) | Error::NotFound(..)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(count)
    }
}

/// Workers and schedules.
impl Broker {
    /// Returns the workers seen within the last minute, ordered by name.
    pub async fn workers(&self) -> Result<Vec<WorkerStatus>, Error> {
        self.scan(|rows| Ok(rows.all(b'w').collect())).await
    }

    /// Sets the signal that a worker receives with its next heartbeat.
    pub async fn signal(&self, worker: &str, signal: Signal) -> Result<(), Error> {
        self.run(TaskOp::Signal(worker.to_owned(), signal)).await.map(drop)
    }

    /// Creates or replaces a schedule. Setting the same cron expression and zone again, for example
    /// on every program start, neither skips nor repeats a run.
    pub async fn set_schedule(&self, name: &str, schedule: Schedule) -> Result<(), Error> {
        schedule.next(Clock::wall_millis())?;
        for warning in schedule.warnings() {
            tracing::warn!(schedule = name, cron = schedule.cron, "{warning}");
        }
        self.run(TaskOp::Schedule(name.to_owned(), Some(Box::new(schedule)))).await.map(drop)
    }

    /// Deletes a schedule. Tasks that it has already pushed are kept.
    pub async fn delete_schedule(&self, name: &str) -> Result<(), Error> {
        self.run(TaskOp::Schedule(name.to_owned(), None)).await.map(drop)
    }

    /// Returns all schedules, ordered by name.
    pub async fn schedules(&self) -> Result<Vec<ScheduleStatus>, Error> {
        self.scan(|rows| Ok(rows.all(b'z').collect())).await
    }
}
