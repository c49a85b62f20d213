//! The watchdog for a store's writer threads.
//!
//! A disk, a network file system or the engine can hang without an error, which would block commits
//! forever. The watchdog logs a warning when a commit takes several seconds. After a minute it
//! fails the commit and poisons the store, as a failed sync does, since the state of the disk is
//! unknown. It also poisons a store whose files were deleted.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        mpsc::{RecvTimeoutError, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use crate::{Faults, WriteError, queue::Queue, writer::Shared};

/// Maximum duration of a commit.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of ticks per commit timeout, and the tick at which a warning is logged.
const MAX_TICKS: u32 = 12;
const WARNING_TICK: u32 = 2;

/// The tick limit while a commit waits for the full compaction of a large keyspace.
const MAX_COMPACTION_TICKS: u32 = 30 * MAX_TICKS;

/// A thread that monitors all queues of a store.
pub(crate) struct Watchdog {
    queues: Arc<Mutex<Vec<Arc<Queue>>>>,
    /// Closed when the store closes.
    shutdown: SyncSender<()>,
    thread: JoinHandle<()>,
}

fn lock(queues: &Mutex<Vec<Arc<Queue>>>) -> MutexGuard<'_, Vec<Arc<Queue>>> {
    queues.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Watchdog {
    pub(crate) fn start(shared: &Arc<Shared>) -> std::io::Result<Self> {
        let (shared, queues) = (Arc::clone(shared), Arc::<Mutex<_>>::default());
        let (watched, (shutdown, stopped)) = (Arc::clone(&queues), sync_channel::<()>(0));
        let timeout = shared.faults().and_then(Faults::timeout).unwrap_or(COMMIT_TIMEOUT);
        // The program may change its working directory.
        let path = std::path::absolute(shared.folder.path())?;
        let watch = move || {
            while stopped.recv_timeout(timeout / MAX_TICKS) == Err(RecvTimeoutError::Timeout) {
                if shared.check_poison().is_ok() && shared.folder.is_gone(&path) {
                    shared.fail(WriteError::Gone { path: path.clone() });
                }
                for queue in lock(&watched).iter() {
                    check_queue(&shared, queue, timeout);
                }
            }
        };
        let thread = thread::Builder::new().name("aether-watch".to_owned()).spawn(watch)?;
        Ok(Self { queues, shutdown, thread })
    }

    pub(crate) fn add(&self, queue: &Arc<Queue>) {
        lock(&self.queues).push(Arc::clone(queue));
    }

    pub(crate) fn stop(self) {
        drop(self.shutdown);
        if self.thread.join().is_err() {
            tracing::error!("the store's watchdog thread panicked");
        }
    }
}

fn check_queue(shared: &Shared, queue: &Queue, timeout: Duration) {
    let ticks = queue.tick();
    if ticks == WARNING_TICK {
        tracing::warn!("a commit is taking several seconds: the disk is stalled or overloaded");
    } else if ticks > if shared.is_awaiting_compaction() { MAX_COMPACTION_TICKS } else { MAX_TICKS }
    {
        let why = match shared.check_poison() {
            Err(why) => why,
            Ok(()) => shared.fail(WriteError::Hangs { since: timeout }),
        };
        queue.abandon(&why);
    }
}
