//! The worker registry. It is informational only: leases don't depend on it.

use super::{
    leases::MAX_QUEUES,
    op::Demand,
    rows::{Key, Row},
    timers::Timer,
    tx::Tx,
};
use crate::{
    error::{Error, Kind, missing, require},
    model::{
        queue::{Signal, WorkerStatus},
        task::check_name,
    },
};

/// The maximum number of registered workers. Further workers can lease tasks, but aren't listed.
const MAX_WORKERS: u64 = 65_536;
/// How long a worker stays registered after it was last seen.
const TIMEOUT_MS: u64 = 60_000;

impl Row for WorkerStatus {
    type Id = String;

    fn key(name: &String) -> Key {
        Key::new(b'w').name(name)
    }
}

impl Tx<'_> {
    /// Marks a worker as alive, and returns its entry unless the registry is full.
    fn mark_seen(&mut self, name: &String) -> Option<&mut WorkerStatus> {
        let now = self.now();
        if self.workers.get(self.rows, name).is_none() && self.meta.workers < MAX_WORKERS {
            let new =
                WorkerStatus { name: name.clone(), alarm: now + TIMEOUT_MS, ..Default::default() };
            self.set_timer(new.alarm, Timer::Worker(name.clone()));
            self.workers.set(name.clone(), Some(new));
            self.meta.workers += 1;
        }
        let worker = self.workers.edit(self.rows, name).as_mut()?;
        worker.seen = now;
        Some(worker)
    }

    pub(super) fn note_lease(&mut self, demand: &Demand) {
        if let Some(worker) = self.mark_seen(&demand.worker) {
            worker.last_lease = Some(worker.seen);
            worker.queues.clone_from(&demand.queues);
        }
    }

    pub(super) fn beat(
        &mut self,
        name: &String,
        queues: Vec<String>,
        about: String,
    ) -> Result<Signal, Error> {
        let reason = "heartbeat too large: the limits are 1,024 queues and a 1 KiB description";
        require(queues.len() <= MAX_QUEUES && about.len() <= 1024, reason)?;
        queues.iter().chain([name]).try_for_each(|name| check_name(name))?;
        let Some(worker) = self.mark_seen(name) else { return Ok(Signal::Run) };
        if !queues.is_empty() {
            worker.queues = queues;
        }
        if worker.about != about {
            // A new process is using the same worker name, so the signal meant for the old process
            // no longer applies.
            worker.about = about;
            worker.signal = Signal::Run;
        }
        Ok(worker.signal)
    }

    pub(super) fn signal(&mut self, name: &String, signal: Signal) -> Result<(), Error> {
        let worker = self.workers.edit(self.rows, name).as_mut();
        worker.ok_or_else(|| missing(Kind::Worker, name))?.signal = signal;
        Ok(())
    }

    pub(super) fn on_worker_timer(&mut self, name: String) {
        let now = self.meta.time;
        let place = self.workers.edit(self.rows, &name);
        let Some(worker) = place.as_mut().filter(|worker| worker.alarm <= now) else { return };
        worker.alarm = worker.seen + TIMEOUT_MS;
        match worker.alarm {
            due if due > now => self.set_timer(due, Timer::Worker(name)),
            _ => {
                *place = None;
                self.meta.workers -= 1;
            }
        }
    }
}
