//! Opening the storage engine, and the on-disk layout of its keyspaces.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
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
use lsm_tree::{Guard as _, SeqNo, SequenceNumberCounter};

use crate::{OpenError, Options, folder::Folder, journal};

/// Maximum total size of the engine's journals in bytes. All are replayed on open.
const MAX_JOURNALS: u64 = 128 << 20;

/// Path of the engine's per-keyspace settings, relative to its folder.
const META_KEYSPACE: &str = "keyspaces/0";

/// Thresholds for table count and table size, so high that the engine never compacts.
const NEVER_COMPACT: (u8, u64) = (u8::MAX, 1 << 50);

/// A newly opened engine, and the number of bytes that it truncated from its journals.
pub(crate) type Opened = (fjall::Database, u64);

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
    if let Some((newest, end)) = before.last_key_value()
        && folder.was_unclean()
    {
        journal::resync(&engine, *newest, *end, options.faults.as_ref()).map_err(failed)?;
    }
    let builder = fjall::Database::builder(&engine)
        .cache_size(options.cache)
        .worker_threads(options.workers.max(1))
        .max_cached_files(Some(options.max_open_files.max(10)))
        .max_journaling_size(MAX_JOURNALS)
        .manual_journal_persist(true);
    // The engine panics on some kinds of corruption.
    let open = AssertUnwindSafe(|| migrate(&engine).and_then(|()| builder.open()));
    let db = catch_unwind(open)
        .unwrap_or(Err(fjall::Error::Unrecoverable))
        .map_err(|source| OpenError::Engine { path: engine.clone(), source })?;
    let after = journal::ends(&engine).map_err(failed)?;
    let cut = |(number, end): (&u64, &u64)| end.saturating_sub(*after.get(number).unwrap_or(end));
    let trimmed = before.iter().map(cut).sum();
    if trimmed > 0 {
        tracing::warn!(trimmed, "the engine cut off its journal where it couldn't read on");
    }
    if let Some(faults) = &options.faults {
        faults.synced_engine(&engine).map_err(failed)?;
    }
    Ok((db, trimmed))
}

/// Updates older keyspaces to the settings of [`layout`] that leave flushing and compaction to the
/// store. The engine reads these settings only on open.
fn migrate(engine: &Path) -> fjall::Result<()> {
    let path = engine.join(META_KEYSPACE);
    if !path.try_exists()? {
        return Ok(());
    }
    let (tables, bytes) = NEVER_COMPACT;
    let rules = [
        ("leveled_l0_threshold", tables.to_le_bytes().to_vec()),
        ("leveled_target_size", bytes.to_le_bytes().to_vec()),
        ("max_memtable_size", u64::MAX.to_le_bytes().to_vec()),
    ];
    let numbers = SequenceNumberCounter::default();
    let meta = lsm_tree::Config::new(path, numbers.clone(), numbers.clone()).open()?;
    let mut changes = Vec::new();
    // Keys are `n` + id for a keyspace, and `c` + id + name for each of its settings.
    for row in meta.prefix("n", SeqNo::MAX, None) {
        let number = row.key()?;
        for (name, value) in &rules {
            let key = [b"c", &number[1..], name.as_bytes()].concat();
            if meta.get(&key, SeqNo::MAX)?.as_deref() != Some(value) {
                changes.push((key, value));
            }
        }
    }
    if changes.is_empty() {
        return Ok(());
    }
    // The row with the highest sequence number wins.
    numbers.fetch_max(meta.get_highest_seqno().map_or(0, |newest| newest + 1));
    let mut all = meta.ingestion()?;
    for (key, value) in changes {
        all.write(key, &value[..])?;
    }
    Ok(all.finish()?)
}
