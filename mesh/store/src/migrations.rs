//! Converting a folder of version 1, once, at opening.

use std::path::Path;

use fjall::AbstractTree as _;
use lsm_tree::{SeqNo, SequenceNumberCounter};

use crate::engine::{META_KEYSPACE, NEVER_COMPACT, keyspace_numbers, keyspace_path, open_meta};

/// Gives each keyspace the settings under which the store, not the engine, schedules flushes and
/// compactions. The engine reads these settings only on open.
pub(crate) fn migrate(engine: &Path) -> fjall::Result<()> {
    if !keyspace_path(engine, META_KEYSPACE).try_exists()? {
        return Ok(());
    }
    let (tables, bytes) = NEVER_COMPACT;
    let rules = [
        ("leveled_l0_threshold", tables.to_le_bytes().to_vec()),
        ("leveled_target_size", bytes.to_le_bytes().to_vec()),
        ("max_memtable_size", u64::MAX.to_le_bytes().to_vec()),
    ];
    let numbers = SequenceNumberCounter::default();
    let meta = open_meta(engine, &numbers)?;
    let mut changes = Vec::new();
    for number in keyspace_numbers(&meta)? {
        for (name, value) in &rules {
            let key = [b"c", &number.to_be_bytes()[..], name.as_bytes()].concat();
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
