//! Making the Raft groups safe to run in a store that was copied from a damaged one.
//!
//! A journal that has merely lost its end needs no repair: the node starts in the state that a
//! repair would leave.

use aether_core::wire::Reader;
use aether_store::{Batch, CopyStats, DamagedStore, Durability, Store};

use super::{
    error::OpenError,
    journal::{JOURNAL, Journal, needs_journal},
    storage::{DISK, GROUPS, KEYSPACES, LINEAGE, REPLICAS, Slot, Storage, numbered},
    ticket::Invitation,
};

/// What a repair has left of a node's Raft groups, apart from those that it dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Repaired {
    /// They have all their synced writes, and keep their votes.
    Whole,
    /// They may lack synced writes, so each has no vote until a leader promotes it or the group is
    /// recovered.
    Behind,
    /// The records that all groups share are damaged. Copy the store again, without [`KEYSPACES`].
    Unusable,
}

/// Prepares the `copy` of a damaged store, before a node first opens it. `stats` is the result of
/// [`DamagedStore::copy`].
///
/// A group that lacks all writes since some moment is kept. One that lacks any other rows is
/// dropped, because it would serve a state that never existed.
///
/// # Errors
/// The copy can't be read or written.
pub fn mark_repaired(
    damaged: &DamagedStore,
    copy: &Store,
    stats: &[CopyStats],
) -> Result<Repaired, OpenError> {
    let [meta, rows] = KEYSPACES;
    if !stats.iter().any(|stats| KEYSPACES.contains(&stats.name.as_str())) {
        return Ok(Repaired::Whole);
    }
    if ![DISK, LINEAGE, GROUPS].iter().all(|kind| damaged.is_whole(copy, meta, &[*kind])) {
        return Ok(Repaired::Unusable);
    }
    let storage = Storage::open(copy)?;
    let is_whole = |slot: Slot| {
        let table = storage.head(slot).map(|head| head.table.to_be_bytes());
        damaged.is_whole(copy, meta, &numbered(REPLICAS, slot, &[]))
            && table.is_ok_and(|table| damaged.is_whole(copy, rows, &table))
    };
    let groups = storage.inventory()?.groups;
    let mut batch = Batch::new();
    for (_, dropped) in groups.iter().filter(|(slot, _)| !is_whole(**slot)) {
        // Its subgroups, such as the shards of a map, are of no use without it.
        let below = format!("{}/", dropped.name);
        for (slot, group) in &groups {
            if group.name == dropped.name || group.name.starts_with(&below) {
                storage.unlist_group(&mut batch, *slot);
            }
        }
    }
    copy.commit(batch, Durability::Synced).wait()?;

    let is_journal_cut = stats.iter().any(|stats| stats.name == JOURNAL && stats.lost > 0);
    if damaged.journals() == 0 && !(is_journal_cut && needs_journal(copy)) {
        return Ok(Repaired::Whole);
    }
    Journal::apply(&storage, &copy.log(JOURNAL)?.records, true)?;
    Ok(Repaired::Behind)
}

/// Returns the name of each readable group in a store that may be damaged, and the index of the
/// last entry that its rows have applied.
pub fn salvage_applied(store: &Store) -> Vec<(String, u64)> {
    if !store.keyspaces().iter().any(|name| name == KEYSPACES[0]) {
        return Vec::new();
    }
    let (Ok(storage), Ok(meta)) = (Storage::open(store), store.keyspace(KEYSPACES[0])) else {
        return Vec::new();
    };
    let groups = meta.salvage(&[GROUPS]).flatten().filter_map(|(key, value)| {
        let head = storage.head(Reader::new(&key[1..]).u64().ok()?).ok()?;
        Some((Invitation::read(&mut Reader::new(&value)).ok()?.name, head.applied.last.index))
    });
    groups.collect()
}
