//! Making the Simplex groups safe to run in a store that was copied from a damaged one.

use std::collections::BTreeSet;

use aether_core::Hash;
use aether_light::GroupId;
use aether_store::{Batch, CopyStats, DamagedStore, Durability, Store};

use crate::{
    error::OpenError,
    simplex::proto::record::Record,
    storage::{
        chain::{HALT, row},
        is_vote_log,
    },
};

const STATE: &str = "groups";
const BLOCKS: &str = "group-blocks";

/// Prepares the groups in the `copy` of a damaged store, before a node first opens it. `stats` is
/// the result of [`DamagedStore::copy`]. For Raft groups, see [`crate::raft::mark_repaired`].
///
/// A validator whose vote log has lost records only follows until it is admitted again, as after a
/// restore. A member whose state lacks rows, or doesn't belong to its last block, executes its
/// blocks again when it is opened.
///
/// # Errors
/// The copy can't be read or written.
pub fn mark_repaired(
    damaged: &DamagedStore,
    copy: &Store,
    stats: &[CopyStats],
) -> Result<(), OpenError> {
    for log in stats.iter().filter(|stats| stats.lost > 0 && is_vote_log(&stats.name)) {
        let mut opened = copy.log(&log.name)?;
        opened.records.retain(|record| record.first() != Some(&Record::LIFE));
        opened.records.push(Record::restored(false).encode());
        let mut batch = Batch::new();
        batch.rewrite(&opened.log, opened.records);
        copy.commit(batch, Durability::Synced).wait()?;
    }
    let mut batch = Batch::new();
    for group in stored_groups(copy)? {
        let id = group.as_hash().as_bytes();
        let is_whole = damaged.is_whole(copy, STATE, id) && has_last_block(damaged, copy, id);
        let state = copy.keyspace(STATE)?;
        let halt = row(&group, HALT, &[]);
        if !is_whole && state.get(&halt)?.is_none() {
            batch.put(&state, halt, &[]);
        }
    }
    Ok(copy.commit(batch, Durability::Synced).wait()?)
}

/// Returns the groups that have any rows. The list of groups may be damaged too.
fn stored_groups(store: &Store) -> Result<BTreeSet<GroupId>, OpenError> {
    let mut groups = BTreeSet::new();
    for name in store.keyspaces().iter().filter(|name| [STATE, BLOCKS].contains(&name.as_str())) {
        let keyspace = store.keyspace(name)?;
        let mut from = vec![0];
        while let Some((key, _)) = keyspace.range(from..).next().transpose()? {
            let Some(id) = key.first_chunk() else { break };
            let group = GroupId::from_hash(Hash::from_bytes(*id));
            from = row(&group, u8::MAX, &[]);
            groups.insert(group);
        }
    }
    Ok(groups)
}

/// Whether the copy has the block to which a group's state belongs. A member can go on without
/// earlier ones.
fn has_last_block(damaged: &DamagedStore, copy: &Store, group: &[u8]) -> bool {
    let Some(Ok(blocks)) = damaged.store().map(|store| store.keyspace(BLOCKS)) else {
        return false;
    };
    let last = blocks.prefix(group).next_back();
    last.is_none_or(|last| last.is_ok_and(|(key, _)| damaged.is_whole(copy, BLOCKS, &key)))
}
