//! Fault injection, for testing anything built on a store.
//!
//! | disk fault | inject with |
//! |---|---|
//! | a sync fails: its data is readable, but never reaches the disk | [`Faults::fail_next_sync`] |
//! | power fails in the middle of a write: a torn write | [`Faults::tear_next_write`] |
//! | power fails, and unsynced data is gone: a lost tail | [`Faults::crash`] |
//! | power fails, and lost pages read as zeros | [`Faults::leave_zeros`] |
//! | power fails, and any of the unsynced pages are lost | [`Faults::lose_pages`] |
//! | the disk is full | [`Faults::fill_disk`], [`Faults::free_disk`] |
//! | a bit flips | [`Faults::flip_next_write`] |
//! | the disk hangs | [`Faults::stall`], [`Faults::resume`] |
//! | the engine's thread hangs and stops flushing | [`Faults::stall_tables`], [`Faults::resume`] |
//!
//! This module is always compiled in, and does nothing unless
//! [`Options::faults`](crate::Options::faults) is set. So the store under test is the store that
//! ships, and dependent crates need no feature flag for their tests.

use std::{
    collections::BTreeMap,
    fs::File,
    io, mem,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};

use crate::{Store, files::FileExt as _, journal};

/// The unit of disk writes, in bytes.
const PAGE: u64 = 4096;

impl Store {
    /// Returns the bytes available to this user on the store's disk: 0 if few inodes are left, or
    /// while a [full disk is simulated](Self::simulate_full_disk).
    pub fn free_space(&self) -> io::Result<u64> {
        self.inner.shared.folder.free_space()
    }

    /// Makes the store find no free space on its disk, or ends that. Unlike [`Faults::fill_disk`],
    /// this works on any open store, and also stops compaction.
    pub fn simulate_full_disk(&self, is_full: bool) {
        self.inner.shared.folder.seems_full.store(is_full, Ordering::Relaxed);
    }
}

/// A handle that injects faults into the store opened with it. Cloning is cheap, and clones control
/// the same store. A handle serves one open store at a time.
#[derive(Clone, Debug, Default)]
pub struct Faults(Arc<(Mutex<FaultState>, Condvar)>);

#[derive(Debug, Default)]
struct FaultState {
    fail_sync: bool,
    tear: Option<u64>,
    crash: Option<u64>,
    capacity: Option<u64>,
    flip: Option<usize>,
    stalled: bool,
    stalled_tables: bool,
    zeros: bool,
    lost_pages: u64,
    timeout: Option<Duration>,
    journal_age: Option<Duration>,
    /// Whether a sync has failed.
    has_failed: bool,
    /// Byte ranges whose sync failed before the store was reopened, and that haven't been rewritten
    /// since.
    lost: BTreeMap<PathBuf, Range<u64>>,
    /// The synced length of each log.
    logs: BTreeMap<PathBuf, u64>,
    /// The number and synced length of the engine's newest journal.
    journal: Option<(u64, u64)>,
}

impl Faults {
    /// Creates a handle with no faults pending.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a handle with no faults pending, and a commit timeout other than the usual minute.
    pub fn with_patience(timeout: Duration) -> Self {
        let faults = Self::default();
        faults.state().timeout = Some(timeout);
        faults
    }

    /// Makes the next sync of a log or the engine fail with an I/O error, which poisons the store.
    /// The written data is readable after reopening, unless [`crash`](Self::crash) is also called.
    /// But it is treated as being only in the page cache: no later sync persists it. If the store
    /// is reopened with this handle and crashes before rewriting the data, the data is replaced by
    /// zeros.
    pub fn fail_next_sync(&self) {
        self.state().fail_sync = true;
    }

    /// Simulates a power loss before the next sync. In each file, the first `keep` unsynced bytes
    /// survive. Equivalent to `fail_next_sync` together with `crash(keep)`.
    pub fn tear_next_write(&self, keep: u64) {
        self.state().tear = Some(keep);
    }

    /// Simulates a power loss now. All further commits fail, and when the store's last handle is
    /// dropped, each file loses its unsynced data except for the first `keep` bytes.
    ///
    /// The engine flushes tables in the background, after syncing its journal. A simulated crash
    /// can't undo those flushes, so keep the amount of unsynced data below
    /// [`Options::write_buffer`](crate::Options::write_buffer).
    pub fn crash(&self, keep: u64) {
        self.state().crash = Some(keep);
    }

    /// Makes a crash preserve each file's length and zero the lost pages, as happens when a file is
    /// extended before its data is written.
    pub fn leave_zeros(&self) {
        self.state().zeros = true;
    }

    /// Makes a crash also lose some of the unsynced pages that it would keep, since a disk writes
    /// them in any order. In each file, the unsynced bytes of the `n`th such page become zeros if
    /// bit `n % 64` of `pages` is set.
    pub fn lose_pages(&self, pages: u64) {
        self.state().lost_pages = pages;
    }

    /// Simulates a full disk once `after` more bytes of keys, values and records are written.
    pub fn fill_disk(&self, after: u64) {
        self.state().capacity = Some(after);
    }

    /// Undoes [`fill_disk`](Self::fill_disk).
    pub fn free_disk(&self) {
        self.state().capacity = None;
    }

    /// Flips one bit of the next value or log record written, after its checksum is computed. `bit`
    /// counts from the most significant bit of the first byte, modulo the length in bits.
    pub fn flip_next_write(&self, bit: usize) {
        self.state().flip = Some(bit);
    }

    /// Makes the next sync hang until [`resume`](Self::resume).
    pub fn stall(&self) {
        self.state().stalled = true;
    }

    /// Simulates a hung engine thread: pending flushes and compactions appear stuck until
    /// [`resume`](Self::resume).
    pub fn stall_tables(&self) {
        self.state().stalled_tables = true;
    }

    /// Ends [`stall`](Self::stall) and [`stall_tables`](Self::stall_tables).
    pub fn resume(&self) {
        let mut state = self.state();
        (state.stalled, state.stalled_tables) = (false, false);
        self.0.1.notify_all();
    }

    fn state(&self) -> MutexGuard<'_, FaultState> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Resets the state left by an earlier store, except for the times and the byte ranges
    /// whose sync failed.
    pub(crate) fn reset(&self) {
        let mut state = self.state();
        let FaultState { lost, timeout, journal_age, .. } = mem::take(&mut *state);
        *state = FaultState { lost, timeout, journal_age, ..FaultState::default() };
    }

    /// Shortens the time after which writes leave the journal, from the next opening on.
    #[cfg(test)]
    pub(crate) fn set_journal_age(&self, age: Duration) {
        self.state().journal_age = Some(age);
    }

    pub(crate) fn journal_age(&self) -> Option<Duration> {
        self.state().journal_age
    }

    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.state().timeout
    }

    pub(crate) fn is_flush_stalled(&self) -> bool {
        self.state().stalled_tables
    }

    pub(crate) fn is_crashed(&self) -> bool {
        self.state().crash.is_some()
    }

    /// Applies pending faults. Called before every sync.
    pub(crate) fn before_sync(&self) -> io::Result<()> {
        let state = self.state();
        let mut state = self
            .0
            .1
            .wait_while(state, |state| state.stalled)
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(keep) = state.tear.take() {
            state.crash = Some(keep);
            return Err(io::Error::other("power failed (injected fault)"));
        }
        if mem::take(&mut state.fail_sync) {
            state.has_failed = true;
            return Err(io::Error::other("sync failed (injected fault)"));
        }
        Ok(())
    }

    /// Deducts `bytes` from the simulated free space. If too little is left, returns the free space
    /// as the error.
    pub(crate) fn allocate(&self, bytes: u64) -> Result<(), u64> {
        match &mut self.state().capacity {
            Some(capacity) if *capacity < bytes => Err(*capacity),
            Some(capacity) => {
                *capacity -= bytes;
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Returns the simulated free space.
    pub(crate) fn capacity(&self) -> Option<u64> {
        self.state().capacity
    }

    pub(crate) fn flip(&self, bytes: &mut [u8]) {
        if bytes.is_empty() {
            return;
        }
        if let Some(bit) = self.state().flip.take() {
            bytes[bit / 8 % bytes.len()] ^= 0x80 >> (bit % 8);
        }
    }

    /// Records the length of a log that was just synced or opened.
    pub(crate) fn synced_log(&self, path: &Path, len: u64) {
        self.state().logs.insert(path.to_owned(), len);
    }

    /// Records that the bytes of a file whose sync had failed have been rewritten.
    pub(crate) fn on_rewritten(&self, path: &Path) {
        self.state().lost.remove(path);
    }

    /// Records where the engine's journals end, after they were synced or opened.
    pub(crate) fn synced_engine(&self, engine: &Path) -> io::Result<()> {
        self.state().journal = journal::ends(engine)?.pop_last();
        Ok(())
    }

    /// Puts a closed store's files into their simulated on-disk state: after an injected crash,
    /// discards the unsynced data.
    pub(crate) fn on_close(&self, engine: &Path) -> io::Result<()> {
        let mut state = self.state();
        let mut files = Vec::new();
        for (log, synced) in &state.logs {
            files.push((log.clone(), *synced, log.metadata()?.len()));
        }
        // A journal is fully synced before the next one is started.
        if let Some((newest, end)) = journal::ends(engine)?.pop_last() {
            let known = state.journal.filter(|(number, _)| *number == newest);
            let synced = known.map_or(0, |(_, synced)| synced.min(end));
            files.push((journal::path(engine, newest), synced, end));
        }
        for (path, synced, end) in files {
            let file = File::options().write(true).open(&path)?;
            if let Some(keep) = state.crash {
                let kept = synced.saturating_add(keep).min(end);
                let pages = if state.zeros { kept / PAGE * PAGE } else { kept };
                file.set_len(pages.max(synced))?;
                if state.zeros {
                    file.set_len(end)?;
                }
                for (index, page) in (synced / PAGE..kept.div_ceil(PAGE)).enumerate() {
                    if state.lost_pages >> (index % 64) & 1 == 1 {
                        erase(&file, synced.max(page * PAGE)..(page + 1) * PAGE)?;
                    }
                }
                if let Some(lost) = state.lost.remove(&path) {
                    erase(&file, lost)?;
                }
            } else if state.has_failed && synced < end {
                let lost = state.lost.entry(path).or_insert(synced..end);
                *lost = lost.start.min(synced)..end;
            }
        }
        Ok(())
    }
}

/// Overwrites a range with zeros, as far as the file has it.
fn erase(file: &File, range: Range<u64>) -> io::Result<()> {
    let len = range.end.min(file.metadata()?.len()).saturating_sub(range.start);
    file.write_all_at(&vec![0; usize::try_from(len).unwrap_or(0)], range.start)
}
