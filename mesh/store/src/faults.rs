//! Faults on order, for tests of whatever stands on a store.
//!
//! | what happens to disks | order it with |
//! |---|---|
//! | a sync fails, and what it was to write is never written, though it can be read | [`Faults::fail_next_sync`] |
//! | power fails in the middle of a write: a torn write | [`Faults::tear_next_write`] |
//! | power fails, and what wasn't synced is gone: a lost tail | [`Faults::crash`] |
//! | power fails, and zeros stand in the place of lost pages | [`Faults::leave_zeros`] |
//! | the disk is full | [`Faults::fill_disk`], [`Faults::free_disk`] |
//! | a bit flips | [`Faults::flip_next_write`] |
//! | the disk hangs | [`Faults::stall`], [`Faults::resume`] |
//! | the engine's thread hangs, and writes no table | [`Faults::stall_tables`], [`Faults::resume`] |
//!
//! This is compiled in always and does nothing unless [`Options::faults`](crate::Options::faults)
//! is set, so the store that is tested is the store that ships, and a crate that uses it needs no
//! feature to be tested.

use std::{
    collections::BTreeMap,
    fs::File,
    io, mem,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use crate::{files::FileExt as _, journal};

/// What a disk writes at once.
const PAGE: u64 = 4096;

/// A handle that orders faults of the store it was opened with. Cloning is cheap, and clones order
/// faults of the same store. One handle serves one open store at a time.
#[derive(Clone, Debug, Default)]
pub struct Faults(Arc<(Mutex<Orders>, Condvar)>);

#[derive(Debug, Default)]
struct Orders {
    fail_sync: bool,
    tear: Option<u64>,
    crash: Option<u64>,
    room: Option<u64>,
    flip: Option<usize>,
    stalled: bool,
    stalled_tables: bool,
    zeros: bool,
    patience: Option<Duration>,
    /// Whether a sync has failed.
    has_failed: bool,
    /// What was to be synced when that failed in an earlier life, and wasn't written again.
    lost: BTreeMap<PathBuf, Range<u64>>,
    /// How much of each log is synced.
    logs: BTreeMap<PathBuf, u64>,
    /// The number of the engine's newest journal, and how much of it is synced.
    journal: Option<(u64, u64)>,
}

impl Faults {
    /// No faults yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// No faults yet, but a commit counts as failed after so long, and not after a minute.
    pub fn with_patience(patience: Duration) -> Self {
        let faults = Self::default();
        faults.orders().patience = Some(patience);
        faults
    }

    /// The next sync, of a log or of the engine, fails with an I/O error. The store is poisoned;
    /// what was written is found after the store is reopened, unless [`crash`](Self::crash) is
    /// ordered too. It is never on the disk, though: no later sync writes it, and a crash of a
    /// later store that was given the same handle leaves zeros in its place, unless the store has
    /// written it again.
    pub fn fail_next_sync(&self) {
        self.orders().fail_sync = true;
    }

    /// Power fails before the next sync, and of what wasn't synced by then the first `keep` bytes
    /// of each file are on the disk: `fail_next_sync` and `crash(keep)` at once.
    pub fn tear_next_write(&self, keep: u64) {
        self.orders().tear = Some(keep);
    }

    /// Power fails now. Commits fail from here on, and when the last handle of the store is
    /// dropped, its folder is left as the disk would have it: of what wasn't synced, the first
    /// `keep` bytes of each file, 0 for none.
    ///
    /// The engine writes tables in the background, from what it has in memory and after syncing its
    /// journal. This doesn't undo them, so let what isn't synced stay below
    /// [`Options::write_buffer`](crate::Options::write_buffer).
    pub fn crash(&self, keep: u64) {
        self.orders().crash = Some(keep);
    }

    /// A crash leaves each file as long as it was, with zeros in the place of the pages that were
    /// lost: a file may be made longer before what is in it is written.
    pub fn leave_zeros(&self) {
        self.orders().zeros = true;
    }

    /// Pretends that the disk is full after so many more bytes of keys, values and records.
    pub fn fill_disk(&self, after: u64) {
        self.orders().room = Some(after);
    }

    /// Ends the pretence of [`fill_disk`](Self::fill_disk).
    pub fn free_disk(&self) {
        self.orders().room = None;
    }

    /// Flips one bit of the next value or log record that is written, after its checksum was made:
    /// bit `bit`, modulo its bits, counted from the most significant one of its first byte.
    pub fn flip_next_write(&self, bit: usize) {
        self.orders().flip = Some(bit);
    }

    /// The disk hangs in the next sync, until [`resume`](Self::resume).
    pub fn stall(&self) {
        self.orders().stalled = true;
    }

    /// Pretends that the engine's thread hangs: tables that wait to be written or merged go on
    /// waiting, until [`resume`](Self::resume).
    pub fn stall_tables(&self) {
        self.orders().stalled_tables = true;
    }

    /// Ends [`stall`](Self::stall) and [`stall_tables`](Self::stall_tables).
    pub fn resume(&self) {
        let mut orders = self.orders();
        (orders.stalled, orders.stalled_tables) = (false, false);
        self.0.1.notify_all();
    }

    fn orders(&self) -> MutexGuard<'_, Orders> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets the orders and records of an earlier store, but for what the disk doesn't have.
    pub(crate) fn start(&self) {
        let mut orders = self.orders();
        let (lost, patience) = (mem::take(&mut orders.lost), orders.patience);
        *orders = Orders { lost, patience, ..Orders::default() };
    }

    pub(crate) fn patience(&self) -> Option<Duration> {
        self.orders().patience
    }

    pub(crate) fn hangs_tables(&self) -> bool {
        self.orders().stalled_tables
    }

    pub(crate) fn is_crashed(&self) -> bool {
        self.orders().crash.is_some()
    }

    /// Stands before every sync.
    pub(crate) fn before_sync(&self) -> io::Result<()> {
        let orders = self.orders();
        let mut orders = self
            .0
            .1
            .wait_while(orders, |orders| orders.stalled)
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(keep) = orders.tear.take() {
            orders.crash = Some(keep);
            return Err(io::Error::other("power failed (a fault on order)"));
        }
        if mem::take(&mut orders.fail_sync) {
            orders.has_failed = true;
            return Err(io::Error::other("the sync failed (a fault on order)"));
        }
        Ok(())
    }

    /// Takes so many bytes from the room that is pretended, or answers with what is left if that is
    /// too little.
    pub(crate) fn take_room(&self, bytes: u64) -> Result<(), u64> {
        match &mut self.orders().room {
            Some(room) if *room < bytes => Err(*room),
            Some(room) => {
                *room -= bytes;
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// The room that is pretended.
    pub(crate) fn room(&self) -> Option<u64> {
        self.orders().room
    }

    pub(crate) fn flip(&self, bytes: &mut [u8]) {
        if bytes.is_empty() {
            return;
        }
        if let Some(bit) = self.orders().flip.take() {
            bytes[bit / 8 % bytes.len()] ^= 0x80 >> (bit % 8);
        }
    }

    /// Notes how long a log is, all of which was just synced or found.
    pub(crate) fn synced_log(&self, path: &Path, len: u64) {
        self.orders().logs.insert(path.to_owned(), len);
    }

    /// Notes that what was lost of a file is on its way to the disk again.
    pub(crate) fn written_again(&self, path: &Path) {
        self.orders().lost.remove(path);
    }

    /// Notes where the engine's journals end, all of which was just synced or found.
    pub(crate) fn synced_engine(&self, engine: &Path) -> io::Result<()> {
        self.orders().journal = journal::ends(engine)?.pop_last();
        Ok(())
    }

    /// Leaves the files of a closed store as the disk would have them: if a crash was ordered,
    /// without what wasn't synced.
    pub(crate) fn cut(&self, engine: &Path) -> io::Result<()> {
        let mut orders = self.orders();
        let mut files = Vec::new();
        for (log, synced) in &orders.logs {
            files.push((log.clone(), *synced, log.metadata()?.len()));
        }
        // A journal is synced whole before the next one is begun.
        if let Some((newest, end)) = journal::ends(engine)?.pop_last() {
            let known = orders.journal.filter(|(number, _)| *number == newest);
            let synced = known.map_or(0, |(_, synced)| synced.min(end));
            files.push((journal::path(engine, newest), synced, end));
        }
        for (path, synced, end) in files {
            let file = File::options().write(true).open(&path)?;
            if let Some(keep) = orders.crash {
                let kept = synced.saturating_add(keep).min(end);
                let pages = if orders.zeros { kept / PAGE * PAGE } else { kept };
                file.set_len(pages.max(synced))?;
                if orders.zeros {
                    file.set_len(end)?;
                }
                if let Some(lost) = orders.lost.remove(&path) {
                    let end = lost.end.min(file.metadata()?.len()).max(lost.start);
                    let zeros = vec![0; usize::try_from(end - lost.start).unwrap_or(0)];
                    file.write_all_at(&zeros, lost.start)?;
                }
            } else if orders.has_failed && synced < end {
                let lost = orders.lost.entry(path).or_insert(synced..end);
                *lost = lost.start.min(synced)..end;
            }
        }
        Ok(())
    }
}
