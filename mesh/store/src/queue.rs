//! Commit queues: the batches awaiting their writer thread, and the callers awaiting the results.
//!
//! While one group is being written, the next accumulates. More writers make larger groups, and
//! each group costs one sync. (Group commit: DeWitt et al., "Implementation Techniques for Main
//! Memory Database Systems", 1984.)
//!
//! A batch that [waits for disk space](Batch::wait_for_room) stays at the head of its queue while
//! the disk is full. Later batches wait with it or are rejected, so commits are never reordered.

use std::{
    mem,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use crate::{Batch, CommitError, Durability, ticket::TicketSender};

/// Limits on the number of batches and bytes in one group commit. The batch that reaches either
/// limit is the group's last.
const MAX_GROUP: usize = 1024;
const MAX_GROUP_BYTES: u64 = 8 << 20;

/// Interval between retries while the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// How long a closing store waits for a writer thread that the watchdog has found to be hung.
const JOIN_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Job {
    pub(crate) batch: Batch,
    pub(crate) durability: Durability,
    pub(crate) done: TicketSender,
    /// Counts the job in the store's [`Usage`](crate::Usage), until a group takes it.
    pub(crate) place: Option<Arc<()>>,
}

/// Batches that are written together.
#[derive(Default)]
pub(crate) struct Group {
    pub(crate) batches: Vec<Batch>,
    /// Total bytes of keys, values and records.
    pub(crate) bytes: u64,
    /// Whether any of the batches requires a sync.
    pub(crate) sync: bool,
    waiting: Vec<TicketSender>,
}

impl Group {
    fn push(&mut self, job: Job) {
        self.bytes += job.batch.bytes;
        self.sync |= job.durability == Durability::Synced;
        self.batches.push(job.batch);
        self.waiting.push(job.done);
        drop(job.place);
    }

    /// Whether any batch may use the reserved disk space. If so, the whole group may, as commits
    /// are never reordered.
    pub(crate) fn uses_reserve(&self) -> bool {
        self.batches.iter().any(|batch| batch.uses_reserve)
    }

    const fn is_full(&self) -> bool {
        self.batches.len() >= MAX_GROUP || self.bytes >= MAX_GROUP_BYTES
    }
}

/// The state of the group being written.
struct ActiveWrite {
    waiting: Vec<TicketSender>,
    /// Number of watchdog ticks since the write started.
    ticks: u32,
    is_abandoned: bool,
}

/// The receiving side of a queue, shared by its writer thread and the watchdog.
pub(crate) struct Queue {
    jobs: Mutex<Receiver<Job>>,
    writing: Mutex<Option<ActiveWrite>>,
    /// Whether the queue is closing, in which case no batch waits for disk space.
    is_closing: AtomicBool,
}

/// The sending side of a queue, and its writer thread.
pub(crate) struct Worker {
    jobs: SyncSender<Job>,
    queue: Arc<Queue>,
    thread: JoinHandle<()>,
}

#[expect(clippy::disallowed_methods, reason = "a driver owns the clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Worker {
    /// Starts a thread that serves the queue until it is closed.
    pub(crate) fn start(
        name: &str,
        len: usize,
        run: impl FnOnce(&Queue) + Send + 'static,
    ) -> std::io::Result<Self> {
        let (jobs, waiting) = sync_channel(len.max(1));
        let queue = Arc::new(Queue {
            jobs: Mutex::new(waiting),
            writing: Mutex::default(),
            is_closing: AtomicBool::default(),
        });
        let own = Arc::clone(&queue);
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || run(&own))?;
        Ok(Self { jobs, queue, thread })
    }

    pub(crate) const fn jobs(&self) -> &SyncSender<Job> {
        &self.jobs
    }

    pub(crate) const fn queue(&self) -> &Arc<Queue> {
        &self.queue
    }

    /// Closes the queue and waits until it is drained. A thread that the watchdog has given up on
    /// may hang forever, so it is detached, leaving the data folder locked.
    pub(crate) fn stop(self) {
        self.queue.is_closing.store(true, Relaxed);
        drop(self.jobs);
        let mut abandoned = None;
        while !self.thread.is_finished() {
            if self.queue.is_abandoned()
                && abandoned.get_or_insert_with(now).elapsed() > JOIN_TIMEOUT
            {
                tracing::error!(
                    "timed out waiting for a store thread: the folder stays locked until this \
                     process exits"
                );
                return;
            }
            thread::sleep(Duration::from_millis(1));
        }
        if self.thread.join().is_err() {
            tracing::error!("a thread of the store panicked");
        }
    }
}

impl Queue {
    /// Calls `write` for each group, until the queue is closed and empty. After each `idle` time
    /// without a commit, the group is empty.
    pub(crate) fn run(
        &self,
        idle: Duration,
        mut write: impl FnMut(&mut Group) -> Result<(), CommitError>,
    ) {
        let mut kept = Group::default();
        while let Some(mut group) = self.next(kept, idle) {
            let waiting = mem::take(&mut group.waiting);
            *lock(&self.writing) = Some(ActiveWrite { waiting, ticks: 0, is_abandoned: false });
            let result = write(&mut group);
            let written = lock(&self.writing).take();
            // No waiters are left if the watchdog has already failed them.
            let waiting = written.map(|written| written.waiting).unwrap_or_default();
            let is_full = matches!(result, Err(CommitError::DiskFull { .. }));
            let durability = if group.sync { Durability::Synced } else { Durability::Buffered };
            kept = Group::default();
            for (batch, done) in group.batches.into_iter().zip(waiting) {
                if is_full && batch.waits_if_full && !self.is_closing.load(Relaxed) {
                    kept.push(Job { batch, durability, done, place: None });
                } else {
                    // The ticket may have been dropped.
                    let _ = done.send(result.clone());
                }
            }
        }
    }

    /// Returns the next group: the batches waiting for disk space, then any new ones.
    fn next(&self, mut group: Group, idle: Duration) -> Option<Group> {
        let jobs = lock(&self.jobs);
        let waits = !group.batches.is_empty();
        if waits {
            thread::sleep(RETRY_INTERVAL);
        } else {
            match jobs.recv_timeout(idle) {
                Ok(job) => group.push(job),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return None,
            }
        }
        // While the disk is full, drain the queue, so that each new batch fails or waits too.
        while (waits || !group.is_full())
            && let Ok(job) = jobs.try_recv()
        {
            group.push(job);
        }
        Some(group)
    }

    /// Increments the number of watchdog ticks that the current write has taken, and returns it.
    /// Ticks are used instead of elapsed time, so that a suspended process doesn't time out.
    pub(crate) fn tick(&self) -> u32 {
        lock(&self.writing).as_mut().map_or(0, |writing| {
            writing.ticks += 1;
            writing.ticks
        })
    }

    fn is_abandoned(&self) -> bool {
        lock(&self.writing).as_ref().is_some_and(|writing| writing.is_abandoned)
    }

    /// Fails all waiting commits on behalf of the hung writer thread.
    pub(crate) fn abandon(&self, why: &CommitError) {
        let mut waiting = Vec::new();
        if let Some(writing) = &mut *lock(&self.writing) {
            writing.is_abandoned = true;
            waiting.append(&mut writing.waiting);
        }
        // The thread doesn't hold this lock while it writes.
        if let Ok(jobs) = self.jobs.try_lock() {
            waiting.extend(jobs.try_iter().map(|job| job.done));
        }
        for done in waiting {
            let _ = done.send(Err(why.clone()));
        }
    }
}
