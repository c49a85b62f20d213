//! Producer and operator actions on tasks, and the completion, cancellation and deletion of tasks.
//!
//! A push is refused at the queue's `max_depth` or the broker's quota. If another task holds its
//! unique key, the answer names that task.

use minicbor::{Decode, Encode};

use super::{
    lists::End,
    op::{Action, TaskReply},
    queues::QueueRow,
    rows::{Key, Row, Rows},
    tx::Tx,
};
use crate::{
    error::{Error, Kind, missing},
    model::task::{Pushed, Task, TaskSpec, TaskState, brief, check_name},
};

/// The largest payload stored inline in a task's row. It is small because the row is rewritten
/// whenever an adjacent task leaves the linked list.
const MAX_INLINE: usize = 512;
/// The bytes charged per task in addition to its variable-length fields.
const OVERHEAD: u64 = 96;

#[derive(Clone, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct TaskRow {
    #[n(0)] pub(crate) task: Task,
    #[n(1)] pub(super) previous: u64,
    #[n(2)] pub(super) next: u64,
    /// The bytes charged against the quota.
    #[n(3)] pub(super) size: u64,
    /// Whether the payload is in a separate row.
    #[n(4)] is_large: bool,
    /// Whether the task counts against its key's concurrency.
    #[n(5)] pub(super) has_slot: bool,
    /// Whether the holder of the latest lease has yet to report an outcome.
    #[n(6)] pub(super) is_awaited: bool,
}

impl Row for TaskRow {
    type Id = u64;

    fn key(id: &u64) -> Key {
        Key::new(b't').number(*id)
    }
}

fn payload_key(id: u64) -> Key {
    Key::new(b'y').number(id)
}

/// Returns the row key that reserves an idempotency id in a queue, or in all queues if `queue` is
/// empty.
pub(crate) fn id_key(queue: &str, id: &str) -> Key {
    Key::new(b'n').bytes(b"i").name(queue).bytes(id.as_bytes())
}

/// Selects a task's idempotency id or its unique key, as an index into the result of [`claims`].
#[derive(Clone, Copy, Debug)]
pub(super) enum ClaimKind {
    Id = 0,
    UniqueKey = 1,
}

/// Returns the row keys that reserve a task's idempotency id and its unique key.
fn claims(spec: &TaskSpec) -> [Option<Key>; 2] {
    let scope = spec.is_global.map_or(&spec.queue[..], |()| "");
    let unique_key = |key: &str| Key::new(b'n').bytes(b"u").name(&spec.queue).bytes(key.as_bytes());
    [
        spec.id.as_ref().map(|id| id_key(scope, id)),
        spec.unique.as_ref().map(|unique| unique_key(&unique.key)),
    ]
}

impl TaskRow {
    /// Returns the task with its payload.
    pub(crate) fn whole(self, rows: &dyn Rows) -> Task {
        let mut task = self.task;
        if self.is_large {
            task.spec.payload = rows.get(&payload_key(task.id)).unwrap_or_default();
        }
        task
    }

    pub(super) fn set_error(&mut self, mut error: String) {
        error.truncate(brief(&error).len());
        self.task.error = Some(error);
    }
}

impl Tx<'_> {
    pub(super) fn task(&mut self, id: u64) -> &mut TaskRow {
        self.tasks.edit(self.rows, &id).as_mut().expect("every task in a list has a row")
    }

    /// Runs `change` on a task's queue. The task must be in one of the queue's lists.
    pub(super) fn with_queue_of<T>(
        &mut self,
        id: u64,
        change: impl FnOnce(&mut Self, &mut QueueRow) -> T,
    ) -> T {
        let name = self.task(id).task.spec.queue.clone();
        self.with_queue(&name, change).expect("a queue that has tasks is never deleted")
    }

    pub(super) fn push(&mut self, spec: TaskSpec) -> Result<Pushed, Error> {
        spec.check()?;
        let claims = claims(&spec);
        let now = self.now();
        let holder =
            |key: &Key| self.view().read::<(u64, u64)>(key).filter(|(_, until)| *until > now);
        if let Some((id, _)) = claims.iter().flatten().find_map(holder) {
            return Ok(Pushed { id, is_duplicate: true });
        }
        let size = OVERHEAD + spec.len() as u64;
        self.check_room(size)?;
        self.with_new_queue(&spec.queue.clone(), |tx, queue| {
            if queue.config.max_depth.is_some_and(|max| queue.depth() >= max) {
                return Err(Error::Full(spec.queue));
            }
            queue.pushed += 1;
            queue.last_push = now;
            tx.meta.last_task += 1;
            tx.meta.size += size;
            let id = tx.meta.last_task;
            let ttl = spec.unique.as_ref().and_then(|unique| unique.ttl);
            for (key, until) in claims.iter().zip([None, ttl.map(|ttl| tx.after(ttl))]) {
                key.iter().for_each(|key| tx.rows.write(key, &(id, until.unwrap_or(u64::MAX))));
            }
            let due = tx.after(spec.delay.unwrap_or_default()).max(spec.at.unwrap_or(0));
            // The task isn't in a list yet, so start it as `Cancelled`, a state that has no list.
            let state = TaskState::Cancelled;
            let is_large = spec.payload.len() > MAX_INLINE;
            let mut task = Task { id, spec, state, pushed: now, ..Task::default() };
            if is_large {
                tx.rows.set(&payload_key(id), Some(std::mem::take(&mut task.spec.payload)));
            }
            tx.tasks.set(id, Some(TaskRow { task, size, is_large, ..TaskRow::default() }));
            tx.enqueue(queue, id, due, End::Back);
            Ok(Pushed { id, is_duplicate: false })
        })
    }

    /// Makes a task ready, or delays it until `due`.
    pub(super) fn enqueue(&mut self, queue: &mut QueueRow, id: u64, due: u64, end: End) {
        self.task(id).task.due = due;
        if due <= self.now() {
            return self.transition(queue, id, TaskState::Ready, end);
        }
        self.transition(queue, id, TaskState::Delayed, End::Back);
        self.set_task_timer(id, due);
    }

    /// Frees a task's id or unique key, unless another task has claimed it since.
    pub(super) fn free_claim(&mut self, id: u64, kind: ClaimKind) {
        if let Some(key) = claims(&self.task(id).task.spec)[kind as usize].take()
            && self.view().read::<(u64, u64)>(&key).is_some_and(|(holder, _)| holder == id)
        {
            self.rows.set(&key, None);
        }
    }

    pub(super) fn kill(&mut self, queue: &mut QueueRow, id: u64) {
        self.transition(queue, id, TaskState::Dead, End::Back);
        self.task(id).task.history.deaths += 1;
        self.free_claim(id, ClaimKind::UniqueKey);
    }

    /// Completes a task with a result, or cancels it if `result` is `None`.
    pub(super) fn conclude(&mut self, queue: &mut QueueRow, id: u64, result: Option<Vec<u8>>) {
        let state = if result.is_some() { TaskState::Completed } else { TaskState::Cancelled };
        self.transition(queue, id, state, End::Back);
        self.free_claim(id, ClaimKind::UniqueKey);
        // Round up to whole seconds, so that more tasks share a timer row.
        let due = self.after(queue.config.retention).div_ceil(1000).saturating_mul(1000);
        let row = self.tasks.edit(self.rows, &id).as_mut().expect("the task was loaded above");
        if std::mem::take(&mut row.is_large) {
            self.rows.set(&payload_key(id), None);
        }
        row.task.spec.payload = Vec::new();
        row.task.spec.notes = None;
        let size = OVERHEAD + (row.task.spec.len() + result.as_ref().map_or(0, Vec::len)) as u64;
        self.meta.size = self.meta.size + size - std::mem::replace(&mut row.size, size);
        row.task.result = result;
        row.task.due = due;
        row.is_awaited = false;
        match queue.config.retention.is_zero() {
            true => self.forget(id),
            false => self.set_task_timer(id, due),
        }
    }

    /// Deletes a task that is in no list.
    pub(super) fn forget(&mut self, id: u64) {
        self.free_claim(id, ClaimKind::Id);
        let TaskRow { size, is_large, .. } = *self.task(id);
        if is_large {
            self.rows.set(&payload_key(id), None);
        }
        self.meta.size -= size;
        self.tasks.set(id, None);
    }

    pub(super) fn act(
        &mut self,
        id: u64,
        only_if: Option<TaskState>,
        action: Action,
    ) -> Result<TaskReply, Error> {
        use TaskState::{Cancelled, Completed, Dead, Delayed, Leased};
        let row = self.tasks.get(self.rows, &id).ok_or_else(|| missing(Kind::Task, &id))?;
        let state = row.task.state;
        let now = self.now();
        let wrong = || Err(Error::Stale(format!("task {id} is {state}")));
        match (action, state) {
            _ if only_if.is_some_and(|expected| expected != state) => return wrong(),
            (Action::Cancel, Cancelled) => {}
            (Action::Discard, Completed | Cancelled) => self.forget(id),
            (_, Completed | Cancelled) | (Action::Kill, Dead) | (Action::Claim(_), Leased) => {
                return wrong();
            }
            (Action::Cancel, _) => self.with_queue_of(id, |tx, queue| tx.conclude(queue, id, None)),
            (Action::Discard, _) => {
                self.with_queue_of(id, |tx, queue| tx.transition(queue, id, Cancelled, End::Back));
                self.free_claim(id, ClaimKind::UniqueKey);
                self.forget(id);
            }
            (Action::Kill, _) => {
                self.task(id).set_error("an operator has killed it".to_owned());
                self.task(id).is_awaited = false;
                self.with_queue_of(id, |tx, queue| tx.kill(queue, id));
            }
            (Action::Redrive, Dead | Delayed) => {
                let task = &mut self.task(id).task;
                task.history.redrives += 1;
                if state == Dead {
                    task.attempts = 0;
                    task.spec.deadline = task.spec.deadline.filter(|deadline| *deadline > now);
                }
                self.with_queue_of(id, |tx, queue| tx.enqueue(queue, id, now, End::Back));
            }
            (Action::Redrive, _) => return wrong(),
            (Action::Claim(worker), _) => {
                check_name(&worker)?;
                let task = self.with_queue_of(id, |tx, queue| tx.start(queue, id, &worker));
                return Ok(TaskReply::Tasks(vec![task]));
            }
        }
        Ok(TaskReply::Done)
    }
}
