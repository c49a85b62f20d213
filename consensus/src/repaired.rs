//! Making the Simplex groups safe to run in a store that was copied from a damaged one.

mod remains;
mod votes;

use std::collections::BTreeSet;

use aether_core::Hash;
use aether_light::GroupId;
use aether_store::{Batch, CopyStats, DamagedStore, Durability, Slice, Store};

use self::remains::{Remains, height_of, last_stored, readable};
use crate::{
    error::OpenError,
    member::proto::Anchor,
    simplex::proto::record::Record,
    storage::{
        chain::{HALT, LOCAL, RESTORING, remove_rows, row},
        is_vote_log, log_name,
    },
};

const STATE: &str = "groups";
const BLOCKS: &str = "group-blocks";

/// What a repair has left of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RepairedGroup {
    /// The group's id.
    pub id: GroupId,
    /// The height of the state that is kept, or `None` if no state can be rebuilt.
    pub kept: Option<u64>,
    /// The height that the member is known to have reached. It neither votes nor is ready until it
    /// is there again, or the group is recovered.
    pub reached: u64,
    /// Whether it may have had even later blocks. A validator then follows until it is admitted.
    pub may_lack_more: bool,
    /// The height up to which old blocks were given up because of a gap, or 0. The state has them.
    pub pruned: u64,
}

/// Prepares the groups in the `copy` of a damaged store, before a node first opens it: the `listed`
/// ones, and all that have rows. `stats` is the result of [`DamagedStore::copy`]. For Raft groups,
/// see [`crate::raft::mark_repaired`].
///
/// A validator whose vote log has lost records only follows until it is admitted again, as after a
/// restore. Lost blocks are taken from the vote log, and from the writes that follow the damage. A
/// member that gets any, or whose state lacks rows, executes its blocks again when it is opened.
///
/// # Errors
/// The copy can't be read or written.
pub fn mark_repaired(
    damaged: &DamagedStore,
    copy: &Store,
    stats: &[CopyStats],
    listed: &[GroupId],
) -> Result<Vec<RepairedGroup>, OpenError> {
    let cut = stats.iter().filter(|stats| stats.lost > 0 && is_vote_log(&stats.name));
    let mut cut: BTreeSet<String> = cut.map(|stats| stats.name.clone()).collect();
    let mut groups = stored_groups(copy)?;
    groups.extend(listed);
    let mut all = Vec::new();
    for group in groups {
        let mut repaired = repair(damaged, copy, group)?;
        repaired.may_lack_more |= cut.contains(&log_name(&group));
        cut.extend(repaired.may_lack_more.then(|| log_name(&group)));
        all.push(repaired);
    }
    let mut batch = Batch::new();
    for name in cut {
        let mut opened = copy.log(&name)?;
        opened.records.retain(|record| record.first() != Some(&Record::LIFE));
        opened.records.push(Record::restored(false).encode());
        batch.rewrite(&opened.log, opened.records);
    }
    copy.commit(batch, Durability::Synced).wait()?;
    Ok(all)
}

/// Gives a group the longest history that is left, and notes the height that it had.
fn repair(damaged: &DamagedStore, copy: &Store, id: GroupId) -> Result<RepairedGroup, OpenError> {
    let prefix = id.as_hash().as_bytes();
    let is_whole = damaged.store().is_none()
        || (damaged.is_whole(copy, STATE, prefix) && has_last_block(damaged, copy, prefix));
    let (height, _) = last_stored(copy, &id)?;
    let kept = is_whole.then_some(height);
    let mut repaired = RepairedGroup { id, kept, reached: height, may_lack_more: false, pruned: 0 };
    if is_whole && damaged.journals() == 0 && damaged.store().is_some() {
        return Ok(repaired);
    }
    // Local rows with holes would pass for complete.
    if !is_whole && !damaged.is_whole(copy, STATE, &row(&id, LOCAL, &[])) {
        remove_rows(copy, &copy.keyspace(STATE)?, &id, &[LOCAL])?;
    }
    let later = damaged.with_later_writes().unwrap_or(copy);
    let mut anchor = Anchor::load(later, &id).or_else(|_| Anchor::load(copy, &id))?;
    let remains = Remains::read(later, copy, id, &anchor)?;
    // A whole state isn't given up for a snapshot that a later one may have replaced.
    let run = remains.longest_run(kept.unwrap_or(0)).filter(|run| {
        !is_whole || !remains.had_more || *run.last.applied.snapshot.as_bytes() == [0; 32]
    });
    let state = copy.keyspace(STATE)?;
    let halt = row(&id, HALT, &[]);
    let mut batch = Batch::new();
    if let Some((key, value)) = rejection(later, &id)? {
        batch.put(&state, key, &value);
    } else {
        if let Some(run) = run {
            remains.write(&run, copy)?;
            repaired.kept = Some(run.last.height);
            repaired.pruned = height_of(run.base.filter(|_| run.base != remains.base));
        } else if !is_whole && state.get(&halt)?.is_none() {
            batch.put(&state, halt, &[]);
        }
        anchor.height = anchor.height.max(remains.reached);
    }
    anchor.write(&state, &id, &mut batch);
    copy.commit(batch, Durability::Buffered).wait()?;
    Ok(RepairedGroup { reached: remains.reached, may_lack_more: remains.had_more, ..repaired })
}

/// Returns the row which says that a group's history has forked, or is being discarded.
fn rejection(store: &Store, group: &GroupId) -> Result<Option<(Vec<u8>, Slice)>, OpenError> {
    let state = store.keyspace(STATE)?;
    let read = |kind| {
        let key = row(group, kind, &[]);
        readable(&state, &key).map(|value| (key, value))
    };
    Ok(read(RESTORING).or_else(|| read(HALT).filter(|(_, value)| !value.is_empty())))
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
