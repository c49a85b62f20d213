//! The transaction of one command: its cached rows and its remaining work budget.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use super::{
    consumers::{ConsumerRow, Progress},
    lists::KeyRow,
    log::{Log, SubjectRow},
    queues::QueueRow,
    rows::{Cache, META, Meta, Rows, RowsMut},
    streams::StreamRow,
    tasks::TaskRow,
    timers::Timer,
};
use crate::{error::Error, model::queue::WorkerStatus};

/// The work budget of a command. Once it is spent, operations that can stop early do so. Each row
/// costs 1, plus 1 per 4 KiB.
const BUDGET: u64 = 8192;

/// Returns a duration in milliseconds, rounded up.
pub(crate) fn millis(duration: Duration) -> u64 {
    duration.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX)
}

pub(super) struct Tx<'a> {
    pub(super) rows: &'a mut dyn RowsMut,
    pub(super) meta: Meta,
    pub(super) streams: BTreeMap<String, Rc<StreamRow>>,
    pub(super) consumers: BTreeMap<u64, Rc<ConsumerRow>>,
    pub(super) logs: Cache<Log>,
    pub(super) subjects: Cache<SubjectRow>,
    pub(super) progress: Cache<Progress>,
    pub(super) queues: Cache<QueueRow>,
    pub(super) keys: Cache<KeyRow>,
    pub(super) tasks: Cache<TaskRow>,
    pub(super) workers: Cache<WorkerStatus>,
    /// The streams whose first message was removed, so that `Log::first` needs an update.
    pub(super) unsettled_logs: BTreeSet<u64>,
    /// The consumers whose oldest delivery has ended, so that `Progress::floor` needs an update.
    pub(super) unsettled_floors: BTreeSet<u64>,
    /// The timers set by this command, by due time.
    pub(super) timers: BTreeMap<u64, Vec<Timer>>,
    /// Additional keys to signal when the command finishes.
    pub(super) raised: Vec<Vec<u8>>,
    pub(super) spent: u64,
    pub(super) budget: u64,
}

impl<'a> Tx<'a> {
    pub(super) fn begin(rows: &'a mut dyn RowsMut, time: u64) -> Self {
        let mut meta = (rows as &dyn Rows).meta();
        meta.time = meta.time.max(time);
        Self {
            rows,
            meta,
            streams: BTreeMap::new(),
            consumers: BTreeMap::new(),
            logs: Cache::default(),
            subjects: Cache::default(),
            progress: Cache::default(),
            queues: Cache::default(),
            keys: Cache::default(),
            tasks: Cache::default(),
            workers: Cache::default(),
            unsettled_logs: BTreeSet::new(),
            unsettled_floors: BTreeSet::new(),
            timers: BTreeMap::new(),
            raised: Vec::new(),
            spent: 0,
            budget: BUDGET,
        }
    }

    /// Returns the stored rows, without the cached changes.
    pub(super) fn view(&self) -> &dyn Rows {
        self.rows
    }

    pub(super) const fn now(&self) -> u64 {
        self.meta.time
    }

    pub(super) fn after(&self, duration: Duration) -> u64 {
        self.now().saturating_add(millis(duration))
    }

    pub(super) const fn next_serial(&mut self) -> u64 {
        self.meta.serial += 1;
        self.meta.serial
    }

    pub(super) const fn spend(&mut self, work: u64) {
        self.spent += work;
    }

    pub(super) const fn work_left(&self) -> u64 {
        self.budget.saturating_sub(self.spent)
    }

    /// Rejects an expensive operation that can't stop early, if the command is already far over its
    /// budget.
    pub(super) const fn check_work(&self) -> Result<(), Error> {
        if self.spent > 16 * BUDGET { Err(Error::Busy) } else { Ok(()) }
    }

    /// Checks that `bytes` more fit within the quota.
    pub(super) const fn check_room(&self, bytes: u64) -> Result<(), Error> {
        if self.meta.size + bytes > self.meta.quota { Err(Error::NoSpace) } else { Ok(()) }
    }

    pub(super) fn finish(mut self, raise: &mut dyn FnMut(&[u8])) {
        let logs = std::mem::take(&mut self.unsettled_logs);
        let consumers = std::mem::take(&mut self.unsettled_floors);
        logs.into_iter().for_each(|stream| self.settle_log(stream));
        consumers.into_iter().for_each(|consumer| self.settle_floor(consumer));
        let due = self.meta.next_due;
        self.write_timers();
        if self.meta.next_due < due || !self.meta.unplanned.is_empty() {
            raise(super::MAINTENANCE);
        }
        self.logs.flush(self.rows, |key, _| raise(key));
        self.progress.flush(self.rows, |key, _| raise(key));
        self.queues.flush(self.rows, |key, _| raise(key));
        self.tasks.flush(self.rows, |key, row| {
            if row.is_none_or(|row| row.task.state.is_final()) {
                raise(key);
            }
        });
        self.subjects.flush(self.rows, |_, _| {});
        self.keys.flush(self.rows, |_, _| {});
        self.workers.flush(self.rows, |_, _| {});
        self.raised.iter().for_each(|key| raise(key));
        self.rows.write(META, &self.meta);
    }
}

/// Returns the work cost of a row of this size.
pub(crate) const fn work(bytes: u64) -> u64 {
    1 + bytes / 4096
}
