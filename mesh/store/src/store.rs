//! The store handle and its options.

use std::{
    fmt,
    path::Path,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::{SyncSender, TrySendError},
    },
};

use crate::{
    Batch, CloseWaiter, CommitError, Durability, Faults, Keyspace, Log, LogError, Marker,
    OpenError, Opened, Snapshot, Stats, Ticket, Usage,
    cut::DeferringWriters,
    dedicated_log::DedicatedLog,
    engine,
    folder::{Folder, State, is_name},
    log::{LogFile, MARKER},
    queue::{Job, Queue, Worker},
    read,
    synced::Note,
    throttle::Throttle,
    watchdog::Watchdog,
    writer::{self, Settings, Shared},
};

/// The resource limits of a store. The defaults let fifty stores share one machine.
#[derive(Clone, Debug)]
pub struct Options {
    /// Size of the block cache, in bytes. 16 MiB by default.
    pub cache: u64,
    /// Bytes that each keyspace buffers in memory before flushing a table. Memory use can quadruple
    /// while flushes are pending, and quadruple again while compaction lags. A smaller buffer saves
    /// memory, a larger one saves writes. 8 MiB by default.
    pub write_buffer: u64,
    /// Number of flush threads, in addition to the storage thread and the compaction thread. 1 by
    /// default.
    pub workers: usize,
    /// Maximum number of open table files; at least 10. 64 by default.
    pub max_open_files: usize,
    /// Batches that can queue for the storage thread before writers block. 256 by default.
    pub queue: usize,
    /// Disk space in bytes that commits leave free, so that the engine can still compact. 64 MiB by
    /// default.
    pub reserve: u64,
    /// Fault injection, for tests. None by default.
    pub faults: Option<Faults>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            cache: 16 << 20,
            write_buffer: 8 << 20,
            workers: 1,
            max_open_files: 64,
            queue: 256,
            reserve: 64 << 20,
            faults: None,
        }
    }
}

/// An error opening a keyspace.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyspaceError {
    /// The name is invalid: it needs 1 to 128 of `a-z 0-9 . _ -`, and no leading dot.
    #[error(
        "invalid keyspace name {name:?}: expected 1 to 128 characters from a-z 0-9 . _ -, not \
         starting with a dot"
    )]
    Name {
        /// The name.
        name: String,
    },
    /// The engine can't create the keyspace.
    #[error("the storage engine failed to create keyspace {name}")]
    Engine {
        /// The name.
        name: String,
        /// The engine's error.
        #[source]
        source: fjall::Error,
    },
}

/// An open data folder: its keyspaces and logs, one storage thread and one lock.
///
/// Cloning is cheap. Dropping the last clone, keyspace, log, snapshot or scan blocks while the
/// store drains its queue, syncs buffered data and closes. To learn whether that sync succeeds,
/// first commit an empty batch as [`Durability::Synced`].
#[derive(Clone, Debug)]
pub struct Store {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) id: u64,
    /// Taken when the store closes.
    running: Option<(Worker, Watchdog)>,
    dedicated: Mutex<Vec<DedicatedLog>>,
    /// Capacity of each writer thread's queue, in batches.
    queue: usize,
    /// Each job in the storage thread's queue holds a clone.
    places: Arc<()>,
    pub(crate) shared: Arc<Shared>,
    /// Serializes low-priority commits. Holds the store's sync count at the end of the last such
    /// commit.
    pub(crate) low_priority: Mutex<u64>,
    pub(crate) deferring: DeferringWriters,
    trimmed: u64,
}

impl Store {
    /// Opens the store in a data folder. A missing folder is created, readable only by its owner;
    /// an empty one is initialized.
    pub fn open(path: impl AsRef<Path>, options: Options) -> Result<Self, OpenError> {
        let (folder, state) = Folder::open(path.as_ref(), options.faults.clone(), None)?;
        if state != State::Unfinished {
            engine::check_complete(&folder)?;
        }
        Self::start((folder, state), &options)
    }

    /// Opens a non-durable store, for nodes that always start from scratch. It runs the same engine
    /// in a folder under the system's temporary directory, which is removed on close (but left
    /// behind if the process is killed). It never syncs, so [`Durability::Synced`] is the same as
    /// [`Durability::Buffered`].
    pub fn temporary(options: Options) -> Result<Self, OpenError> {
        let temporary = crate::files::temporary_dir("aether-");
        let temporary =
            temporary.map_err(|source| OpenError::Io { path: std::env::temp_dir(), source })?;
        let path = temporary.path().to_owned();
        Self::start(Folder::open(&path, options.faults.clone(), Some(temporary))?, &options)
    }

    /// Starts the store on the folder's existing content.
    pub(crate) fn start(
        (folder, state): (Folder, State),
        options: &Options,
    ) -> Result<Self, OpenError> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let settings = Settings {
            faults: options.faults.clone(),
            reserve: options.reserve,
            temporary: folder.is_temporary(),
        };
        let path = folder.path().to_owned();
        let (db, progress, trimmed) = engine::open(&folder, options)?;
        if state != State::Finished {
            folder.finish()?;
        }
        let shared = Arc::new(Shared::new(db, progress, folder, settings));
        let running = Self::spawn_threads(&shared, options);
        let running = running.map_err(|source| OpenError::Io { path, source })?;
        let inner = Inner {
            id: NEXT.fetch_add(1, Relaxed),
            running: Some(running),
            dedicated: Mutex::default(),
            queue: options.queue,
            shared,
            places: Arc::default(),
            low_priority: Mutex::default(),
            deferring: DeferringWriters::default(),
            trimmed,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Starts the storage thread and its watchdog.
    fn spawn_threads(
        shared: &Arc<Shared>,
        options: &Options,
    ) -> std::io::Result<(Worker, Watchdog)> {
        let throttle = Throttle::start(shared, options)?;
        let storage = Arc::clone(shared);
        let run = move |queue: &Queue| writer::run(&storage, queue, throttle);
        let worker = Worker::start("aether-store", options.queue, run)?;
        let watchdog = Watchdog::start(shared)?;
        watchdog.add(worker.queue());
        Ok((worker, watchdog))
    }

    /// Opens a keyspace, creating it if needed. Each has its own files and buffers, so use few
    /// keyspaces and separate data by key prefix.
    pub fn keyspace(&self, name: &str) -> Result<Keyspace, KeyspaceError> {
        if !is_name(name) {
            return Err(KeyspaceError::Name { name: name.to_owned() });
        }
        let shared = &self.inner.shared;
        let mut disk = shared.disk();
        let index = match disk.keyspaces.iter().position(|(known, _)| **known == *name) {
            Some(index) => index,
            None => {
                let keyspace = shared
                    .db
                    .keyspace(name, engine::layout)
                    .map_err(|source| KeyspaceError::Engine { name: name.to_owned(), source })?;
                disk.keyspaces.push((name.into(), keyspace));
                disk.keyspaces.len() - 1
            }
        };
        let (name, engine) = disk.keyspaces[index].clone();
        let seed = read::seed(&name);
        Ok(Keyspace { engine, index, name, seed, store: Arc::clone(&self.inner) })
    }

    /// Returns the names of all existing keyspaces.
    pub fn keyspaces(&self) -> Vec<String> {
        let names = self.inner.shared.db.list_keyspace_names();
        names.iter().map(|name| name.to_string()).collect()
    }

    /// Opens a log, creating it if needed, and reads its records. A log that is already open is
    /// synced and read again; all its handles write to the same log.
    ///
    /// Reads the whole file into memory.
    pub fn log(&self, name: &str) -> Result<Opened, LogError> {
        if !is_name(name) {
            return Err(LogError::Name { name: name.to_owned() });
        }
        let shared = &self.inner.shared;
        let faults = shared.faults();
        let mut disk = shared.disk();
        shared.check_poison().map_err(|_| LogError::Poisoned)?;
        let index = disk.logs.iter().position(|log| log.name() == name);
        if let Some(index) = index {
            let flushed = disk.logs[index].flush(true, faults);
            flushed.map_err(|error| shared.fail(error)).map_err(|_| LogError::Poisoned)?;
        }
        let resync = index.is_none() && shared.folder.was_unclean();
        let (file, records, truncated) =
            LogFile::open(&shared.folder.logs(), name, resync, faults)?;
        let index = index.unwrap_or(disk.logs.len());
        if index == disk.logs.len() {
            disk.logs.push(file);
        } else {
            disk.logs[index] = file;
        }
        let log = Log { index, is_dedicated: false, store: Arc::clone(&self.inner) };
        Ok(Opened { log, records, truncated })
    }

    /// Like [`log`](Self::log), but gives the log a dedicated writer thread, for latency-sensitive
    /// writes in a busy store. Its commits are ordered among themselves, but not relative to the
    /// store's other commits.
    ///
    /// A given log must be opened either always with `log` or always with `log_apart`.
    pub fn log_apart(&self, name: &str) -> Result<Opened, LogError> {
        if !is_name(name) {
            return Err(LogError::Name { name: name.to_owned() });
        }
        let shared = &self.inner.shared;
        let faults = shared.faults();
        let mut dedicated = self.inner.dedicated();
        shared.check_poison().map_err(|_| LogError::Poisoned)?;
        let known = dedicated.iter().position(|log| log.file().name() == name);
        let resync = known.is_none() && shared.folder.was_unclean();
        let open = || LogFile::open(&shared.folder.logs(), name, resync, faults);
        let (index, records, truncated) = match known {
            Some(index) => {
                let mut file = dedicated[index].file();
                let flushed = file.flush(true, faults);
                flushed.map_err(|error| shared.fail(error)).map_err(|_| LogError::Poisoned)?;
                let (opened, records, truncated) = open()?;
                *file = opened;
                (index, records, truncated)
            }
            None => {
                let (opened, records, truncated) = open()?;
                let path = opened.path().to_owned();
                let started = DedicatedLog::start(shared, opened, self.inner.queue);
                let started = started.map_err(|source| LogError::Io { path, source })?;
                self.inner.running().1.add(started.worker.queue());
                dedicated.push(started);
                (dedicated.len() - 1, records, truncated)
            }
        };
        let log = Log { index, is_dedicated: true, store: Arc::clone(&self.inner) };
        Ok(Opened { log, records, truncated })
    }

    /// Lets a log that is [shortened](LogError::Shortened) open with the records that it still has.
    /// The loss isn't reported again, so first make its consequences durable.
    pub fn accept_shortened(&self, name: &str) -> Result<(), LogError> {
        if !is_name(name) {
            return Err(LogError::Name { name: name.to_owned() });
        }
        let path = self.inner.shared.folder.logs().join(format!("{name}.{MARKER}"));
        if !path.exists() {
            return Ok(());
        }
        let withdrawn = Note::open(&path).and_then(|note| note.withdraw());
        withdrawn.map_err(|source| LogError::Io { path, source })
    }

    /// Takes a snapshot of all keyspaces.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::new(&self.inner)
    }

    /// Takes a snapshot of some keyspaces, which panics if another one is read through it. Use this
    /// for a snapshot that is kept for long: it doesn't hold up the [erasure](Self::erase) of
    /// other keyspaces.
    pub fn snapshot_of(&self, keyspaces: &[&Keyspace]) -> Snapshot {
        Snapshot::of(&self.inner, keyspaces)
    }

    /// Queues a batch. Commits are written in the order in which they are queued.
    ///
    /// Blocks while the queue is full; async code calls [`try_commit`](Self::try_commit).
    ///
    /// # Panics
    /// If the batch belongs to another store.
    pub fn commit(&self, batch: Batch, durability: Durability) -> Ticket {
        let (job, ticket) = self.job(batch, durability);
        if let Some(job) = job {
            // If the send fails, the job is dropped and its ticket reports `Closed`.
            let _ = self.inner.queue(&job.batch).send(job);
        }
        ticket
    }

    /// Queues a batch like [`commit`](Self::commit), or returns it if the queue is full. In that
    /// case, await the ticket of an earlier commit and try again.
    ///
    /// # Panics
    /// If the batch belongs to another store.
    pub fn try_commit(&self, batch: Batch, durability: Durability) -> Result<Ticket, Batch> {
        let (job, ticket) = self.job(batch, durability);
        let Some(job) = job else { return Ok(ticket) };
        match self.inner.queue(&job.batch).try_send(job) {
            Err(TrySendError::Full(job)) => Err(job.batch),
            _ => Ok(ticket),
        }
    }

    /// Creates a job and its ticket. If the batch can't be written, fails the ticket instead.
    fn job(&self, mut batch: Batch, durability: Durability) -> (Option<Job>, Ticket) {
        let own = batch.store.is_none_or(|store| store == self.inner.id);
        assert!(own, "the batch belongs to another store");
        let (done, ticket) = Ticket::new();
        match batch.refused.take().or_else(|| self.health().err()) {
            Some(error) => {
                // Can't fail: the ticket is still in scope.
                let _ = done.send(Err(error));
                (None, ticket)
            }
            None => {
                let place = batch.dedicated.is_none().then(|| Arc::clone(&self.inner.places));
                (Some(Job { batch, durability, done, place }), ticket)
            }
        }
    }

    /// Checks whether a commit of `bytes` would be accepted now. Fails if the disk is full or the
    /// store must be reopened. For callers that can skip or postpone a write.
    pub fn check_room(&self, bytes: u64) -> Result<(), CommitError> {
        self.inner.shared.check_capacity(bytes)
    }

    /// Returns a handle for waiting until this store has closed. Exiting before then counts as a
    /// crash: no acknowledged data is lost, but the next open can't verify that the files are
    /// complete.
    pub fn ending(&self) -> CloseWaiter {
        self.inner.shared.folder.close_waiter()
    }

    /// Returns the path of the data folder.
    pub fn path(&self) -> &Path {
        self.inner.shared.folder.path()
    }

    /// Returns what tells this folder from its copies.
    pub fn marker(&self) -> &Marker {
        &self.inner.shared.marker
    }

    /// Returns the number of unreadable bytes that the engine truncated from its journals when the
    /// store was opened.
    ///
    /// After a crash or a failed write, these are incomplete writes that were never acknowledged.
    /// After a clean shutdown the result is 0; anything more means that the journal was corrupted
    /// and acknowledged commits are lost.
    pub fn trimmed(&self) -> u64 {
        self.inner.trimmed
    }

    /// Returns the counters since the store was opened.
    pub fn stats(&self) -> Stats {
        self.inner.shared.stats()
    }

    /// Returns what the store holds now, on disk and in its queue. Waits for no commit.
    pub fn usage(&self) -> Usage {
        let max_queued = self.inner.queue.max(1);
        // Writers that a full queue blocks hold a place too.
        let queued = (Arc::strong_count(&self.inner.places) - 1).min(max_queued);
        self.inner.shared.usage(queued, max_queued)
    }

    /// Returns the first keyspace in which a read has met damage since the store was opened.
    pub fn damaged_keyspace(&self) -> Option<&str> {
        self.inner.shared.unreadable.get().map(|name| &**name)
    }

    /// Checks whether the store still accepts commits. After an error, it must be reopened. A full
    /// disk isn't reported here; see [`check_room`](Self::check_room).
    pub fn health(&self) -> Result<(), CommitError> {
        self.inner.shared.check_poison()
    }
}

impl Inner {
    fn running(&self) -> &(Worker, Watchdog) {
        self.running.as_ref().expect("the store's threads run until it is dropped")
    }

    /// Returns the queue of the thread that writes `batch`.
    fn queue(&self, batch: &Batch) -> SyncSender<Job> {
        match batch.dedicated {
            Some(index) => self.dedicated()[index].worker.jobs().clone(),
            None => self.running().0.jobs().clone(),
        }
    }

    pub(crate) fn dedicated(&self) -> MutexGuard<'_, Vec<DedicatedLog>> {
        self.dedicated.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some((worker, watchdog)) = self.running.take() {
            // An injected stall would hang this thread too.
            if let Some(faults) = self.shared.faults() {
                faults.resume();
            }
            let dedicated = std::mem::take(&mut *self.dedicated());
            dedicated.into_iter().for_each(|dedicated| dedicated.worker.stop());
            worker.stop();
            watchdog.stop();
        }
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("id", &self.id).finish_non_exhaustive()
    }
}
