//! What operators see of queues, workers and schedules, and what they do to them.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use aether_mesh::{Clock, memory::Reservation};
use futures::future::join_all;

use super::{
    QueueConfig, QueueStatus, Schedule, ScheduleStatus, Signal, Task, TaskState, WorkerStatus,
};
use crate::{
    broker::Broker,
    error::{Error, Kind, missing},
    machine::{
        lists::{KeyRow, List},
        op::{Action, TaskOp},
        queues::QueueRow,
        rows::{Key, Rows, decode},
        tasks::TaskRow,
    },
};

/// The bytes after which a list of tasks ends.
const MAX_LISTED: usize = 16 << 20;

/// Returns the names of the queues that workers ask for.
fn wanted(rows: &dyn Rows) -> BTreeSet<String> {
    let running = rows.all::<WorkerStatus>(b'w').filter(|worker| worker.signal == Signal::Run);
    running.flat_map(|worker| worker.queues).collect()
}

/// Iterates over a queue's tasks in a state. Completed and cancelled ones are in no list.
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
    /// Returns all queues, ordered by name. One that is empty and has no settings of its own is
    /// forgotten a day after its last push.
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

    /// Sets a queue's settings, and creates it if it is missing.
    pub async fn configure(&self, queue: &str, config: QueueConfig) -> Result<(), Error> {
        self.run(TaskOp::Configure(queue.to_owned(), config)).await.map(drop)
    }

    /// Starts none of a queue's tasks for some time. Zero resumes it.
    pub async fn pause(&self, queue: &str, duration: Duration) -> Result<(), Error> {
        self.run(TaskOp::Pause(queue.to_owned(), duration)).await.map(drop)
    }

    /// Returns the first `most` of a queue's tasks in a state, or fewer that have 16 MiB. Completed
    /// and cancelled tasks aren't listed.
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
            // The caller is likely to encode them.
            let reserve = |task: Task| memory.grow(4 * task.len() + 1024).map(|()| task);
            let tasks = all.take(most).take_while(fits).map(reserve).collect::<Result<_, _>>()?;
            Ok((tasks, memory))
        };
        Ok(self.scan(list).await?.0)
    }

    /// Makes a dead task ready, with all its attempts; or a delayed one.
    pub async fn redrive(&self, id: u64) -> Result<(), Error> {
        self.run(TaskOp::Act(id, None, Action::Redrive)).await.map(drop)
    }

    /// Deletes a task, whatever its state.
    pub async fn discard(&self, id: u64) -> Result<(), Error> {
        self.run(TaskOp::Act(id, None, Action::Discard)).await.map(drop)
    }

    /// Redrives the tasks of a queue that are dead now, in steps. Returns how many.
    pub async fn redrive_all(&self, queue: &str) -> Result<u64, Error> {
        self.act_on(Some(queue), TaskState::Dead, |_| true, Action::Redrive).await
    }

    /// Deletes the tasks of a queue that are in a state now, in steps. Returns how many.
    pub async fn discard_all(&self, queue: &str, state: TaskState) -> Result<u64, Error> {
        self.act_on(Some(queue), state, |_| true, Action::Discard).await
    }

    /// Does something to the tasks in a state that are chosen, of one queue or of all.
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
        // One that waits for its key becomes ready when the one before it is gone.
        let only_if = Some(state).filter(|state| *state != TaskState::Waiting);
        self.act_on_each(self.scan(choose).await?, only_if, action).await
    }

    /// Does something to those of some tasks that allow it, and returns how many did.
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
    /// Returns the workers that were heard of within a minute, ordered by name.
    pub async fn workers(&self) -> Result<Vec<WorkerStatus>, Error> {
        self.scan(|rows| Ok(rows.all(b'w').collect())).await
    }

    /// Sets what a worker is told at its next heartbeat.
    pub async fn signal(&self, worker: &str, signal: Signal) -> Result<(), Error> {
        self.run(TaskOp::Signal(worker.to_owned(), signal)).await.map(drop)
    }

    /// Creates or replaces a schedule. Setting the same times again, as at each start of a program,
    /// neither skips nor repeats one.
    pub async fn set_schedule(&self, name: &str, schedule: Schedule) -> Result<(), Error> {
        schedule.next(Clock::wall_millis())?;
        for warning in schedule.warnings() {
            tracing::warn!(schedule = name, cron = schedule.cron, "{warning}");
        }
        self.run(TaskOp::Schedule(name.to_owned(), Some(Box::new(schedule)))).await.map(drop)
    }

    /// Deletes a schedule. The tasks that it has pushed stay.
    pub async fn delete_schedule(&self, name: &str) -> Result<(), Error> {
        self.run(TaskOp::Schedule(name.to_owned(), None)).await.map(drop)
    }

    /// Returns all schedules, ordered by name.
    pub async fn schedules(&self) -> Result<Vec<ScheduleStatus>, Error> {
        self.scan(|rows| Ok(rows.all(b'z').collect())).await
    }
}
