//! Cuts: all that an open store holds at one moment, for backups.

use std::{
    fs::{self, File},
    io::{self, Read as _, Take},
    path::Path,
    sync::{Mutex, MutexGuard, PoisonError, mpsc as blocking},
    time::Duration,
};

use futures::{StreamExt as _, channel::mpsc};

use crate::{
    CopyError, Keyspace, Snapshot, Store,
    dedicated_log::DedicatedLog,
    folder::{LOGS, is_name},
    log::LogFile,
    segments,
};

/// How long a cut waits for deferred writes, which a full disk can hold up indefinitely.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// A state that a crash could have left, with every commit that was acknowledged before
/// [`Store::cut`]. Later commits don't change it. It keeps the store open.
///
/// To restore it, put the rows into a new store, and the files into that store's folder before
/// any of its logs is opened.
#[derive(Debug)]
#[non_exhaustive]
pub struct Cut {
    /// The rows.
    pub snapshot: Snapshot,
    /// All keyspaces, to be read through the snapshot.
    pub keyspaces: Vec<Keyspace>,
    /// The logs and segments, by their paths in the store's folder, with `/` as the separator.
    pub files: Vec<(String, Take<File>)>,
}

/// The requests of cuts to a writer that defers its commits: see [`Store::flush_requests`].
#[derive(Debug)]
pub struct FlushRequests(mpsc::Receiver<FlushRequest>);

impl FlushRequests {
    /// Waits until a cut is about to be taken. Cancel safe.
    pub async fn next(&mut self) -> FlushRequest {
        match self.0.next().await {
            Some(request) => request,
            None => std::future::pending().await,
        }
    }
}

/// Holds up a cut until it is dropped. Drop it once the deferred writes are acknowledged.
#[derive(Debug)]
pub struct FlushRequest {
    _waiting: blocking::Sender<()>,
}

/// The writers that defer their commits.
#[derive(Debug, Default)]
pub(crate) struct DeferringWriters(Mutex<Vec<mpsc::Sender<FlushRequest>>>);

impl DeferringWriters {
    /// Returns the writers that are still running.
    fn running(&self) -> MutexGuard<'_, Vec<mpsc::Sender<FlushRequest>>> {
        let mut writers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        writers.retain(|writer| !writer.is_closed());
        writers
    }

    /// Asks each writer to flush, and waits for all of them.
    fn flush(&self) {
        let (waiting, flushed) = blocking::channel();
        for writer in self.running().iter() {
            // A new sender always has a free slot, so only a writer that has stopped is missed.
            let _ = writer.clone().try_send(FlushRequest { _waiting: waiting.clone() });
        }
        drop(waiting);
        if flushed.recv_timeout(FLUSH_TIMEOUT) == Err(blocking::RecvTimeoutError::Timeout) {
            tracing::warn!(
                "deferred writes were not flushed within {FLUSH_TIMEOUT:?}, so the backup may lack \
                 them: check the disk, and take another"
            );
        }
    }
}

impl Store {
    /// Subscribes a writer that acknowledges changes before it commits them, so that cuts can ask
    /// it to commit them first.
    pub fn flush_requests(&self) -> FlushRequests {
        let (writer, requests) = mpsc::channel(0);
        self.inner.deferring.running().push(writer);
        FlushRequests(requests)
    }

    /// Takes a cut, after waiting up to ten seconds for [deferred writes](Self::flush_requests).
    /// Commits wait while the logs and segments are opened, but not while they are read: a log is
    /// only ever appended to or replaced, so an open file and its length suffice.
    ///
    /// # Errors
    /// A file or keyspace can't be opened.
    pub fn cut(&self) -> Result<Cut, CopyError> {
        self.inner.deferring.flush();
        let path = self.inner.shared.folder.logs();
        let (snapshot, files) = {
            // With every writer held, no log can rely on rows that the snapshot lacks, and no row
            // on records that the files lack.
            let disk = self.inner.shared.disk();
            let dedicated = self.inner.dedicated();
            let held: Vec<_> = dedicated.iter().map(DedicatedLog::file).collect();
            let open: Vec<_> = disk.logs.iter().chain(held.iter().map(|log| &**log)).collect();
            (self.snapshot(), open_logs(&path, &open))
        };
        let files = files.map_err(|source| CopyError::Io { path, source })?;
        let names = self.keyspaces();
        let keyspaces = names.iter().map(|name| self.keyspace(name)).collect::<Result<_, _>>()?;
        Ok(Cut { snapshot, keyspaces, files })
    }

    /// Returns the names of all existing logs.
    ///
    /// # Errors
    /// Their folder can't be read.
    pub fn logs(&self) -> Result<Vec<String>, CopyError> {
        let path = self.inner.shared.folder.logs();
        stems(&path, "log").map_err(|source| CopyError::Io { path, source })
    }
}

/// Returns the names of the logs that have a file or folder with this extension.
fn stems(folder: &Path, extension: &str) -> io::Result<Vec<String>> {
    let mut stems = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let parts = name.to_str().and_then(|name| name.rsplit_once('.'));
        let parts = parts.filter(|(stem, found)| *found == extension && is_name(stem));
        stems.extend(parts.map(|(stem, _)| stem.to_owned()));
    }
    Ok(stems)
}

fn open_logs(folder: &Path, open: &[&LogFile]) -> io::Result<Vec<(String, Take<File>)>> {
    let mut names: Vec<_> = stems(folder, "log")?.iter().map(|log| format!("{log}.log")).collect();
    for log in stems(folder, segments::EXTENSION)? {
        let name = format!("{log}.{}", segments::EXTENSION);
        let numbers = segments::numbers(&folder.join(&name))?;
        names.extend(numbers.iter().map(|number| format!("{name}/{number}")));
    }
    let mut files = Vec::new();
    for name in names {
        let path = folder.join(&name);
        let file = match File::open(&path) {
            // A segment that was pruned just now.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => file?,
        };
        // The zeros after a preallocated log's last record are about to be overwritten.
        let end = open.iter().find(|log| log.path() == path).map(|log| log.end());
        let len = file.metadata()?.len().min(end.unwrap_or(u64::MAX));
        files.push((format!("{LOGS}/{name}"), file.take(len)));
    }
    Ok(files)
}
