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

use crate::{
    Faults,
    batch::{Change, settle},
    folder::Folder,
    log::LogFile,
    merges,
    pace::{self, Pace},
    queue::{Group, Queue},
    views::Views,
};

/// Why a commit wasn't acknowledged.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommitError {
    /// This write or sync failed, or an earlier one did. No commit succeeds until the store is
    /// reopened, because after a failed sync nobody knows what is on the disk; reads go on.
    #[error("a write or sync failed: check the disk and reopen the store")]
    Poisoned {
        /// What failed first.
        #[source]
        cause: Arc<WriteError>,
    },
    /// Too little room on the disk. Nothing was written; once there is room, commits succeed.
    #[error(
        "the disk is nearly full: {needed} bytes are to be written, and without what stays in \
         reserve there is room for {room}: make room and try again"
    )]
    DiskFull {
        /// Bytes of keys, values and records in the group that this commit was in.
        needed: u64,
        /// Free bytes, less [`Options::reserve`](crate::Options::reserve).
        room: u64,
    },
    /// A key, value or record of the batch is too long, or a key is empty. Nothing was written.
    #[error("{len} bytes can't be stored: at most {max} can, and a key has at least one")]
    Length {
        /// Its length in bytes.
        len: usize,
        /// The most there may be.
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
    /// Of a log.
    #[error("can't write {}", path.display())]
    Log {
        /// The log's file.
        path: PathBuf,
        /// What the operating system says.
        #[source]
        source: io::Error,
    },
    /// Of the engine.
    #[error("the engine can't write")]
    Engine(#[source] fjall::Error),
    /// The store's files are gone. Writes to them succeed, and no restart finds them.
    #[error("files in {} were deleted or moved while it was open", path.display())]
    Gone {
        /// The data folder.
        path: PathBuf,
    },
    /// It takes so long that it counts as failed.
    #[error("the disk or the engine has not answered for {} seconds", since.as_secs())]
    Hangs {
        /// Since when it hasn't answered.
        since: Duration,
    },
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> Self {
        Self::Engine(error.into())
    }
}

/// What a store has done since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Batches acknowledged.
    pub batches: u64,
    /// Groups that they were written in.
    pub groups: u64,
    /// Syncs that this took, of the engine and of logs.
    pub syncs: u64,
}

/// What the storage thread and the handles share. Fields are dropped in order: the engine is closed
/// before the folder is unlocked.
pub(crate) struct Shared {
    pub(crate) views: Views,
    disk: Mutex<Disk>,
    pub(crate) db: fjall::Database,
    pub(crate) folder: Folder,
    poison: OnceLock<Arc<WriteError>>,
    counts: [AtomicU64; 3],
    /// Whether it was said that the disk is full.
    is_full: AtomicBool,
    /// Bytes of the disk that commits don't touch.
    reserved: AtomicU64,
    /// Bytes of the last group, if there was no room for it.
    refused: AtomicU64,
    merging: Mutex<()>,
    waits_for_merges: AtomicBool,
    settings: Settings,
}

pub(crate) struct Settings {
    pub(crate) faults: Option<Faults>,
    pub(crate) reserve: u64,
    /// A temporary store never syncs.
    pub(crate) temporary: bool,
}

/// What the storage thread writes to. Openers lock it to add to it.
#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) keyspaces: Vec<(Arc<str>, fjall::Keyspace)>,
    pub(crate) logs: Vec<LogFile>,
}

/// The storage thread. Ends when the last handle is gone and the queue is empty.
pub(crate) fn run(shared: &Shared, queue: &Queue, mut pace: Pace) {
    queue.run(|group| shared.commit(group, &mut pace));
    shared.finish();
    pace.end();
}

impl Shared {
    pub(crate) fn new(db: fjall::Database, folder: Folder, settings: Settings) -> Self {
        Self {
            views: Views::new(&db),
            disk: Mutex::default(),
            db,
            folder,
            poison: OnceLock::new(),
            counts: Default::default(),
            is_full: AtomicBool::default(),
            reserved: AtomicU64::new(settings.reserve),
            refused: AtomicU64::default(),
            merging: Mutex::default(),
            waits_for_merges: AtomicBool::default(),
            settings,
        }
    }

    pub(crate) fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn faults(&self) -> Option<&Faults> {
        self.settings.faults.as_ref()
    }

    /// Whether it syncs at all.
    pub(crate) const fn syncs(&self) -> bool {
        !self.settings.temporary
    }

    pub(crate) fn poisoned(&self) -> Result<(), CommitError> {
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

    fn commit(&self, group: &mut Group, pace: &mut Pace) -> Result<(), CommitError> {
        self.poisoned()?;
        let changed = self.changed(group);
        let take_room = || self.take_room(group.bytes, self.reserved.load(Relaxed));
        let room = take_room()
            .or_else(|_| {
                // Merges may need less by now.
                self.reserve_for(&changed);
                take_room()
            })
            .and_then(|()| pace.hold_back(self, group.bytes, &changed));
        self.refused.store(if room.is_err() { group.bytes } else { 0 }, Relaxed);
        // Not everybody who writes waits for an answer.
        match (&room, self.is_full.swap(room.is_err(), Relaxed)) {
            (Err(error), false) => tracing::warn!(%error, "commits wait, or are refused"),
            (Ok(()), true) => tracing::info!("there is room on the disk again"),
            _ => {}
        }
        match room {
            Err(CommitError::DiskFull { .. })
                if group.uses_reserve() && pace::can_take(self, &changed) =>
            {
                self.take_room(group.bytes, self.settings.reserve / 2)?;
            }
            room => room?,
        }
        let written = self.write(group).and_then(|syncs| {
            changed.iter().try_for_each(|keyspace| pace.close_full(keyspace)).map(|()| syncs)
        });
        let written = written.map_err(|error| self.fail(error))?;
        // Whoever waited may have been told meanwhile that it took too long.
        self.poisoned()?;
        self.views.publish(&self.db);
        self.count([group.batches.len() as u64, 1, written]);
        Ok(())
    }

    /// The keyspaces that a group changes.
    fn changed(&self, group: &Group) -> Vec<fjall::Keyspace> {
        let changes = group.batches.iter().flat_map(|batch| &batch.changes);
        let indices: BTreeSet<usize> = changes.map(|change| change.keyspace).collect();
        let disk = self.disk();
        indices.into_iter().map(|index| disk.keyspaces[index].1.clone()).collect()
    }

    fn count(&self, more: [u64; 3]) {
        for (count, more) in self.counts.iter().zip(more) {
            count.fetch_add(more, Relaxed);
        }
    }

    /// Writes to a log apart.
    ///
    /// What has such a log must be said in time, as votes must, and is little: it takes from the
    /// reserve when there is no room for others any more.
    pub(crate) fn commit_log(&self, log: &mut LogFile, group: &Group) -> Result<(), CommitError> {
        self.poisoned()?;
        self.take_room(group.bytes, self.settings.reserve / 2)?;
        let faults = self.faults();
        let mut write = || {
            self.powered()?;
            for (_, write) in group.batches.iter().flat_map(|batch| &batch.logs) {
                log.apply(write, faults)?;
            }
            log.flush(group.sync && self.syncs(), faults)
        };
        let synced = write().map_err(|error| self.fail(error))?;
        self.poisoned()?;
        self.count([group.batches.len() as u64, 1, synced.into()]);
        Ok(())
    }

    /// Makes durable what was only buffered of a log apart.
    pub(crate) fn finish_log(&self, log: &mut LogFile) {
        if self.poisoned().is_err() || !self.syncs() {
            return;
        }
        let flushed = self.powered().and_then(|()| log.flush(true, self.faults()));
        if let Err(error) = flushed {
            self.fail(error);
        }
    }

    /// Whether power didn't fail on order.
    fn powered(&self) -> Result<(), WriteError> {
        match self.faults().is_some_and(Faults::is_crashed) {
            true => Err(io::Error::other("power failed (a fault on order)").into()),
            false => Ok(()),
        }
    }

    /// Poisons the store; the first failure is the one that is told.
    pub(crate) fn fail(&self, error: WriteError) -> CommitError {
        tracing::error!(%error, "the store takes no more writes until it is reopened");
        CommitError::Poisoned { cause: Arc::clone(self.poison.get_or_init(|| Arc::new(error))) }
    }

    /// Refuses what would fill the disk while that is still harmless: a write that fails for lack
    /// of room poisons, and so does an engine that finds none for its tables.
    fn take_room(&self, needed: u64, reserve: u64) -> Result<(), CommitError> {
        self.look_for_room(needed, reserve)?;
        self.faults()
            .map_or(Ok(()), |faults| faults.take_room(needed))
            .map_err(|room| CommitError::DiskFull { needed, room })
    }

    fn look_for_room(&self, needed: u64, reserve: u64) -> Result<(), CommitError> {
        // If the system can't tell what is free, the write will.
        let free = self.folder.free().unwrap_or(u64::MAX);
        let room = free.saturating_sub(reserve);
        if room < needed { Err(CommitError::DiskFull { needed, room }) } else { Ok(()) }
    }

    /// Leaves room on the disk for merging tables of these.
    pub(crate) fn reserve_for(&self, keyspaces: &[fjall::Keyspace]) {
        let merging = keyspaces.iter().map(merges::next).max().unwrap_or(0);
        self.reserved.store(self.settings.reserve.saturating_add(merging), Relaxed);
    }

    /// Whether the next merge of a keyspace finds room on the disk.
    pub(crate) fn has_room_to_merge(&self, keyspace: &fjall::Keyspace) -> bool {
        self.folder.free().is_ok_and(|free| free > merges::next(keyspace))
    }

    /// Whether the disk has room for so many bytes and the reserve.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        self.look_for_room(bytes, self.settings.reserve).is_ok()
    }

    pub(crate) fn all_keyspaces(&self) -> Vec<fjall::Keyspace> {
        let names = self.db.list_keyspace_names();
        // They are there, so none is made.
        names.iter().filter_map(|name| self.db.keyspace(name, Default::default).ok()).collect()
    }

    /// Notes whether the storage thread waits for tables to be merged.
    pub(crate) fn wait_for_merges(&self, waits: bool) {
        self.waits_for_merges.store(waits, Relaxed);
    }

    /// Whether the storage thread waits for a merge that is under way. One of all tables may take
    /// minutes.
    pub(crate) fn is_held_by_merge(&self) -> bool {
        self.waits_for_merges.load(Relaxed) && self.merging.try_lock().is_err()
    }

    /// Two merges at once would take the same tables.
    pub(crate) fn merge_alone(&self) -> MutexGuard<'_, ()> {
        self.merging.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What the oldest snapshot sees that is open. Merges give up what is older and overwritten.
    pub(crate) fn oldest_read(&self) -> fjall::SeqNo {
        self.db.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }

    /// Whether so many bytes would be written now, and what waits for room.
    pub(crate) fn check_room(&self, needed: u64) -> Result<(), CommitError> {
        self.poisoned()?;
        let needed = needed.max(self.refused.load(Relaxed));
        self.look_for_room(needed, self.reserved.load(Relaxed))?;
        match self.faults().and_then(Faults::room) {
            Some(room) if room < needed => Err(CommitError::DiskFull { needed, room }),
            _ => Ok(()),
        }
    }

    /// Writes a group, logs first. Answers with the number of syncs.
    fn write(&self, group: &mut Group) -> Result<u64, WriteError> {
        self.powered()?;
        let sync = group.sync && self.syncs();
        let changes = group.batches.iter_mut().flat_map(|batch| mem::take(&mut batch.changes));
        let changes = settle(changes.collect());
        let mut disk = self.disk();
        for (index, write) in group.batches.iter().flat_map(|batch| &batch.logs) {
            disk.logs[*index].apply(write, self.faults())?;
        }
        let syncs = self.flush_logs(&mut disk, sync)?;
        self.write_changes(changes, &disk.keyspaces).map_err(WriteError::Engine)?;
        self.persist(sync)?;
        Ok(syncs + u64::from(sync))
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
        let mut write = fjall::OwnedWriteBatch::with_capacity(self.db.clone(), changes.len());
        for Change { keyspace, key, value } in changes {
            let (_, keyspace) = &keyspaces[keyspace];
            match value {
                Some(mut value) => {
                    if let Some(faults) = self.faults() {
                        faults.flip(&mut value);
                    }
                    write.insert(keyspace, key, value);
                }
                None => write.remove(keyspace, key),
            }
        }
        write.commit()
    }

    /// Hands what the engine wrote to the operating system, and with `sync` to the disk.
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
        if let Some(faults) = self.faults() {
            faults.synced_engine(&self.folder.engine())?;
        }
        Ok(())
    }

    /// Makes durable what was only buffered.
    fn finish(&self) {
        if self.poisoned().is_err() || !self.syncs() {
            return;
        }
        let flush = || self.flush_logs(&mut self.disk(), true);
        match self.powered().and_then(|()| flush()).and_then(|_| self.persist(true)) {
            Ok(()) => self.folder.close(),
            Err(error) => tracing::error!(%error, "what was buffered may be lost"),
        }
    }
}
