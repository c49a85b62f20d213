//! Dedicated logs: each has its own thread, so that its writes never queue behind others.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::{log::LogFile, queue::Worker, writer::Shared};

/// A log written by its own thread rather than by the storage thread.
pub(crate) struct DedicatedLog {
    file: Arc<Mutex<LogFile>>,
    pub(crate) worker: Worker,
}

fn lock(file: &Mutex<LogFile>) -> MutexGuard<'_, LogFile> {
    file.lock().unwrap_or_else(PoisonError::into_inner)
}

impl DedicatedLog {
    pub(crate) fn start(
        shared: &Arc<Shared>,
        file: LogFile,
        queue: usize,
    ) -> std::io::Result<Self> {
        let file = Arc::new(Mutex::new(file));
        let (shared, own) = (Arc::clone(shared), Arc::clone(&file));
        let worker = Worker::start("aether-log", queue, move |queue| {
            queue.run(std::time::Duration::MAX, |group| shared.commit_log(&mut lock(&own), group));
            shared.finish_log(&mut lock(&own));
        })?;
        Ok(Self { file, worker })
    }

    pub(crate) fn file(&self) -> MutexGuard<'_, LogFile> {
        lock(&self.file)
    }
}
