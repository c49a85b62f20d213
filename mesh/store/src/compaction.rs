//! Compaction: merges newly flushed tables into larger sorted ones, so that lookups read few tables
//! and the space of overwritten or removed rows is reclaimed.
//!
//! The engine would compact on the thread that also flushes tables and retires journals, blocking
//! that work for the length of a compaction. So it is [configured](crate::engine::layout) never to
//! compact, and the store runs the engine's strategy on a thread of its own.

use std::{
    collections::BTreeMap,
    io, iter,
    sync::{
        Arc, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use fjall::{AbstractTree as _, Keyspace, PersistMode, SeqNo, compaction::Leveled};
use lsm_tree::compaction::PullDown;

use crate::{WriteError, views::Versions, writer::Shared};

/// Number of level-0 tables that triggers a compaction. Each spans all keys, so a lookup may have
/// to read them all.
const L0_THRESHOLD: u8 = 8;

/// Minimum target size of a compacted table in bytes, however small the write buffer.
const MIN_TABLE_SIZE: u64 = 1 << 20;

/// Maximum keyspaces queued for compaction. Any others are queued again on their next flush.
const MAX_WAITING: usize = 64;

/// Maximum bytes that a level-0 compaction may rewrite in the next level. The compaction strategy
/// aims to keep that level at half this size, and inserts a new level above it if it grows larger.
const MAX_BASE_LEVEL: u64 = 256 << 20;

/// Maximum number of polls for a flush to finish, 10 ms apart: 10 s in total.
const MAX_FLUSH_POLLS: u32 = 1000;

/// Interval at which an idle store checks that the engine hasn't failed, and deletes unused tables.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The engine's bottom level, which has no older rows below it.
const LAST_LEVEL: u8 = 6;

/// Bytes of newer tables below which a keyspace isn't merged for its removed rows alone.
const MIN_RECLAIMED: u64 = 4 << 20;

/// Each keyspace by name, with the LSM-tree versions that readers were using at the last check.
type Held = BTreeMap<String, (Keyspace, Versions)>;

/// A handle to the compaction thread.
pub(crate) struct Compactor {
    queue: SyncSender<Keyspace>,
    is_stopping: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Compactor {
    pub(crate) fn start(shared: &Arc<Shared>, write_buffer: u64) -> io::Result<Self> {
        let (queue, waiting) = sync_channel(MAX_WAITING);
        let (shared, is_stopping) = (Arc::clone(shared), Arc::<AtomicBool>::default());
        let ends = Arc::clone(&is_stopping);
        // Make compacted tables only a few times as large as flushed ones, so that each compaction
        // rewrites few rows.
        let strategy = Leveled::default()
            .with_l0_threshold(L0_THRESHOLD)
            .with_table_target_size(write_buffer.saturating_mul(2).max(MIN_TABLE_SIZE));
        // After a restart, any keyspace may have tables that still need compaction.
        let recovered = shared.all_keyspaces();
        let merge = move || {
            let (strategy, mut held) = (Arc::new(strategy), Held::new());
            let notified = iter::from_fn(|| next_due(&shared, &waiting));
            for due in recovered.into_iter().map(Some).chain(notified) {
                if let Some(keyspace) = due {
                    compact_due(&shared, (&keyspace, &mut held), &strategy, &ends);
                }
                for (keyspace, versions) in held.values_mut() {
                    if !ends.load(Relaxed) {
                        reclaim(&shared, keyspace);
                    }
                    *versions = shared.views.prune_versions(keyspace);
                }
            }
        };
        let thread = thread::Builder::new().name("aether-merges".to_owned()).spawn(merge)?;
        Ok(Self { queue, is_stopping, thread })
    }

    /// Queues a keyspace that has, or soon will have, new tables. Returns whether the thread is
    /// alive.
    pub(crate) fn notify(&self, keyspace: &Keyspace) -> bool {
        !matches!(self.queue.try_send(keyspace.clone()), Err(TrySendError::Disconnected(_)))
    }

    /// Stops the thread after the current compaction.
    pub(crate) fn stop(self) {
        self.is_stopping.store(true, Relaxed);
        drop(self.queue);
        if self.thread.join().is_err() {
            tracing::error!("the compaction thread panicked");
        }
    }
}

/// Waits for the next keyspace to compact, or until the probe interval elapses. Then poisons the
/// store if a flush has failed, because the engine reports that only on the next write.
fn next_due(shared: &Shared, queue: &Receiver<Keyspace>) -> Option<Option<Keyspace>> {
    match queue.recv_timeout(PROBE_INTERVAL) {
        Err(RecvTimeoutError::Timeout) => {}
        received => return received.ok().map(Some),
    }
    if shared.check_poison().is_ok()
        && let Err(error) = shared.db.persist(PersistMode::Buffer)
    {
        shared.fail(WriteError::Engine(error));
    }
    Some(None)
}

/// Compacts a keyspace until the strategy finds nothing more to do.
fn compact_due(
    shared: &Shared,
    (keyspace, held): (&Keyspace, &mut Held),
    strategy: &Arc<Leveled>,
    is_stopping: &AtomicBool,
) {
    while !is_stopping.load(Relaxed) {
        let versions = shared.views.prune_versions(keyspace);
        held.insert(keyspace.name().to_string(), (keyspace.clone(), versions));
        let before = keyspace.tree.current_version().id();
        let merged = shared.can_compact(keyspace).then(|| {
            let _guard = shared.lock_compaction();
            keyspace.tree.compact(Arc::clone(strategy) as _, shared.gc_watermark())
        });
        match merged {
            Some(Ok(())) if keyspace.tree.current_version().id() != before => {}
            Some(Err(error)) => {
                // No data is lost. The next flush triggers a retry.
                tracing::error!(%error, keyspace = %keyspace.name(), "compaction failed");
                return;
            }
            _ => return,
        }
    }
}

/// Merges all tables of a small keyspace if many of its rows are removals. The strategy goes by
/// sizes, and removals are small, so it would keep some 300 MB however little is live.
fn reclaim(shared: &Shared, keyspace: &Keyspace) {
    let tree = &keyspace.tree;
    let size = tree.disk_space();
    let version = tree.current_version();
    let last = version.level(usize::from(LAST_LEVEL)).map_or(0, |level| level.size());
    let rows: u64 = version.iter_tables().map(|table| table.metadata.item_count).sum();
    drop(version);
    let pays = size <= 2 * MAX_BASE_LEVEL
        && size.saturating_sub(last) >= MIN_RECLAIMED.max(last / 4)
        && tree.tombstone_count() >= rows / 4;
    // The merge may drop the newest row of all tables. The engine then retains its journals until
    // it flushes a newer one, so there must be one to flush.
    if pays
        && !tree.active_memtable().is_empty()
        && shared.has_capacity_for(size)
        && let Err(error) = merge_levels(shared, keyspace, shared.gc_watermark())
    {
        tracing::error!(%error, keyspace = %keyspace.name(), "compaction failed");
    }
}

/// Whether a keyspace needs compaction. The engine also flushes tables on its own, to retire a
/// journal.
pub(crate) fn is_due(keyspace: &Keyspace) -> bool {
    keyspace.tree.l0_run_count() >= usize::from(L0_THRESHOLD)
}

/// Returns an upper bound on the bytes that the next compaction writes: all of level 0, plus the
/// part of the next level that it may rewrite.
pub(crate) fn space_needed(keyspace: &Keyspace) -> u64 {
    let version = keyspace.tree.current_version();
    max_output(version.iter_levels().map(|level| level.size()))
}

/// Returns the maximum bytes that a level-0 compaction writes, given the size of each level,
/// starting with level 0.
fn max_output(mut levels: impl Iterator<Item = u64>) -> u64 {
    let new = levels.next().unwrap_or(0);
    new + levels.find(|size| *size > 0).unwrap_or(0).min(MAX_BASE_LEVEL)
}

/// Flushes the memtables of all keyspaces. Only flushed data is compacted. Also, the engine retains
/// a journal until every keyspace has a table at least as new as that journal, and a keyspace that
/// holds only tombstones would have no table after the compaction. Returns whether the flushes
/// have finished.
pub(crate) fn flush_all(shared: &Shared) -> fjall::Result<bool> {
    let all = shared.all_keyspaces();
    for keyspace in &all {
        keyspace.rotate_memtable()?;
    }
    let is_written = |keyspace: &Keyspace| keyspace.tree.sealed_memtable_count() == 0;
    // The wait is bounded, because a failed engine never flushes again.
    for _ in 0..MAX_FLUSH_POLLS {
        if all.iter().all(is_written) {
            return Ok(true);
        }
        thread::sleep(Duration::from_millis(10));
    }
    Ok(false)
}

/// Flushes a keyspace and compacts all its tables.
pub(crate) fn compact_all(shared: &Shared, keyspace: &Keyspace) -> fjall::Result<()> {
    flush_all(shared)?;
    merge_levels(shared, keyspace, shared.gc_watermark())
}

/// Compacts all tables of a keyspace into one level, without the overwritten rows below
/// `watermark`. Starts with the lowest level, so that an older table is never above a newer one.
pub(crate) fn merge_levels(
    shared: &Shared,
    keyspace: &Keyspace,
    watermark: SeqNo,
) -> fjall::Result<()> {
    let _guard: MutexGuard<'_, ()> = shared.lock_compaction();
    let tree = &keyspace.tree;
    let is_filled = |level: &u8| tree.level_table_count(usize::from(*level)) > Some(0);
    let mut levels: Vec<u8> = (0..LAST_LEVEL).rev().filter(is_filled).collect();
    if levels.is_empty() && is_filled(&LAST_LEVEL) {
        levels.push(LAST_LEVEL);
    }
    for level in levels {
        let version = tree.current_version();
        let size = |level: u8| version.level(usize::from(level)).map_or(0, |level| level.size());
        // On a full disk, a half-written table would only waste space.
        if !shared.has_capacity_for(size(level) + size(LAST_LEVEL)) {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        tree.compact(Arc::new(PullDown(level, LAST_LEVEL)), watermark)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{Batch, Durability, Options, Store};

    use super::*;

    #[test]
    fn a_merge_needs_space_for_new_tables_and_a_bounded_part_of_one_level() {
        const GIB: u64 = 1 << 30;
        assert_eq!(max_output([].into_iter()), 0);
        assert_eq!(max_output([7, 0, 0, 5, GIB].into_iter()), 12);
        assert_eq!(max_output([7, 0, 0, 0, 100 * GIB].into_iter()), 7 + MAX_BASE_LEVEL);
    }

    #[test]
    fn a_quiet_keyspace_gives_up_the_files_that_a_merge_has_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Store::open(folder.path(), Options::default()).unwrap();
        let put = |store: &Store| {
            let (mut batch, keyspace) = (Batch::new(), store.keyspace("k").unwrap());
            batch.put(&keyspace, [1], &[1]);
            store.commit(batch, Durability::Buffered).wait().unwrap();
            keyspace
        };
        (0..3).for_each(|_| put(&open()).engine.rotate_memtable_and_wait().unwrap());
        let store = open();
        put(&store).merge().unwrap();
        let tables = put(&store).engine.path().join("tables");
        assert!((0..6_000).any(|_| {
            thread::sleep(Duration::from_millis(10));
            std::fs::read_dir(&tables).unwrap().count() == 1
        }));
    }

    #[test]
    fn removed_rows_free_their_space_long_before_a_level_is_full() {
        let store = Store::temporary(Options::default()).unwrap();
        let keyspace = store.keyspace("k").unwrap();
        let commit = |batch| store.commit(batch, Durability::Buffered).wait().unwrap();
        let noise = |at: u64| xxhash_rust::xxh3::xxh3_64(&at.to_le_bytes()).to_le_bytes();
        let value: Vec<u8> = (0..12_500).flat_map(noise).collect();
        for key in 0..200 {
            let mut batch = Batch::new();
            batch.put(&keyspace, [key], &value);
            batch.put(&keyspace, [255], &[key]);
            commit(batch);
        }
        keyspace.engine.rotate_memtable_and_wait().unwrap();
        let mut batch = Batch::new();
        (1..200).for_each(|key| _ = batch.remove(&keyspace, [key]));
        commit(batch);
        keyspace.engine.rotate_memtable_and_wait().unwrap();
        let mut batch = Batch::new();
        batch.put(&keyspace, [255], &[0]);
        commit(batch);
        assert!((0..6_000).any(|_| {
            thread::sleep(Duration::from_millis(10));
            keyspace.engine.disk_space() < 1 << 20
        }));
        assert_eq!(*keyspace.get(&[0]).unwrap().unwrap(), *value);
    }

    #[test]
    fn a_failed_flush_is_reported_without_another_commit() {
        let store = Store::temporary(Options::default()).unwrap();
        let keyspace = store.keyspace("k").unwrap();
        let mut batch = Batch::new();
        batch.put(&keyspace, [1], &[1]);
        store.commit(batch, Durability::Buffered).wait().unwrap();
        std::fs::remove_dir(keyspace.engine.path().join("tables")).unwrap();
        keyspace.engine.rotate_memtable().unwrap();
        let has_failed = (0..6_000).any(|_| {
            thread::sleep(Duration::from_millis(10));
            store.health().is_err()
        });
        assert!(has_failed);
    }

    #[test]
    fn tables_that_the_engine_wrote_by_itself_are_merged_after_a_commit() {
        let store = Store::temporary(Options::default()).unwrap();
        let keyspace = store.keyspace("k").unwrap();
        let put = |key: u8| {
            let mut batch = Batch::new();
            batch.put(&keyspace, [key], &[key]);
            store.commit(batch, Durability::Buffered).wait().unwrap();
        };
        // The engine may move the first tables to empty levels without rewriting them. Later tables
        // overlap them, so those stay in level 0.
        while !is_due(&keyspace.engine) {
            put(0);
            put(255);
            keyspace.engine.rotate_memtable_and_wait().unwrap();
        }
        let is_merged = (0..6_000).any(|_| {
            put(1);
            thread::sleep(Duration::from_millis(10));
            !is_due(&keyspace.engine)
        });
        assert!(is_merged);
    }
}
