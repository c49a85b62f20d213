//! Opening the storage engine, and the on-disk layout of its keyspaces.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::Arc,
};

use fjall::{
    AbstractTree as _, CompressionType,
    compaction::Leveled,
    config::{
        BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry,
        PartitioningPolicy,
    },
};
use lsm_tree::{AnyTree, Guard as _, SeqNo, SequenceNumberCounter};

use crate::{
    OpenError, Options,
    folder::Folder,
    journal::{self, progress::Progress, recovery::Whole},
    migrations::migrate,
    synced::Synced,
};

/// Maximum total size of the engine's journals in bytes. All are replayed after a crash.
const MAX_JOURNALS: u64 = 128 << 20;

/// The folder in which the engine keeps one subfolder per keyspace, named by keyspace number.
pub(crate) const KEYSPACES: &str = "keyspaces";
/// Number of the keyspace that lists the others and their settings.
pub(crate) const META_KEYSPACE: u64 = 0;
/// The file in a keyspace's folder that begins with the number of its manifest.
pub(crate) const CURRENT: &str = "current";

/// The OS error codes for too many open files: `ENFILE` and `EMFILE`, or
/// `ERROR_TOO_MANY_OPEN_FILES`. They have no [`io::ErrorKind`].
const TOO_MANY_FILES: &[i32] = if cfg!(windows) { &[4] } else { &[23, 24] };

/// Thresholds for table count and table size, so high that the engine never compacts.
pub(crate) const NEVER_COMPACT: (u8, u64) = (u8::MAX, 1 << 50);

/// A newly opened engine, its position, and the number of bytes truncated from its journals.
pub(crate) type Opened = (fjall::Database, Progress, u64);

/// Returns the on-disk layout for a new keyspace.
///
/// A lookup reads the filter and index of every table that may hold the key. By default the engine
/// stores each as one block, and a block larger than a cache shard is re-read and re-hashed on
/// every lookup, which dominates with millions of rows. So they are partitioned here, except in
/// newly flushed tables, whose filters stay in memory.
///
/// Blocks are compressed, as are journal values of a page or more.
///
/// The store, not the engine, decides when to flush and compact: see [`throttle`](crate::throttle).
pub(crate) fn layout() -> fjall::KeyspaceCreateOptions {
    let divided = PartitioningPolicy::new([false, true]);
    let filter = FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(10.0));
    let (tables, bytes) = NEVER_COMPACT;
    let merges = Leveled::default().with_l0_threshold(tables).with_table_target_size(bytes);
    fjall::KeyspaceCreateOptions::default()
        .max_memtable_size(u64::MAX)
        .data_block_compression_policy(CompressionPolicy::all(CompressionType::Lz4))
        .filter_policy(FilterPolicy::all(filter))
        .filter_block_partitioning_policy(divided.clone())
        .index_block_partitioning_policy(divided)
        .compaction_strategy(Arc::new(merges))
}

/// Opens the engine of a data folder.
pub(crate) fn open(folder: &Folder, options: &Options) -> Result<Opened, OpenError> {
    let engine = folder.engine();
    let failed = |source| OpenError::Io { path: engine.clone(), source };
    let before = journal::ends(&engine).map_err(failed)?;
    let recovered = folder.was_unclean().then(|| recover(&engine, options)).transpose()?;
    let builder = fjall::Database::builder(&engine)
        .cache_size(options.cache)
        .worker_threads(options.workers.max(1))
        .max_cached_files(Some(options.max_open_files.max(10)))
        .max_journaling_size(MAX_JOURNALS)
        .manual_journal_persist(true);
    let db = attempt(folder, || migrate(&engine).and_then(|()| builder.open()))?;
    let after = journal::ends(&engine).map_err(failed)?;
    let cut = |(number, end): (&u64, &u64)| end.saturating_sub(*after.get(number).unwrap_or(end));
    let trimmed = before.iter().map(cut).sum();
    if trimmed > 0 {
        tracing::warn!(trimmed, "truncated an incomplete write at the end of the engine's journal");
    }
    if let Some(faults) = &options.faults {
        faults.synced_engine(&engine).map_err(failed)?;
    }
    let found = before.into_keys().next_back();
    Ok((db, Progress::open(&engine, found, recovered).map_err(failed)?, trimmed))
}

/// Cuts off the writes that a crash has interrupted, and syncs the rest. Fails if more is missing.
fn recover(engine: &Path, options: &Options) -> Result<Synced, OpenError> {
    let failed = |source| OpenError::Io { path: engine.to_owned(), source };
    let whole = Whole::find(engine).map_err(failed)?;
    if whole.is_damaged {
        return Err(OpenError::Damaged { path: journal::path(engine, whole.through.file) });
    }
    whole.cut(engine).map_err(failed)?;
    if let Some((newest, end)) = journal::ends(engine).map_err(failed)?.pop_last() {
        journal::resync(engine, newest, end, options.faults.as_ref()).map_err(failed)?;
    }
    Ok(whole.through)
}

/// Fails if an existing database is missing its journals or a keyspace. The engine would mistake
/// either loss for an interrupted creation: it would start without the rows, and delete the
/// keyspace's tables.
pub(crate) fn check_complete(folder: &Folder) -> Result<(), OpenError> {
    let engine = folder.engine();
    let current = |number| keyspace_path(&engine, number).join(CURRENT);
    let find_missing = || {
        if !journal::exists(&engine)? {
            return Ok(Some(engine.join("*.jnl")));
        }
        if !current(META_KEYSPACE).try_exists()? {
            return Ok(Some(current(META_KEYSPACE)));
        }
        for number in keyspace_numbers(&open_meta(&engine, &SequenceNumberCounter::default())?)? {
            if !current(number).try_exists()? {
                return Ok(Some(current(number)));
            }
        }
        Ok(None)
    };
    attempt(folder, find_missing)?.map_or(Ok(()), |path| Err(OpenError::Missing { path }))
}

/// Runs one step of opening the engine. A failure is reported as corruption, unless the system is
/// out of some resource, in which case a repair would discard intact data.
fn attempt<T>(folder: &Folder, step: impl FnOnce() -> fjall::Result<T>) -> Result<T, OpenError> {
    // The engine panics on some kinds of corruption.
    let result = catch_unwind(AssertUnwindSafe(step)).unwrap_or(Err(fjall::Error::Unrecoverable));
    result.map_err(|error| match error {
        fjall::Error::Locked => OpenError::Locked { path: folder.path().to_owned() },
        fjall::Error::Io(source) | fjall::Error::Storage(lsm_tree::Error::Io(source))
            if is_lack_of_resources(&source) =>
        {
            OpenError::Io { path: folder.engine(), source }
        }
        source => OpenError::Engine { path: folder.engine(), source },
    })
}

pub(crate) fn is_lack_of_resources(error: &io::Error) -> bool {
    use io::ErrorKind::{
        FileTooLarge, OutOfMemory, PermissionDenied, QuotaExceeded, ReadOnlyFilesystem,
        StorageFull, WouldBlock,
    };
    let kinds = [
        FileTooLarge,
        OutOfMemory,
        PermissionDenied,
        QuotaExceeded,
        ReadOnlyFilesystem,
        StorageFull,
        WouldBlock,
    ];
    error
        .raw_os_error()
        .is_some_and(|code| TOO_MANY_FILES.contains(&code) || kinds.contains(&error.kind()))
}

pub(crate) fn keyspace_path(engine: &Path, number: u64) -> PathBuf {
    engine.join(KEYSPACES).join(number.to_string())
}

/// Opens the engine's metadata keyspace. Each keyspace has a row with the key `n` + number, and
/// each of its settings has a row with the key `c` + number + setting name.
pub(crate) fn open_meta(engine: &Path, seqno: &SequenceNumberCounter) -> lsm_tree::Result<AnyTree> {
    lsm_tree::Config::new(keyspace_path(engine, META_KEYSPACE), seqno.clone(), seqno.clone()).open()
}

pub(crate) fn keyspace_numbers(meta: &AnyTree) -> lsm_tree::Result<Vec<u64>> {
    let number = |key: &[u8]| key[1..].try_into().map_err(|_| lsm_tree::Error::Unrecoverable);
    let keys = meta.prefix("n", SeqNo::MAX, None).map(|row| row.key());
    keys.map(|key| number(&key?).map(u64::from_be_bytes)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_resources_is_not_damage() {
        #[cfg(unix)]
        let (lacks, damages) = {
            use rustix::io::Errno;
            let lacks = [Errno::MFILE, Errno::NFILE, Errno::NOSPC, Errno::NOMEM];
            (lacks.map(Errno::raw_os_error), [Errno::NOENT, Errno::IO].map(Errno::raw_os_error))
        };
        // Too many open files, a full disk and no memory; a missing file and a failing device.
        #[cfg(windows)]
        let (lacks, damages) = ([4, 112, 8], [2, 1117]);
        let path = tempfile::tempdir().unwrap();
        let (folder, _) = Folder::open(path.path(), None, None).unwrap();
        let is_damage = |code| {
            let error = || io::Error::from_raw_os_error(code);
            let fail = || Err::<(), _>(lsm_tree::Error::Io(error()).into());
            matches!(attempt(&folder, fail), Err(OpenError::Engine { .. }))
        };
        assert!(!lacks.into_iter().any(is_damage));
        assert!(damages.into_iter().all(is_damage));
    }
}
