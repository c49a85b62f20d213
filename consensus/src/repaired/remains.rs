//! Piecing a group's history together from the rows of a damaged store and from its vote log.
//!
//! Any row may be missing or outdated. But each block names its parent, so a run that leads from a
//! certified block back to a snapshot or the genesis is the true history. Executing that run again
//! restores the state.
//!
//! A group keeps its whole state if each block since its last snapshot is readable in the engine,
//! the vote log or a segment. Otherwise the repair names the lost heights, and the member neither
//! votes nor is ready until it has those blocks again. A gap before the snapshot costs only the
//! older blocks, which an archive fetches again. A chain rebuilds lost rows of its history from its
//! blocks, after a gap from the snapshot on.

use std::collections::BTreeMap;

use aether_core::{Hash, wire::Reader};
use aether_light::{GroupId, Header, StateRoot};
use aether_store::{Batch, Durability, Keyspace, Segments, Slice, Store};

use super::{BLOCKS, STATE, votes::Logged};
use crate::{
    error::OpenError,
    member::proto::Anchor,
    simplex::proto::record::Record,
    snapshots::proto::checkpoints::Checkpoints,
    storage::{
        block_row::BlockRow,
        chain::{self, BASE, CHECKPOINTS, HALT, HANDOVERS, RESTORING, encode_base, row},
        log_name,
    },
};

/// The number of blocks that are written in one commit.
const BLOCKS_PER_COMMIT: u64 = 64;

/// Consecutive blocks from which the state can be rebuilt.
pub(super) struct Run {
    pub(super) last: Header,
    /// The block before the first, unless that is the genesis.
    pub(super) base: Option<Header>,
    /// The epoch in which execution starts.
    first_epoch: u64,
}

/// All that is readable of a group.
pub(super) struct Remains {
    group: GroupId,
    state: Keyspace,
    blocks: Keyspace,
    segments: Segments,
    logged: Logged,
    /// The certified blocks of the log. Segments may also have those of a discarded history.
    certified: BTreeMap<u64, Hash>,
    checkpoints: Checkpoints,
    pub(super) base: Option<Header>,
    /// The height of the last block that is known to have been final.
    pub(super) reached: u64,
    /// Whether the log shows that there were even later ones.
    pub(super) had_more: bool,
}

impl Remains {
    /// Reads the rows of `damaged`, and the vote log that `copy` has taken over.
    pub(super) fn read(
        damaged: &Store,
        copy: &Store,
        group: GroupId,
        anchor: &Anchor,
    ) -> Result<Self, OpenError> {
        let state = damaged.keyspace(STATE)?;
        let name = log_name(&group);
        let mut logged = Logged::default();
        logged.read(&group, &copy.log(&name)?.records, |record| !anchor.overrules(record));
        let checkpoints = readable(&state, &row(&group, CHECKPOINTS, &[]));
        let checkpoints = checkpoints.and_then(|value| Checkpoints::decode(&value).ok());
        let last = last_stored(damaged, &group)?;
        let certified = logged.certified();
        let last_logged = certified.values().next_back().and_then(|hash| logged.block(hash));
        let last_logged = last_logged.map(|stored| place(stored.block.header(), stored.view));
        let (reached, view) = last.max(last_logged.unwrap_or_default());
        let mut remains = Self {
            group,
            base: base(&state, &group),
            state,
            blocks: damaged.keyspace(BLOCKS)?,
            segments: copy.segments(&name)?,
            had_more: logged.floor > view,
            logged,
            certified,
            checkpoints: checkpoints.unwrap_or_default(),
            reached,
        };
        remains.read_segments(last.0)?;
        Ok(remains)
    }

    /// Adds the segments' blocks from the last snapshot up to `last` whose rows are lost.
    fn read_segments(&mut self, last: u64) -> Result<(), OpenError> {
        let needed = self.checkpoints.height()..=last;
        let is_wanted = |record: &Record| {
            let Record::Block(block) = record else { return true };
            let height = block.header().height;
            needed.contains(&height) && readable(&self.blocks, &key(&self.group, height)).is_none()
        };
        for segment in self.segments.list()? {
            let records = self.segments.salvage(segment).unwrap_or_default();
            self.logged.read(&self.group, &records, is_wanted);
        }
        Ok(())
    }

    /// Returns the run that reaches furthest, if any ends above `height`.
    pub(super) fn longest_run(&self, height: u64) -> Option<Run> {
        let mut last = self.reached;
        while last > height.max(height_of(self.base)) {
            match self.run_to(last) {
                Ok(run) => return Some(run),
                Err(missing) => last = missing - 1,
            }
        }
        None
    }

    /// Follows the parents of the block at `end`. Fails with a height that no run can include.
    fn run_to(&self, end: u64) -> Result<Run, u64> {
        let last = self.certified_at(end).ok_or(end)?;
        let start = self.snapshot_height(&last).filter(|start| *start < end).ok_or(end)?;
        let mut run = Run { last, base: self.base, first_epoch: last.epoch };
        let mut child = last;
        let mut hash = last.hash(&self.group);
        for height in (height_of(self.base) + 1..=end).rev() {
            let stored = self.row(height, &hash).map(|(header, _)| header);
            let header = stored.or_else(|| Some(*self.logged.block(&hash)?.block.header()));
            // Only its row has the state root of a block that won't be executed again.
            if height <= start && stored.is_none() {
                let base = header.or((height < start).then_some(child)).ok_or(height)?;
                hash = base.hash(&self.group);
                run.base = Some(base);
                break;
            }
            child = header.ok_or(height)?;
            hash = child.parent;
            if height > start {
                run.first_epoch = child.epoch;
            }
        }
        let base = run.base.map_or(*self.group.as_hash(), |base| base.hash(&self.group));
        let has_handovers = (1..=run.first_epoch).all(|epoch| {
            readable(&self.state, &row(&self.group, HANDOVERS, &epoch.to_be_bytes())).is_some()
        });
        (hash == base && has_handovers).then_some(run).ok_or(start + 1)
    }

    fn certified_at(&self, height: u64) -> Option<Header> {
        if let Some(hash) = self.certified.get(&height) {
            return Some(*self.logged.block(hash)?.block.header());
        }
        let head = BlockRow::decode(readable(&self.blocks, &key(&self.group, height))?).ok()?.head;
        head.finalization.is_some().then_some(head.header)
    }

    /// Returns the height from which a member with this `last` block executes again. A member keeps
    /// only its latest snapshots, so an earlier one is of no use.
    fn snapshot_height(&self, last: &Header) -> Option<u64> {
        let named = last.applied.snapshot;
        let pending = self.checkpoints.pending();
        let made = pending.and_then(|pending| Some((pending.height, pending.made?.snapshot)));
        if self.base.is_some_and(|base| base.applied.snapshot == named) {
            made.map(|(height, _)| height)
        } else if *named.as_bytes() == [0; 32] {
            Some(0)
        } else if named == *self.checkpoints.newest() {
            Some(self.checkpoints.height())
        } else {
            made.filter(|(_, snapshot)| *snapshot == named).map(|(height, _)| height)
        }
    }

    /// Returns the header and the row of a block, if its payload is readable too.
    fn row(&self, height: u64, hash: &Hash) -> Option<(Header, Slice)> {
        let value = readable(&self.blocks, &key(&self.group, height))?;
        let block =
            BlockRow::decode(value.clone()).ok()?.block(&self.group, &self.segments).ok()?;
        (block.hash() == hash).then_some((*block.header(), value))
    }

    /// Replaces the history in `copy` with a run, which is executed when the group is opened.
    pub(super) fn write(&self, run: &Run, copy: &Store) -> Result<(), OpenError> {
        let group = &self.group;
        let state = copy.keyspace(STATE)?;
        let blocks = copy.keyspace(BLOCKS)?;
        let mut batch = Batch::new();
        for (keyspace, kind) in
            [(&blocks, chain::BLOCKS), (&state, HANDOVERS), (&state, BASE), (&state, RESTORING)]
        {
            for old in keyspace.prefix(&row(group, kind, &[])) {
                batch.remove(keyspace, old?.0.to_vec());
            }
        }
        // Execution replaces this root.
        let root = StateRoot::first(group);
        let mut hash = run.last.hash(group);
        for height in (height_of(run.base) + 1..=run.last.height).rev() {
            if let Some((header, value)) = self.row(height, &hash) {
                batch.put(&blocks, key(group, height), &value);
                hash = header.parent;
            } else {
                let stored = self.logged.block(&hash).ok_or(OpenError::Row { row: "block" })?;
                batch.put(&blocks, key(group, height), &BlockRow::encode(&stored, &root, None));
                hash = stored.block.header().parent;
            }
            if height.is_multiple_of(BLOCKS_PER_COMMIT) {
                copy.commit(std::mem::take(&mut batch), Durability::Buffered).wait()?;
            }
        }
        if let Some(base) = &run.base {
            // The root of a base is only read while no block follows it.
            batch.put(&state, row(group, BASE, &[]), &encode_base(base, &root));
        }
        for epoch in 1..=run.first_epoch {
            let key = row(group, HANDOVERS, &epoch.to_be_bytes());
            let handover = readable(&self.state, &key).ok_or(OpenError::Row { row: "handover" })?;
            batch.put(&state, key, &handover);
        }
        batch.put(&state, row(group, CHECKPOINTS, &[]), &self.checkpoints.encode());
        batch.put(&state, row(group, HALT, &[]), &[]);
        Ok(copy.commit(batch, Durability::Buffered).wait()?)
    }
}

/// A block's height, and the epoch and view in which it became final.
type Place = (u64, (u64, u64));

fn place(header: &Header, view: u64) -> Place {
    (header.height, (header.epoch, header.view.max(view)))
}

/// Returns the place of the last block that a store has a readable row of.
pub(super) fn last_stored(store: &Store, group: &GroupId) -> Result<Place, OpenError> {
    let rows = store.keyspace(BLOCKS)?.salvage(&row(group, chain::BLOCKS, &[]));
    let last = rows.flatten().last().and_then(|(_, value)| BlockRow::decode(value).ok());
    let base = base(&store.keyspace(STATE)?, group).map(|base| place(&base, 0));
    Ok(last.map(|last| place(&last.head.header, last.head.view)).max(base).unwrap_or_default())
}

fn base(state: &Keyspace, group: &GroupId) -> Option<Header> {
    Header::read(&mut Reader::new(&readable(state, &row(group, BASE, &[]))?)).ok()
}

pub(super) fn height_of(base: Option<Header>) -> u64 {
    base.map_or(0, |header| header.height)
}

pub(super) fn readable(keyspace: &Keyspace, key: &[u8]) -> Option<Slice> {
    keyspace.get(key).ok().flatten()
}

fn key(group: &GroupId, height: u64) -> Vec<u8> {
    row(group, chain::BLOCKS, &height.to_be_bytes())
}
