//! Timers, which fire when the replicated clock reaches their due time.
//!
//! A timer is never cancelled. When it fires, the row that it refers to is checked to see whether
//! anything is still due. Timers that one command sets for the same time are stored together.

use std::time::Duration;

use minicbor::{Decode, Encode};

use super::{
    messages::Sweep,
    op::Receipt,
    rows::{Key, decode, encode, last_number},
    tx::Tx,
};

/// The maximum number of timers in one row.
const PER_ROW: usize = 256;
/// The minimum work budget for timers in each command.
const MIN_BUDGET: u64 = 2048;

/// The extra time that clients get to renew or acknowledge after a broker outage.
pub(super) const GRACE: Duration = Duration::from_secs(5);

/// Whether a timer fires so late that the broker must have been unavailable to its clients.
pub(super) const fn is_late(due: u64, now: u64) -> bool {
    now.saturating_sub(due) > 1000
}

#[derive(Clone, Debug, Encode, Decode)]
#[cbor(flat)]
#[rustfmt::skip]
pub(super) enum Timer {
    #[n(0)] Task(#[n(0)] u64),
    #[n(1)] Queue(#[n(0)] String),
    /// The timer of one key in a queue: the queue's name and the key.
    #[n(2)] Key(#[n(0)] String, #[n(1)] String),
    #[n(3)] Worker(#[n(0)] String),
    #[n(4)] Schedule(#[n(0)] String),
    /// Trims the named stream, which may exceed its limits.
    #[n(5)] Trim(#[n(0)] String),
    /// Expires a message whose time to live ends: the stream's name, its table id, and the sequence
    /// number.
    #[n(6)] Expire(#[n(0)] String, #[n(1)] u64, #[n(2)] u64),
    #[n(7)] Sweep(#[n(0)] String, #[n(1)] Sweep),
    /// Forgets a message id whose duplicate window ends. Holds the id's row key.
    #[n(8)] Forget(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    #[n(9)] Consumer(#[n(0)] u64),
    /// The timer of an unacknowledged delivery: the consumer's id and the message's sequence
    /// number.
    #[n(10)] Delivery(#[n(0)] u64, #[n(1)] u64),
    /// Deletes the rows of a dropped table: the table's id, and the key from which to continue.
    #[n(11)] Drop(#[n(0)] u64, #[cbor(n(1), with = "minicbor::bytes")] Vec<u8>),
    /// An hourly recheck of a task that is due much later: the task's id and its due time.
    #[n(12)] Distant(#[n(0)] u64, #[n(1)] u64),
    /// Applies a queue's changed per-key limits: the queue's name, and the first key that hasn't
    /// been updated.
    #[n(13)] Keys(#[n(0)] String, #[n(1)] String),
    /// Continues a cumulative acknowledgement: the consumer's id, and the last delivery to
    /// acknowledge.
    #[n(14)] AckAll(#[n(0)] u64, #[n(1)] Receipt),
}

/// The due time of a row's one active timer. The row ignores its other timers, so that timers which
/// set new timers don't multiply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub(crate) struct Alarm(u64);

impl Alarm {
    pub(super) const fn time(self) -> u64 {
        self.0
    }

    pub(super) const fn is_set(self) -> bool {
        self.0 > 0
    }

    /// Sets the alarm to `due`, unless it is already set for that time or earlier. Returns whether
    /// the caller must set a new timer.
    pub(super) const fn set(&mut self, due: u64) -> bool {
        let is_sooner = !self.is_set() || due < self.0;
        if is_sooner {
            self.0 = due;
        }
        is_sooner
    }

    /// Clears the alarm if it is due, and returns whether it was.
    pub(super) const fn rings(&mut self, now: u64) -> bool {
        let is_due = self.is_set() && self.0 <= now;
        if is_due {
            self.0 = 0;
        }
        is_due
    }
}

impl Tx<'_> {
    /// Sets a timer. A timer that is already due fires in the next command.
    pub(super) fn set_timer(&mut self, due: u64, timer: Timer) {
        if due < u64::MAX {
            self.timers.entry(due.max(self.now())).or_default().push(timer);
        }
    }

    pub(super) fn set_task_timer(&mut self, id: u64, due: u64) {
        // Timers can't be cancelled. So set a timer at most about an hour ahead and recheck then: a
        // task that finishes early then leaves no long-lived timer behind.
        match self.after(Duration::from_secs(3600)) {
            soon if due <= soon + 1000 => self.set_timer(due, Timer::Task(id)),
            soon => self.set_timer(soon, Timer::Distant(id, due)),
        }
    }

    pub(super) fn drop_table(&mut self, table: u64) {
        self.set_timer(0, Timer::Drop(table, Key::table(table, 0).0));
    }

    pub(super) fn write_timers(&mut self) {
        for (due, timers) in std::mem::take(&mut self.timers) {
            for some in timers.chunks(PER_ROW) {
                let key = Key::new(b'T').number(due).number(self.next_serial());
                let value = encode(&some);
                self.meta.size += (key.len() + value.len()) as u64;
                self.rows.set(&key, Some(value));
            }
            self.meta.next_due = self.meta.next_due.min(due);
        }
    }

    /// Fires the due timers until the work budget is spent. A command that does more work gets a
    /// larger budget, so that timers fire as fast as commands set them.
    pub(super) fn fire_timers(&mut self) {
        self.budget = MIN_BUDGET + 3 * self.spent;
        self.spent = 0;
        let mut from = Key::new(b'T').number(self.meta.next_due).0;
        while self.meta.next_due <= self.now() && self.work_left() > 0 {
            let mut due = Vec::new();
            let mut next_due = u64::MAX;
            for (key, value) in self.view().range(&from..b"U") {
                let time = last_number(&key[..key.len() - 8]);
                if time > self.now() || due.len() == 64 {
                    next_due = time;
                    break;
                }
                due.push((time, key, value));
            }
            self.meta.next_due = next_due;
            for (time, key, value) in due {
                if self.work_left() == 0 {
                    self.meta.next_due = time;
                    return;
                }
                self.meta.size -= (key.len() + value.len()) as u64;
                self.rows.set(&key, None);
                decode::<Vec<Timer>>(&value).into_iter().for_each(|timer| self.fire(timer));
                from = key;
            }
        }
    }

    fn fire(&mut self, timer: Timer) {
        self.spend(1);
        match timer {
            Timer::Task(id) => self.on_task_timer(id),
            Timer::Distant(id, due) => {
                if self.tasks.get(self.rows, &id).is_some_and(|row| row.task.due == due) {
                    self.set_task_timer(id, due);
                }
            }
            Timer::Keys(queue, from) => self.review_keys(&queue, &from),
            Timer::AckAll(consumer, receipt) => {
                if let Some(consumer) = self.consumer(consumer)
                    && let Ok(stream) = self.stream(&consumer.stream)
                {
                    self.ack_all(&stream, consumer.id, receipt);
                }
            }
            Timer::Queue(name) => self.on_queue_timer(&name),
            Timer::Key(queue, key) => self.on_key_timer(&queue, key),
            Timer::Worker(name) => self.on_worker_timer(name),
            Timer::Schedule(name) => self.on_schedule_timer(&name),
            Timer::Trim(stream) => self.on_trim_timer(&stream),
            Timer::Expire(stream, table, sequence) => self.expire(&stream, table, sequence),
            Timer::Sweep(stream, sweep) => {
                if let Ok(stream) = self.stream(&stream) {
                    self.sweep(&stream, sweep);
                }
            }
            Timer::Forget(key) => {
                if self
                    .view()
                    .read::<(u64, u64)>(&key)
                    .is_some_and(|(_, until)| until <= self.now())
                {
                    self.rows.set(&key, None);
                }
            }
            Timer::Consumer(id) => self.on_consumer_timer(id),
            Timer::Delivery(consumer, sequence) => self.on_delivery_timer(consumer, sequence),
            Timer::Drop(table, from) => self.delete_some(table, &from),
        }
    }

    fn delete_some(&mut self, table: u64, from: &[u8]) {
        let mut keys = Vec::new();
        let mut left = self.work_left();
        let mut rest = None;
        for (key, value) in self.view().range(from..&Key::table(table, u8::MAX)) {
            if left == 0 {
                rest = Some(key);
                break;
            }
            left = left.saturating_sub(super::tx::work(value.len() as u64));
            keys.push(key);
        }
        self.spend(self.work_left() - left);
        keys.iter().for_each(|key| self.rows.set(key, None));
        if let Some(from) = rest {
            self.set_timer(0, Timer::Drop(table, from));
        }
    }
}
