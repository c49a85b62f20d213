//! The storage thread: one writer for the engine and all logs.

use std::{
    collections::BTreeSet,
    io, mem,
    path::PathBuf,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use fjall::AbstractTree as _;

use crate::{
    Batch, Faults, Marker,
    batch::{Change, sort_and_dedup},
    compaction,
    erasure::ANCHOR,
    folder::Folder,
    journal::{
        self,
        age::{Age, MAX_AGE},
        progress::Progress,
    },
    log::LogFile,
    queue::{Group, Queue},
    throttle::{self, Throttle},
    views::Views,
};

/// The bytes of journals that a clean shutdown may leave for the next start to replay.
pub(crate) const MAX_JOURNALS_AT_CLOSE: u64 = 4 << 20;

/// The reason why a commit wasn't acknowledged.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommitError {
    /// This write or sync failed, or an earlier one did. No commit succeeds until the store is
    /// reopened, because the state of the disk is unknown after a failed sync. Reads still work.
    #[error("a write or sync failed: check the disk and reopen the store")]
    Poisoned {
        /// The first failure.
        #[source]
        cause: Arc<WriteError>,
    },
    /// Not enough disk space. Nothing was written; commits succeed again once space is freed.
    #[error(
        "the disk is nearly full: {needed} bytes needed, {room} available above the reserve; free \
         some space and try again"
    )]
    DiskFull {
        /// Bytes of keys, values and records in this commit's group.
        needed: u64,
        /// Free bytes, less [`Options::reserve`](crate::Options::reserve).
        room: u64,
    },
    /// A key, value or record of the batch is too long, or a key is empty. Nothing was written.
    #[error(
        "invalid key, value or record length: {len} bytes (the limit is {max}, and keys must not \
         be empty)"
    )]
    Length {
        /// The offending length, in bytes.
        len: usize,
        /// The maximum length.
        max: usize,
    },
    /// The storage thread is gone: it panicked, which is a bug.
    #[error("the store is closed")]
    Closed,
}

/// A write or sync that failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// Writing a log failed.
    #[error("failed to write {}", path.display())]
    Log {
        /// The log's file.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// Writing to the engine failed.
    #[error("the storage engine failed to write")]
    Engine(#[source] fjall::Error),
    /// The store's files are gone. Writes to them would succeed, but be lost on restart.
    #[error("files in {} were deleted or moved while the store was open", path.display())]
    Gone {
        /// The data folder.
        path: PathBuf,
    },
    /// The write timed out.
    #[error(
        "write timed out: no response from the disk or the storage engine for {} seconds",
        since.as_secs()
    )]
    Hangs {
        /// How long the disk or engine has been unresponsive.
        since: Duration,
    },
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> Self {
        Self::Engine(error.into())
    }
}

/// A store's counters since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Batches acknowledged.
    pub batches: u64,
    /// Groups in which the batches were written.
    pub groups: u64,
    /// Syncs of the engine and of logs.
    pub syncs: u64,
}

/// What a store holds at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// Size of all keyspaces' files in bytes, excluding the journal and the logs.
    pub table_bytes: u64,
    /// Disk space in bytes that commits must leave free, so that the engine can still compact.
    pub reserved_bytes: u64,
    /// Batches in the storage thread's queue.
    pub queued: usize,
    /// The number of queued batches at which writers block.
    pub max_queued: usize,
    /// Whether commits are waiting for compaction.
    pub is_stalled: bool,
}

/// State shared by the storage thread and the handles. Fields are dropped in order: the engine is
/// closed before the folder is unlocked.
pub(crate) struct Shared {
    pub(crate) views: Views,
    disk: Mutex<Disk>,
    progress: Mutex<Progress>,
    pub(crate) db: fjall::Database,
    pub(crate) marker: Marker,
    pub(crate) folder: Folder,
    poison: OnceLock<Arc<WriteError>>,
    /// The first keyspace in which a read has met damage.
    pub(crate) unreadable: OnceLock<Arc<str>>,
    counts: [AtomicU64; 3],
    /// Whether a full disk has been logged.
    is_full: AtomicBool,
    /// Disk space that commits must leave free, in bytes.
    reserved: AtomicU64,
    /// Size of the last group in bytes, if it was rejected for lack of space.
    refused: AtomicU64,
    compaction_lock: Mutex<()>,
    is_stalled: AtomicBool,
    settings: Settings,
}

pub(crate) struct Settings {
    pub(crate) faults: Option<Faults>,
    pub(crate) reserve: u64,
    /// A temporary store never syncs.
    pub(crate) temporary: bool,
}

/// The keyspaces and logs that the storage thread writes. Opening one adds it under the lock.
#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) keyspaces: Vec<(Arc<str>, fjall::Keyspace)>,
    pub(crate) logs: Vec<LogFile>,
}

/// Runs the storage thread until the last handle is dropped and the queue is empty.
pub(crate) fn run(shared: &Shared, queue: &Queue, mut throttle: Throttle) {
    let max_age = shared.faults().and_then(Faults::journal_age).unwrap_or(MAX_AGE);
    let journal = || shared.progress().newest();
    let mut age = Age::new(max_age, journal());
    queue.run(age.interval(), |group| {
        if age.is_due(journal()) && shared.blank_old_journals(&mut throttle) {
            age.on_blanked();
        }
        if group.batches.is_empty() {
            return Ok(());
        }
        if group.batches.iter().any(|batch| !batch.changes.is_empty()) {
            age.on_write(journal());
        }
        shared.commit(group, &mut throttle)
    });
    if let Err(error) = shared.shorten_journals() {
        shared.fail(error);
    }
    shared.finish();
    throttle.stop();
}

impl Shared {
    pub(crate) fn new(
        db: fjall::Database,
        progress: Progress,
        folder: Folder,
        settings: Settings,
    ) -> Self {
        let marker = if settings.temporary { Marker::without_file } else { Marker::open };
        Self {
            marker: marker(folder.path()),
            views: Views::new(&db),
            disk: Mutex::default(),
            progress: Mutex::new(progress),
            db,
            folder,
            poison: OnceLock::new(),
            unreadable: OnceLock::new(),
            counts: Default::default(),
            is_full: AtomicBool::default(),
            reserved: AtomicU64::new(settings.reserve),
            refused: AtomicU64::default(),
            compaction_lock: Mutex::default(),
            is_stalled: AtomicBool::default(),
            settings,
        }
    }

    pub(crate) fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn faults(&self) -> Option<&Faults> {
        self.settings.faults.as_ref()
    }

    /// Whether the store ever syncs.
    pub(crate) const fn is_durable(&self) -> bool {
        !self.settings.temporary
    }

    pub(crate) fn check_poison(&self) -> Result<(), CommitError> {
        match self.poison.get() {
            Some(cause) => Err(CommitError::Poisoned { cause: Arc::clone(cause) }),
            None => Ok(()),
        }
    }

    pub(crate) fn stats(&self) -> Stats {
        let [batches, groups, syncs] = &self.counts;
        Stats {
            batches: batches.load(Relaxed),
            groups: groups.load(Relaxed),
            syncs: syncs.load(Relaxed),
        }
    }

    pub(crate) fn usage(&self, queued: usize, max_queued: usize) -> Usage {
        Usage {
            table_bytes: self.all_keyspaces().iter().map(fjall::Keyspace::disk_space).sum(),
            reserved_bytes: self.reserved.load(Relaxed),
            queued,
            max_queued,
            is_stalled: self.is_stalled.load(Relaxed),
        }
    }

    fn commit(&self, group: &mut Group, throttle: &mut Throttle) -> Result<(), CommitError> {
        self.check_poison()?;
        let changed = self.changed(&group.batches);
        let allocate = || self.allocate(group.bytes, self.reserved.load(Relaxed));
        let capacity = allocate()
            .or_else(|_| {
                // Recompute the reserved disk space, since compaction may need less by now.
                self.reserve_for(&changed);
                allocate()
            })
            .and_then(|()| throttle.acquire(self, group.bytes, &changed));
        self.refused.store(if capacity.is_err() { group.bytes } else { 0 }, Relaxed);
        // Log when the disk becomes full or has space again, since not every writer awaits its
        // ticket.
        match (&capacity, self.is_full.swap(capacity.is_err(), Relaxed)) {
            (Err(error), false) => tracing::warn!(%error, "commits are being delayed or rejected"),
            (Ok(()), true) => tracing::info!("disk space is available again"),
            _ => {}
        }
        match capacity {
            Err(CommitError::DiskFull { .. })
                if group.uses_reserve() && throttle::can_accept(self, &changed) =>
            {
                self.allocate(group.bytes, self.settings.reserve / 2)?;
            }
            capacity => capacity?,
        }
        let written = self.write(group).and_then(|syncs| {
            changed.iter().try_for_each(|keyspace| throttle.seal_if_full(keyspace)).map(|()| syncs)
        });
        let written = written.map_err(|error| self.fail(error))?;
        // The watchdog may have failed this group in the meantime.
        self.check_poison()?;
        self.views.publish(&self.db);
        self.on_written(group, written);
        Ok(())
    }

    /// Returns the keyspaces that some batches change.
    pub(crate) fn changed<'a>(
        &self,
        batches: impl IntoIterator<Item = &'a Batch>,
    ) -> Vec<fjall::Keyspace> {
        let changes = batches.into_iter().flat_map(|batch| &batch.changes);
        let indices: BTreeSet<usize> = changes.map(|change| change.keyspace).collect();
        let disk = self.disk();
        indices.into_iter().map(|index| disk.keyspaces[index].1.clone()).collect()
    }

    /// Notes a group that took this many syncs, before it is acknowledged.
    fn on_written(&self, group: &Group, syncs: u64) {
        if syncs > 0 {
            self.marker.on_synced();
        }
        for (count, more) in self.counts.iter().zip([group.batches.len() as u64, 1, syncs]) {
            count.fetch_add(more, Relaxed);
        }
    }

    /// Writes a group to a dedicated log.
    ///
    /// Writes to a dedicated log, such as votes, are small and urgent, so they may use the reserved
    /// space when the disk is too full for other commits.
    pub(crate) fn commit_log(&self, log: &mut LogFile, group: &Group) -> Result<(), CommitError> {
        self.check_poison()?;
        self.allocate(group.bytes, self.settings.reserve / 2)?;
        let faults = self.faults();
        let mut write = || {
            self.check_power()?;
            for (_, write) in group.batches.iter().flat_map(|batch| &batch.logs) {
                log.apply(write, faults)?;
            }
            log.flush(group.sync && self.is_durable(), faults)
        };
        let synced = write().map_err(|error| self.fail(error))?;
        self.check_poison()?;
        self.on_written(group, synced.into());
        Ok(())
    }

    /// Syncs the buffered writes of a dedicated log.
    pub(crate) fn finish_log(&self, log: &mut LogFile) {
        if self.check_poison().is_err() || !self.is_durable() {
            return;
        }
        let flushed = self.check_power().and_then(|()| log.flush(true, self.faults()));
        if let Err(error) = flushed {
            self.fail(error);
        }
    }

    /// Fails if a power loss has been injected.
    fn check_power(&self) -> Result<(), WriteError> {
        match self.faults().is_some_and(Faults::is_crashed) {
            true => Err(io::Error::other("power failed (injected fault)").into()),
            false => Ok(()),
        }
    }

    /// Poisons the store. Only the first failure is reported as the cause.
    pub(crate) fn fail(&self, error: WriteError) -> CommitError {
        let error = Arc::new(error);
        // Poison the store before logging, because logging may block.
        let cause = Arc::clone(self.poison.get_or_init(|| Arc::clone(&error)));
        tracing::error!(%error, "write failed: the store rejects all writes until it is reopened");
        CommitError::Poisoned { cause }
    }

    /// Rejects a write that would fill the disk. Rejecting it is harmless, whereas actually running
    /// out of space in a write or a flush poisons the store.
    fn allocate(&self, needed: u64, reserve: u64) -> Result<(), CommitError> {
        self.check_free(needed, reserve)?;
        self.faults()
            .map_or(Ok(()), |faults| faults.allocate(needed))
            .map_err(|capacity| CommitError::DiskFull { needed, room: capacity })
    }

    fn check_free(&self, needed: u64, reserve: u64) -> Result<(), CommitError> {
        // If the free space is unknown, attempt the write anyway.
        let free = self.folder.free_space().unwrap_or(u64::MAX);
        let capacity = free.saturating_sub(reserve);
        if capacity < needed {
            Err(CommitError::DiskFull { needed, room: capacity })
        } else {
            Ok(())
        }
    }

    /// Reserves disk space for compacting these keyspaces.
    pub(crate) fn reserve_for(&self, keyspaces: &[fjall::Keyspace]) {
        let merging = keyspaces.iter().map(compaction::space_needed).max().unwrap_or(0);
        self.reserved.store(self.settings.reserve.saturating_add(merging), Relaxed);
    }

    /// Whether the disk has space for a keyspace's next compaction.
    pub(crate) fn can_compact(&self, keyspace: &fjall::Keyspace) -> bool {
        self.folder.free_space().is_ok_and(|free| free > compaction::space_needed(keyspace))
    }

    /// Whether the disk has space for `bytes` in addition to the reserve.
    pub(crate) fn has_capacity_for(&self, bytes: u64) -> bool {
        self.check_free(bytes, self.settings.reserve).is_ok()
    }

    pub(crate) fn all_keyspaces(&self) -> Vec<fjall::Keyspace> {
        let names = self.db.list_keyspace_names();
        // These keyspaces exist, so none is created.
        names.iter().filter_map(|name| self.db.keyspace(name, Default::default).ok()).collect()
    }

    /// Records whether the storage thread is waiting for compaction.
    pub(crate) fn set_stalled(&self, waits: bool) {
        self.is_stalled.store(waits, Relaxed);
    }

    /// Whether the storage thread is waiting for a running compaction. A full compaction can take
    /// minutes.
    pub(crate) fn is_awaiting_compaction(&self) -> bool {
        self.is_stalled.load(Relaxed) && self.compaction_lock.try_lock().is_err()
    }

    /// Takes the compaction lock. Concurrent compactions would pick the same tables.
    pub(crate) fn lock_compaction(&self) -> MutexGuard<'_, ()> {
        self.compaction_lock.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the oldest sequence number still read. Compaction drops older overwritten rows.
    pub(crate) fn gc_watermark(&self) -> fjall::SeqNo {
        self.db.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }

    /// Checks that the disk has space for `needed` bytes, and for any commit group that is already
    /// waiting for space.
    pub(crate) fn check_capacity(&self, needed: u64) -> Result<(), CommitError> {
        self.check_poison()?;
        let needed = needed.max(self.refused.load(Relaxed));
        self.check_free(needed, self.reserved.load(Relaxed))?;
        match self.faults().and_then(Faults::capacity) {
            Some(capacity) if capacity < needed => {
                Err(CommitError::DiskFull { needed, room: capacity })
            }
            _ => Ok(()),
        }
    }

    /// Writes a group, logs first, and returns the number of syncs.
    fn write(&self, group: &mut Group) -> Result<u64, WriteError> {
        self.check_power()?;
        let sync = group.sync && self.is_durable();
        let changes = group.batches.iter_mut().flat_map(|batch| mem::take(&mut batch.changes));
        let changes = sort_and_dedup(changes.collect());
        let mut disk = self.disk();
        for (index, write) in group.batches.iter().flat_map(|batch| &batch.logs) {
            disk.logs[*index].apply(write, self.faults())?;
        }
        let syncs = self.flush_logs(&mut disk, sync)?;
        if group.batches.iter().any(|batch| batch.blanks_journals) {
            self.blank_journals()?;
        }
        self.write_changes(changes, &disk.keyspaces).map_err(WriteError::Engine)?;
        self.persist(sync)?;
        Ok(syncs + u64::from(sync))
    }

    /// Moves all rows into tables, and blanks the journals. Nothing may be written meanwhile.
    pub(crate) fn blank_journals(&self) -> Result<(), WriteError> {
        self.persist(self.is_durable())?;
        while !compaction::flush_all(self).map_err(WriteError::Engine)? {
            // This fails if the engine has failed. If it hangs, the watchdog fails the commit.
            self.persist(false)?;
        }
        self.check_power()?;
        // The engine needs this lock to move on to its next journal.
        let _keyspaces = self.db.supervisor.keyspaces.read();
        self.progress().blank()?;
        if let Some(faults) = self.faults() {
            faults.synced_engine(&self.folder.engine())?;
        }
        Ok(())
    }

    fn flush_logs(&self, disk: &mut Disk, sync: bool) -> Result<u64, WriteError> {
        let flush = |log: &mut LogFile| log.flush(sync, self.faults()).map(u64::from);
        disk.logs.iter_mut().map(flush).sum()
    }

    /// Writes the changes of any number of commits as one batch of the engine.
    fn write_changes(
        &self,
        changes: Vec<Change>,
        keyspaces: &[(Arc<str>, fjall::Keyspace)],
    ) -> fjall::Result<()> {
        if self.is_durable() && !changes.is_empty() {
            self.progress().before_write(self.db.seqno());
        }
        let mut write = fjall::OwnedWriteBatch::with_capacity(self.db.clone(), changes.len());
        for Change { keyspace, key, value } in changes {
            let (_, keyspace) = &keyspaces[keyspace];
            match value {
                Some(mut value) => {
                    if let Some(faults) = self.faults() {
                        let mut bytes = value.to_vec();
                        faults.flip(&mut bytes);
                        value = bytes.into();
                    }
                    write.insert(keyspace, key, value);
                }
                None => write.remove(keyspace, key),
            }
        }
        write.commit()
    }

    /// Flushes the engine's writes to the operating system, and to disk if `sync` is set.
    fn persist(&self, sync: bool) -> Result<(), WriteError> {
        let persist = |mode| self.db.persist(mode).map_err(WriteError::Engine);
        persist(fjall::PersistMode::Buffer)?;
        if !sync {
            return Ok(());
        }
        if let Some(faults) = self.faults() {
            faults.before_sync()?;
        }
        persist(fjall::PersistMode::SyncData)?;
        self.progress().on_synced();
        if let Some(faults) = self.faults() {
            faults.synced_engine(&self.folder.engine())?;
        }
        Ok(())
    }

    /// Returns a change without effect, as the first write to a blank journal.
    fn anchor(&self) -> Option<Change> {
        let lacks_anchor = |(_, rows): &(_, fjall::Keyspace)| matches!(rows.get(ANCHOR), Ok(None));
        let keyspace = self.disk().keyspaces.iter().position(lacks_anchor)?;
        Some(Change { keyspace, key: ANCHOR.into(), value: None })
    }

    /// Blanks the journals if the disk has room for their rows, and returns whether it did.
    fn blank_old_journals(&self, throttle: &mut Throttle) -> bool {
        let keyspaces = self.all_keyspaces();
        let bytes = keyspaces.iter().map(|rows| rows.tree.active_memtable().size()).sum();
        let is_possible = self.is_durable() && self.check_capacity(bytes).is_ok();
        let Some(anchor) = self.anchor().filter(|_| is_possible) else { return false };
        let mut group = Group::default();
        group.batches.push(Batch { changes: vec![anchor], blanks_journals: true, ..Batch::new() });
        group.sync = true;
        self.commit(&mut group, throttle).is_ok()
    }

    /// Blanks long journals before closing, since the next start would replay all of them.
    fn shorten_journals(&self) -> Result<(), WriteError> {
        if self.check_poison().is_err() || !self.is_durable() || self.check_power().is_err() {
            return Ok(());
        }
        self.persist(false)?;
        let len: u64 = journal::ends(&self.folder.engine()).unwrap_or_default().values().sum();
        if len <= MAX_JOURNALS_AT_CLOSE || self.check_capacity(len).is_err() {
            return Ok(());
        }
        let Some(anchor) = self.anchor() else { return Ok(()) };
        let mut disk = self.disk();
        self.flush_logs(&mut disk, true)?;
        if compaction::flush_all(self).map_err(WriteError::Engine)? {
            self.blank_journals()?;
            self.write_changes(vec![anchor], &disk.keyspaces).map_err(WriteError::Engine)?;
        }
        Ok(())
    }

    /// Syncs all buffered writes before closing.
    fn finish(&self) {
        if self.check_poison().is_err() || !self.is_durable() {
            return;
        }
        let flush = || self.flush_logs(&mut self.disk(), true);
        match self.check_power().and_then(|()| flush()).and_then(|_| self.persist(true)) {
            Ok(()) => self.folder.close(),
            Err(error) => tracing::error!(
                %error,
                "failed to flush on close: buffered writes may be lost"
            ),
        }
    }
}
