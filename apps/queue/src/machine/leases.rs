//! Leasing tasks, workers' reports, and lease expiry.
//!
//! A lease that ends while the broker is down gets 5 seconds more.

use std::{cmp::Reverse, time::Duration};

use super::{
    lists::End,
    op::{Demand, Order, Report},
    queues::QueueRow,
    tasks::ClaimKind,
    timers::{GRACE, is_late},
    tx::{Tx, work},
};
use crate::{
    error::{Error, Kind, missing, require, require_with},
    limits::MAX_PAYLOAD,
    model::{
        queue::QueueConfig,
        task::{Retry, Task, TaskState, check_name},
    },
};

/// The maximum number of queues in one lease request.
pub(crate) const MAX_QUEUES: usize = 1024;
/// Once its reply reaches this size, a lease request takes no more tasks.
const FULL_REPLY_BYTES: usize = 1 << 20;

/// Returns the retry delay after a failed attempt. Jitter spreads out tasks that failed together.
fn backoff(config: &QueueConfig, task: &Task) -> Duration {
    let doubled = config.backoff.saturating_mul(2_u32.saturating_pow(task.attempts.max(1) - 1));
    let jitter = task.token.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56;
    doubled.saturating_add(doubled / 1024 * jitter as u32).min(config.max_backoff)
}

impl Demand {
    pub(crate) fn check(&self) -> Result<(), Error> {
        require(self.most > 0, "invalid lease request: ask for at least one task")?;
        let count = self.queues.len();
        require_with((1..=MAX_QUEUES).contains(&count), || {
            format!("invalid lease request: {count} queues, expected 1 to 1,024")
        })?;
        self.queues.iter().chain([&self.worker]).try_for_each(|name| check_name(name))
    }
}

impl Tx<'_> {
    pub(super) fn lease(&mut self, demand: &Demand) -> Result<Vec<Task>, Error> {
        demand.check()?;
        let mut tasks = Vec::new();
        let mut bytes = 0;
        while tasks.len() < demand.most as usize && bytes < FULL_REPLY_BYTES && self.work_left() > 0
        {
            let next = demand.queues.iter().filter_map(|name| {
                let lane = self.queues.get(self.rows, name)?.startable()?;
                Some((Reverse(lane.priority), lane.list.head, name))
            });
            let next = match demand.order {
                Order::Listed => next.take(1).min(),
                Order::Urgent => next.min(),
            };
            let Some((_, id, name)) = next else { break };
            let task = self.with_queue(name, |tx, queue| tx.start_in_time(queue, id, demand));
            let task = task.flatten();
            let len = task.as_ref().map_or(0, Task::len);
            bytes += len;
            self.spend(work(len as u64));
            tasks.extend(task);
        }
        if !tasks.is_empty() {
            self.note_lease(demand);
        }
        Ok(tasks)
    }

    fn start_in_time(&mut self, queue: &mut QueueRow, id: u64, demand: &Demand) -> Option<Task> {
        let now = self.now();
        let row = self.task(id);
        if row.task.spec.deadline.is_none_or(|deadline| deadline > now) {
            return Some(self.start(queue, id, &demand.worker));
        }
        row.set_error("its deadline passed before it could start".to_owned());
        self.kill(queue, id);
        None
    }

    pub(super) fn start(&mut self, queue: &mut QueueRow, id: u64, worker: &str) -> Task {
        queue.note_start(id, self.now());
        self.transition(queue, id, TaskState::Leased, End::Back);
        self.extend_lease(&queue.config, id, Duration::MAX);
        let token = self.next_serial();
        let row = self.task(id);
        let task = &mut row.task;
        task.token = token;
        task.worker = Some(worker.to_owned());
        row.is_awaited = true;
        task.attempts = task.attempts.saturating_add(1);
        task.history.leases += 1;
        if task.spec.unique.as_ref().is_some_and(|unique| unique.until_start) {
            self.free_claim(id, ClaimKind::UniqueKey);
        }
        self.task(id).clone().whole(self.view())
    }

    fn extend_lease(&mut self, config: &QueueConfig, id: u64, most: Duration) {
        let length = self.task(id).task.spec.lease.unwrap_or(config.lease).min(most);
        let due = self.after(length);
        self.task(id).task.due = due;
        self.set_task_timer(id, due);
    }

    pub(super) fn report(&mut self, id: u64, token: u64, report: Report) -> Result<(), Error> {
        let row = self.tasks.get(self.rows, &id).ok_or_else(|| missing(Kind::Task, &id))?;
        let state = row.task.state;
        let is_latest = row.task.token == token;
        match (&report, state) {
            _ if !is_latest => {
                return Err(Error::Stale(format!("stale lease: task {id} has been leased again")));
            }
            (Report::Complete(_), TaskState::Completed) => return Ok(()),
            // Accept a late result, since no other worker has leased the task in the meantime.
            (Report::Complete(_), _) if row.is_awaited => {}
            (_, TaskState::Leased) => {}
            _ => return Err(Error::Stale(format!("the lease has ended: task {id} is {state}"))),
        }
        self.with_queue_of(id, |tx, queue| {
            match report {
                Report::Complete(result) => {
                    require_with(result.len() <= MAX_PAYLOAD, || {
                        format!("result too large: {} bytes, the limit is 1 MiB", result.len())
                    })?;
                    queue.completed += 1;
                    tx.conclude(queue, id, Some(result));
                }
                Report::Renew => tx.extend_lease(&queue.config, id, Duration::MAX),
                Report::Fail(error, retry) => {
                    tx.task(id).is_awaited = false;
                    tx.fail(queue, id, error, retry);
                }
                Report::Release(delay) => {
                    let due = tx.after(delay);
                    let row = tx.task(id);
                    row.is_awaited = false;
                    row.task.attempts -= 1;
                    row.task.history.releases += 1;
                    tx.enqueue(queue, id, due, End::Front);
                }
                Report::Amend(priority, notes) => {
                    // The amended `notes` don't count against the quota, so they must be
                    // short.
                    require(notes.len() <= 64, "task notes too large: the limit is 64 bytes")?;
                    let spec = &mut tx.task(id).task.spec;
                    spec.priority = priority;
                    if spec.is_global.is_none() {
                        spec.notes = Some(notes);
                    }
                }
            }
            Ok(())
        })
    }

    fn fail(&mut self, queue: &mut QueueRow, id: u64, error: String, retry: Retry) {
        queue.failed += 1;
        let row = self.task(id);
        row.set_error(error);
        let max_attempts = row.task.spec.max_attempts.unwrap_or(queue.config.max_attempts);
        let delay = match retry {
            _ if row.task.attempts >= max_attempts => return self.kill(queue, id),
            Retry::Never => return self.kill(queue, id),
            Retry::After(delay) => delay,
            Retry::Backoff => backoff(&queue.config, &row.task),
        };
        // A task whose lease expired has already waited its turn, so it goes to the front.
        let end = if row.is_awaited { End::Front } else { End::Back };
        self.enqueue(queue, id, self.after(delay), end);
    }

    pub(super) fn on_task_timer(&mut self, id: u64) {
        let now = self.now();
        let row = self.tasks.get(self.rows, &id).filter(|row| row.task.due <= now);
        match row.map(|row| row.task.state) {
            Some(TaskState::Delayed) => {
                self.with_queue_of(id, |tx, queue| tx.enqueue(queue, id, now, End::Back));
            }
            Some(TaskState::Leased) => self.with_queue_of(id, |tx, queue| {
                if is_late(tx.task(id).task.due, now) {
                    return tx.extend_lease(&queue.config, id, GRACE);
                }
                tx.task(id).task.history.timeouts += 1;
                let error = "its lease ran out: the worker died, hung or was cut off".to_owned();
                tx.fail(queue, id, error, Retry::After(Duration::ZERO));
            }),
            Some(TaskState::Completed | TaskState::Cancelled) => self.forget(id),
            _ => {}
        }
    }
}
