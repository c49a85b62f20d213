//! The linked lists that hold tasks.
//!
//! Every task that is neither completed nor cancelled is in one doubly linked list, chosen by its
//! state. Ready tasks are in a *lane*, the list for their priority. Of the tasks that share a key,
//! only the first is in a lane; when it starts, the next task with that key is appended to its
//! lane. So keys are served round-robin, and a lease never has to skip tasks that are blocked by
//! their key's limits.

use minicbor::{Decode, Encode};

use super::{
    queues::{Lane, Pace, QueueRow},
    rows::{Key, Row, Rows, decode},
    tasks::TaskRow,
    timers::{Alarm, Timer},
    tx::Tx,
};
use crate::model::task::TaskState;

/// The number of keys that one timer processes.
const KEYS_PER_TIMER: usize = 1024;

/// A list's first and last task id (0 if it is empty), and its length.
#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct List {
    #[n(0)] pub(crate) head: u64,
    #[n(1)] pub(crate) tail: u64,
    #[n(2)] pub(crate) len: u64,
}

impl List {
    pub(crate) fn iter(self, rows: &dyn Rows) -> impl Iterator<Item = TaskRow> {
        let mut next = self.head;
        std::iter::from_fn(move || rows.load::<TaskRow>(&next).inspect(|row| next = row.next))
    }
}

/// The end of a list at which a task is inserted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Front,
    Back,
}

#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct KeyRow {
    #[n(0)] pub(crate) waiting: List,
    /// The id of this key's task that is in a ready list and hasn't started yet, or 0 if there is
    /// none.
    #[n(1)] pub(crate) first: u64,
    /// The number of tasks that count against the key's concurrency.
    #[n(2)] pub(crate) slots: u64,
    #[n(3)] pace: Pace,
    #[n(4)] alarm: Alarm,
}

impl Row for KeyRow {
    /// The queue and the key.
    type Id = (String, String);

    fn key((queue, key): &Self::Id) -> Key {
        Key::new(b'k').name(queue).bytes(key.as_bytes())
    }
}

/// Returns the list for a task's current state, or `None` if it is completed or cancelled.
fn list<'a>(queue: &'a mut QueueRow, key: &'a mut KeyRow, row: &TaskRow) -> Option<&'a mut List> {
    let priority = row.task.spec.priority;
    let is_keyed = row.task.spec.key.is_some();
    Some(match row.task.state {
        TaskState::Completed | TaskState::Cancelled => return None,
        TaskState::Delayed => &mut queue.delayed,
        TaskState::Leased => &mut queue.leased,
        TaskState::Dead => &mut queue.dead,
        TaskState::Waiting => &mut key.waiting,
        TaskState::Ready => {
            let is_its_lane = |lane: &Lane| (lane.priority, lane.is_keyed) == (priority, is_keyed);
            let at = queue.lanes.iter().position(is_its_lane).unwrap_or_else(|| {
                let list = List::default();
                let served = queue.started;
                queue.lanes.push(Lane { priority, is_keyed, list, served });
                queue.lanes.len() - 1
            });
            &mut queue.lanes[at].list
        }
    })
}

impl Tx<'_> {
    fn unlink(&mut self, queue: &mut QueueRow, key: &mut KeyRow, id: u64) {
        let row = self.task(id);
        let previous = std::mem::take(&mut row.previous);
        let next = std::mem::take(&mut row.next);
        queue.waiting -= u64::from(row.task.state == TaskState::Waiting);
        let Some(list) = list(queue, key, row) else { return };
        list.len -= 1;
        // The head's `previous` is left stale, which saves a write for each task that starts.
        let is_first = list.head == id;
        match is_first {
            true => list.head = next,
            false => self.task(previous).next = next,
        }
        match next {
            0 => list.tail = if is_first { 0 } else { previous },
            _ if is_first => {}
            _ => self.task(next).previous = previous,
        }
        queue.lanes.retain(|lane| lane.list.len > 0);
    }

    fn link(&mut self, queue: &mut QueueRow, key: &mut KeyRow, id: u64, end: End) {
        let row = self.task(id);
        queue.waiting += u64::from(row.task.state == TaskState::Waiting);
        let Some(list) = list(queue, key, row) else { return };
        list.len += 1;
        match end {
            _ if list.len == 1 => {
                list.head = id;
                list.tail = id;
            }
            End::Front => {
                row.next = list.head;
                self.task(std::mem::replace(&mut list.head, id)).previous = id;
            }
            End::Back => {
                row.previous = list.tail;
                self.task(std::mem::replace(&mut list.tail, id)).next = id;
            }
        }
    }

    /// Moves a task to a new state. A task with a key may become `Waiting` instead of `Ready`.
    pub(super) fn transition(&mut self, queue: &mut QueueRow, id: u64, to: TaskState, end: End) {
        let now = self.now();
        let limits = queue.config.key_limits;
        let name = self.task(id).task.spec.key.clone().map(|key| (queue.name.clone(), key));
        let key = name.as_ref().and_then(|name| self.keys.get(self.rows, name));
        let mut key = key.copied().unwrap_or_default();
        self.unlink(queue, &mut key, id);
        let row = self.task(id);
        let needs_slot = match to {
            _ if name.is_none() => false,
            TaskState::Leased => true,
            // With a concurrency of 1, a task that awaits a retry still counts against its key's
            // limit, so that the key's tasks stay in order.
            TaskState::Ready | TaskState::Delayed => row.has_slot && limits.concurrency == Some(1),
            _ => false,
        };
        key.slots = key.slots + u64::from(needs_slot) - u64::from(row.has_slot);
        let must_wait = to == TaskState::Ready && name.is_some() && !needs_slot;
        row.task.state = if must_wait { TaskState::Waiting } else { to };
        row.has_slot = needs_slot;
        row.task.since = now;
        self.link(queue, &mut key, id, end);
        let Some(name) = name else { return };
        if key.first == id {
            key.first = 0;
        }
        if to == TaskState::Leased {
            key.pace.charge(limits, now);
        }
        self.admit(queue, name, key);
    }

    /// Moves a key's next task to a ready list if the key's limits allow it, and stores the key's
    /// row.
    fn admit(&mut self, queue: &mut QueueRow, name: (String, String), mut key: KeyRow) {
        let now = self.now();
        let limits = queue.config.key_limits;
        let id = key.waiting.head;
        key.pace.cap(limits, now);
        let has_room = limits.concurrency.is_none_or(|max| key.slots < max.into());
        let is_next = id > 0 && key.first == 0 && has_room;
        let allowed = key.pace.next(limits);
        if is_next && allowed <= now {
            self.unlink(queue, &mut key, id);
            let row = self.task(id);
            row.task.state = TaskState::Ready;
            row.task.since = now;
            row.has_slot = true;
            key.first = id;
            key.slots += 1;
            self.link(queue, &mut key, id, End::Back);
        }
        let is_unused = key.waiting.len + key.slots == 0;
        if is_unused && key.pace.end() <= now {
            return self.keys.set(name, None);
        }
        let due = (is_next && allowed > now).then_some(allowed);
        let due = due.or_else(|| is_unused.then(|| key.pace.end()));
        if let Some(due) = due.filter(|due| key.alarm.set(*due)) {
            let (queue_name, key_name) = name.clone();
            self.set_timer(due, Timer::Key(queue_name, key_name));
        }
        self.keys.set(name, Some(key));
    }

    /// Applies changed limits to a queue's keys, starting at the key `from`.
    pub(super) fn review_keys(&mut self, queue: &String, from: &str) {
        self.keys.flush(self.rows, |_, _| {});
        let prefix = Key::new(b'k').name(queue);
        let start = prefix.clone().bytes(from.as_bytes());
        let end = prefix.clone().bytes(&[u8::MAX]);
        let some: Vec<_> = self.view().range(&start..&end).take(KEYS_PER_TIMER + 1).collect();
        for (at, (name, bytes)) in some.into_iter().enumerate() {
            let name = String::from_utf8_lossy(&name[prefix.len()..]).into_owned();
            if at == KEYS_PER_TIMER {
                return self.set_timer(0, Timer::Keys(queue.clone(), name));
            }
            self.spend(2);
            self.with_queue(queue, |tx, row| tx.admit(row, (queue.clone(), name), decode(&bytes)));
        }
    }

    pub(super) fn on_key_timer(&mut self, queue: &String, key: String) {
        let name = (queue.clone(), key);
        let Some(mut key) = self.keys.get(self.rows, &name).copied() else { return };
        if key.alarm.rings(self.now())
            && self.with_queue(queue, |tx, queue| tx.admit(queue, name.clone(), key)).is_none()
        {
            self.keys.set(name, None);
        }
    }
}
