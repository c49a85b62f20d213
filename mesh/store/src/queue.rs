//! Queues: batches that wait for the thread that writes them, and who waits for those.
//!
//! While one group is being written, the next one gathers; the more writers, the larger the groups,
//! and each costs one sync. (Group commit: DeWitt et al., "Implementation Techniques for Main
//! Memory Database Systems", 1984.)
//!
//! A batch that [waits for room](Batch::wait_for_room) stays at the head of its queue while the
//! disk is full, and what comes behind it waits with it or is refused: commits never change places.

use std::{
    mem,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use crate::{Batch, CommitError, Durability, ticket::Done};

/// A group ends with the batch that reaches one of these.
const MAX_GROUP: usize = 1024;
const MAX_GROUP_BYTES: u64 = 8 << 20;

/// How often it is looked whether the disk has room again.
const LOOK: Duration = Duration::from_millis(200);

/// How long a store that closes waits for a thread that was given up.
const LAST_WAIT: Duration = Duration::from_secs(1);

pub(crate) struct Job {
    pub(crate) batch: Batch,
    pub(crate) durability: Durability,
    pub(crate) done: Done,
}

/// Batches that are written together.
#[derive(Default)]
pub(crate) struct Group {
    pub(crate) batches: Vec<Batch>,
    /// Bytes of keys, values and records.
    pub(crate) bytes: u64,
    /// Whether one of them is to be synced.
    pub(crate) sync: bool,
    waiting: Vec<Done>,
}

impl Group {
    fn push(&mut self, job: Job) {
        self.bytes += job.batch.bytes;
        self.sync |= job.durability == Durability::Synced;
        self.batches.push(job.batch);
        self.waiting.push(job.done);
    }

    /// Commits never change places, so one that may use the reserve takes the others with it.
    pub(crate) fn uses_reserve(&self) -> bool {
        self.batches.iter().any(|batch| batch.uses_reserve)
    }

    const fn is_full(&self) -> bool {
        self.batches.len() >= MAX_GROUP || self.bytes >= MAX_GROUP_BYTES
    }
}

/// What is being written.
struct Writing {
    waiting: Vec<Done>,
    /// How often it was seen not to be done.
    looks: u32,
    is_given_up: bool,
}

/// A queue, as its thread sees it, and who watches over that.
pub(crate) struct Queue {
    jobs: Mutex<Receiver<Job>>,
    writing: Mutex<Option<Writing>>,
    /// Whether nothing will come any more: then nothing waits for room.
    is_closing: AtomicBool,
}

/// The end of a queue that takes batches, and the thread at the other.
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
    /// Starts a thread, which has the queue until that is closed.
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

    /// Closes the queue, and waits until all that is in it is written. A thread that was given up
    /// may hang for ever: it is left behind, with the data folder locked.
    pub(crate) fn end(self) {
        self.queue.is_closing.store(true, Relaxed);
        drop(self.jobs);
        let mut given_up = None;
        while !self.thread.is_finished() {
            if self.queue.is_given_up() && given_up.get_or_insert_with(now).elapsed() > LAST_WAIT {
                tracing::error!("the store's folder stays locked until this process ends");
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
    /// Has group after group written, until the queue is closed and empty.
    pub(crate) fn run(&self, mut write: impl FnMut(&mut Group) -> Result<(), CommitError>) {
        let mut kept = Group::default();
        while let Some(mut group) = self.next(kept) {
            let waiting = mem::take(&mut group.waiting);
            *lock(&self.writing) = Some(Writing { waiting, looks: 0, is_given_up: false });
            let result = write(&mut group);
            let written = lock(&self.writing).take();
            // None are left if they were told that it takes too long.
            let waiting = written.map(|written| written.waiting).unwrap_or_default();
            let is_full = matches!(result, Err(CommitError::DiskFull { .. }));
            let durability = if group.sync { Durability::Synced } else { Durability::Buffered };
            kept = Group::default();
            for (batch, done) in group.batches.into_iter().zip(waiting) {
                if is_full && batch.waits_for_room && !self.is_closing.load(Relaxed) {
                    kept.push(Job { batch, durability, done });
                } else {
                    // Nobody may be waiting.
                    let _ = done.send(result.clone());
                }
            }
        }
    }

    /// What is to be written next: what waits for room, and what has come since.
    fn next(&self, mut group: Group) -> Option<Group> {
        let jobs = lock(&self.jobs);
        let waits = !group.batches.is_empty();
        if waits {
            thread::sleep(LOOK);
        } else {
            group.push(jobs.recv().ok()?);
        }
        // Whoever comes while others wait for room hears of it, or waits with them.
        while (waits || !group.is_full())
            && let Ok(job) = jobs.try_recv()
        {
            group.push(job);
        }
        Some(group)
    }

    /// Looks at the group that is being written: how often it has been by now. Not how long it
    /// takes, as a process that is stopped for a while does nothing wrong.
    pub(crate) fn look(&self) -> u32 {
        lock(&self.writing).as_mut().map_or(0, |writing| {
            writing.looks += 1;
            writing.looks
        })
    }

    fn is_given_up(&self) -> bool {
        lock(&self.writing).as_ref().is_some_and(|writing| writing.is_given_up)
    }

    /// Tells all who wait that it is in vain, though the thread hangs.
    pub(crate) fn give_up(&self, why: &CommitError) {
        let mut waiting = Vec::new();
        if let Some(writing) = &mut *lock(&self.writing) {
            writing.is_given_up = true;
            waiting.append(&mut writing.waiting);
        }
        // While the thread writes it doesn't hold the queue.
        if let Ok(jobs) = self.jobs.try_lock() {
            waiting.extend(jobs.try_iter().map(|job| job.done));
        }
        for done in waiting {
            let _ = done.send(Err(why.clone()));
        }
    }
}
