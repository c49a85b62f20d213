//! Queues: their settings, their limits, and which task is next.

use std::{cmp::Reverse, time::Duration};

use minicbor::{Decode, Encode};

use super::{
    lists::List,
    rows::{Key, Row},
    timers::{Alarm, Timer},
    tx::Tx,
};
use crate::{
    error::{Error, require},
    model::{
        queue::{Limits, QueueConfig},
        task::check_name,
    },
};

const MAX_QUEUES: u64 = 50_000;
/// How many tasks may start from other ready lists before a waiting list is served regardless of
/// its priority.
const MAX_SKIPS: u64 = 15;
/// The time after which an empty queue with default settings is deleted, in milliseconds.
const IDLE_MS: u64 = 24 * 3600 * 1000;
/// How far task starts may run ahead of the rate limit.
const BURST_MICROS: u64 = 100_000;

/// A list of ready tasks with the same priority. Each priority has one list for tasks without a
/// key, and another for the first task of each key.
#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Lane {
    #[n(0)] pub(crate) priority: i8,
    #[n(1)] pub(crate) is_keyed: bool,
    #[n(2)] pub(crate) list: List,
    /// The value of the queue's `started` counter when a task last started from this list, or when
    /// the list was created.
    #[n(3)] pub(crate) served: u64,
}

/// The state of a rate limiter: the theoretical arrival time of GCRA, in microseconds.
#[derive(Clone, Copy, Debug, Default, Encode, Decode)]
#[cbor(transparent)]
pub(crate) struct Pace(u64);

impl Pace {
    pub(super) fn charge(&mut self, limits: Limits, now: u64) {
        let micros =
            limits.interval.map(|interval| interval.as_micros().try_into().unwrap_or(u64::MAX));
        self.0 =
            micros.map_or(0, |micros| self.0.max(now.saturating_mul(1000)).saturating_add(micros));
    }

    /// Caps the wait that has built up under an earlier, lower rate limit.
    pub(super) fn cap(&mut self, limits: Limits, now: u64) {
        let mut most = Self(now.saturating_mul(1000).saturating_add(BURST_MICROS));
        most.charge(limits, now);
        self.0 = self.0.min(most.0);
    }

    /// Returns the time from which the next start is allowed, in milliseconds.
    pub(super) fn next(self, limits: Limits) -> u64 {
        limits.interval.map_or(0, |_| self.0.saturating_sub(BURST_MICROS).div_ceil(1000))
    }

    /// Returns when the limiter is fully replenished, in milliseconds.
    pub(super) const fn end(self) -> u64 {
        self.0.div_ceil(1000)
    }
}

#[derive(Clone, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct QueueRow {
    #[n(0)] pub(crate) name: String,
    #[n(1)] pub(crate) config: QueueConfig,
    /// The non-empty lists of ready tasks.
    #[n(2)] pub(crate) lanes: Vec<Lane>,
    #[n(3)] pub(crate) delayed: List,
    #[n(4)] pub(crate) leased: List,
    #[n(5)] pub(crate) dead: List,
    /// The number of tasks in the per-key waiting lists.
    #[n(6)] pub(crate) waiting: u64,
    #[n(7)] pub(crate) pushed: u64,
    #[n(8)] pub(crate) started: u64,
    #[n(9)] pub(crate) completed: u64,
    #[n(10)] pub(crate) failed: u64,
    /// The value of `started` when a task last started ahead of higher-priority tasks, to prevent
    /// starvation.
    #[n(11)] pub(crate) relented: u64,
    #[n(12)] pub(crate) last_push: u64,
    #[n(13)] pub(crate) last_start: u64,
    /// When the pause ends. A timer clears it at that time, so that readers need no clock.
    #[n(14)] pub(crate) paused_until: Option<u64>,
    #[n(15)] pub(crate) is_throttled: bool,
    #[n(16)] pub(crate) pace: Pace,
    #[n(17)] pub(crate) alarm: Alarm,
}

impl Row for QueueRow {
    type Id = String;

    fn key(name: &String) -> Key {
        Key::new(b'q').name(name)
    }
}

impl QueueRow {
    pub(crate) fn ready(&self) -> u64 {
        self.lanes.iter().map(|lane| lane.list.len).sum()
    }

    /// Returns the number of unfinished tasks.
    pub(crate) fn depth(&self) -> u64 {
        self.ready() + self.waiting + self.delayed.len + self.leased.len
    }

    pub(crate) fn is_at_concurrency(&self) -> bool {
        self.config.limits.concurrency.is_some_and(|max| self.leased.len >= max.into())
    }

    /// Returns the ready list from which the next task is taken, ignoring the limits.
    pub(crate) fn next_lane(&self) -> Option<&Lane> {
        let longest = self.lanes.iter().min_by_key(|lane| lane.served)?;
        match self.started - longest.served.max(self.relented) >= MAX_SKIPS {
            true => Some(longest),
            false => self.lanes.iter().max_by_key(|lane| (lane.priority, Reverse(lane.served))),
        }
    }

    /// Returns the ready list whose first task may start now.
    pub(crate) fn startable(&self) -> Option<&Lane> {
        let is_held = self.paused_until.is_some() || self.is_throttled || self.is_at_concurrency();
        self.next_lane().filter(|_| !is_held)
    }

    /// Records the start of a task. Must be called while the task is still in its ready list.
    pub(super) fn note_start(&mut self, id: u64, now: u64) {
        let top = self.lanes.iter().map(|lane| lane.priority).max();
        self.started += 1;
        self.last_start = now;
        if let Some(lane) = self.lanes.iter_mut().find(|lane| lane.list.head == id) {
            lane.served = self.started;
            if Some(lane.priority) < top {
                self.relented = self.started;
            }
        }
        self.pace.charge(self.config.limits, now);
    }
}

impl Tx<'_> {
    /// Runs `change` on a queue, if it exists. The queue is taken out of the cache for the duration
    /// of the call.
    pub(super) fn with_queue<T>(
        &mut self,
        name: &String,
        change: impl FnOnce(&mut Self, &mut QueueRow) -> T,
    ) -> Option<T> {
        let mut queue = self.queues.edit(self.rows, name).take()?;
        let result = change(self, &mut queue);
        self.review_queue(&mut queue);
        *self.queues.edit(self.rows, name) = Some(queue);
        Some(result)
    }

    /// Runs `change` on a queue, creating the queue if necessary.
    pub(super) fn with_new_queue<T>(
        &mut self,
        name: &String,
        change: impl FnOnce(&mut Self, &mut QueueRow) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.queues.get(self.rows, name).is_none() {
            check_name(name)?;
            require(self.meta.queues < MAX_QUEUES, "too many queues: the limit is 50,000")?;
            self.meta.queues += 1;
            let new = QueueRow { name: name.clone(), last_push: self.now(), ..Default::default() };
            self.queues.set(name.clone(), Some(new));
        }
        self.with_queue(name, change).expect("the queue was created above")
    }

    /// Updates the queue's pause and throttle state, and sets its timer for when either next
    /// changes.
    fn review_queue(&mut self, queue: &mut QueueRow) {
        let now = self.now();
        let allowed = queue.pace.next(queue.config.limits);
        queue.paused_until = queue.paused_until.filter(|until| *until > now);
        queue.is_throttled = allowed > now;
        let is_unused = queue.depth() + queue.dead.len == 0;
        let forgotten = (is_unused && queue.config == QueueConfig::default())
            .then(|| queue.last_push.saturating_add(IDLE_MS));
        let due = queue.paused_until.or(queue.is_throttled.then_some(allowed)).or(forgotten);
        if let Some(due) = due.filter(|due| queue.alarm.set(*due)) {
            self.set_timer(due, Timer::Queue(queue.name.clone()));
        }
    }

    pub(super) fn on_queue_timer(&mut self, name: &String) {
        let now = self.now();
        let is_forgotten = |_: &mut Self, queue: &mut QueueRow| {
            queue.alarm.rings(now)
                && queue.depth() + queue.dead.len == 0
                && queue.config == QueueConfig::default()
                && queue.paused_until.is_none()
                && now - queue.last_push >= IDLE_MS
        };
        if self.with_queue(name, is_forgotten) == Some(true) {
            self.queues.set(name.clone(), None);
            self.meta.queues -= 1;
        }
    }

    pub(super) fn configure(&mut self, name: &String, config: QueueConfig) -> Result<(), Error> {
        config.check()?;
        self.with_new_queue(name, |tx, queue| {
            if queue.config.key_limits != config.key_limits && queue.waiting > 0 {
                tx.set_timer(0, Timer::Keys(name.clone(), String::new()));
            }
            if queue.config.limits.interval != config.limits.interval {
                queue.pace = Pace::default();
            }
            queue.config = config;
            Ok(())
        })
    }

    pub(super) fn pause(&mut self, name: &String, duration: Duration) -> Result<(), Error> {
        self.with_new_queue(name, |tx, queue| {
            queue.paused_until = Some(tx.after(duration));
            Ok(())
        })
    }
}
