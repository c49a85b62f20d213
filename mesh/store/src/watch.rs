//! The watch over a store's threads.
//!
//! A disk, a network file system or the engine can hang without an error, and then whoever waits
//! for a commit waits for ever. So it is looked how long each commit takes: after some seconds the
//! log says it, and after a minute the commit has failed, and with it the store, as after a failed
//! sync: nobody can know what is on the disk. So has a store whose files were deleted under it.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        mpsc::{RecvTimeoutError, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use crate::{Faults, WriteError, folder, queue::Queue, writer::Shared};

/// How long a commit may take.
const PATIENCE: Duration = Duration::from_secs(60);

/// How often it is looked in that time, and at which look the log says something.
const LOOKS: u32 = 12;
const WARNING: u32 = 2;

/// Likewise while all tables of a large keyspace are merged.
const MERGING: u32 = 30 * LOOKS;

/// Looks at all queues of a store.
pub(crate) struct Watch {
    queues: Arc<Mutex<Vec<Arc<Queue>>>>,
    /// Closed when the store closes.
    ends: SyncSender<()>,
    thread: JoinHandle<()>,
}

fn lock(queues: &Mutex<Vec<Arc<Queue>>>) -> MutexGuard<'_, Vec<Arc<Queue>>> {
    queues.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Watch {
    pub(crate) fn start(shared: &Arc<Shared>) -> std::io::Result<Self> {
        let (shared, queues) = (Arc::clone(shared), Arc::<Mutex<_>>::default());
        let (watched, (ends, ended)) = (Arc::clone(&queues), sync_channel::<()>(0));
        let patience = shared.faults().and_then(Faults::patience).unwrap_or(PATIENCE);
        // The program may change its working folder.
        let path = std::path::absolute(shared.folder.path())?;
        let watch = move || {
            while ended.recv_timeout(patience / LOOKS) == Err(RecvTimeoutError::Timeout) {
                if shared.poisoned().is_ok() && folder::is_gone(&path) {
                    shared.fail(WriteError::Gone { path: path.clone() });
                }
                for queue in lock(&watched).iter() {
                    look(&shared, queue, patience);
                }
            }
        };
        let thread = thread::Builder::new().name("aether-watch".to_owned()).spawn(watch)?;
        Ok(Self { queues, ends, thread })
    }

    pub(crate) fn add(&self, queue: &Arc<Queue>) {
        lock(&self.queues).push(Arc::clone(queue));
    }

    pub(crate) fn end(self) {
        drop(self.ends);
        if self.thread.join().is_err() {
            tracing::error!("the watch over the store panicked");
        }
    }
}

fn look(shared: &Shared, queue: &Queue, patience: Duration) {
    let looks = queue.look();
    if looks == WARNING {
        tracing::warn!("a commit takes seconds: the disk hangs, or has too much to do");
    } else if looks > if shared.is_held_by_merge() { MERGING } else { LOOKS } {
        let why = match shared.poisoned() {
            Err(why) => why,
            Ok(()) => shared.fail(WriteError::Hangs { since: patience }),
        };
        queue.give_up(&why);
    }
}
