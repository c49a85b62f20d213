//! What a member reads and notes to check itself, and to execute its blocks again.

use std::collections::BTreeSet;

use aether_core::{Hash, PublicKey, wire::Reader};
use aether_light::{Checkpoint, Finality, Genesis, GroupId, Handover, Header, StateRoot};
use aether_store::{Batch, Position, Store};

use super::{
    BASE, BLOCKS, COMPANIONS, Chain, FOLDER, HALT, HANDOVERS, LOCAL, REJOINED, StoredBlock, TIME,
    UNKNOWN_ROOT, first_tip, remove_rows, row, tip_of,
};
use crate::{
    comparison::proto::Halt,
    error::OpenError,
    member::proto::{Anchor, Notes, TrustedFolder},
    storage::block_row::BlockRow,
};

fn read_keys(bytes: &[u8]) -> BTreeSet<PublicKey> {
    bytes.as_chunks().0.iter().copied().map(PublicKey::from_bytes).collect()
}

fn write_keys(keys: &BTreeSet<PublicKey>) -> Vec<u8> {
    keys.iter().flat_map(|key| *key.as_bytes()).collect()
}

impl Chain {
    /// Returns what this member has noted about itself, beside its anchor.
    pub(crate) fn notes(&self, anchor: Anchor) -> Result<Notes, OpenError> {
        let companions = self.noted_companions()?;
        Ok(Notes { halt: self.noted_halt()?, anchor, companions, folder: self.noted_folder()? })
    }

    /// Returns the halt that this member remembers.
    pub(crate) fn noted_halt(&self) -> Result<Option<Halt>, OpenError> {
        let value = self.rows.get(&row(&self.group, HALT, &[]))?;
        Ok(value.map(|value| if value.is_empty() { Halt::Diverged } else { Halt::Fork }))
    }

    /// Returns a batch that notes a fork or a divergence, or removes the note.
    pub(crate) fn note_halt(&self, halt: Option<Halt>) -> Batch {
        let key = row(&self.group, HALT, &[]);
        let mut batch = Batch::new();
        match halt {
            Some(Halt::Fork) => batch.put(&self.rows, key, &[1]),
            Some(_) => batch.put(&self.rows, key, &[]),
            None => batch.remove(&self.rows, key),
        };
        batch
    }

    /// Returns the last time that this member has trusted.
    pub(crate) fn noted_time(&self) -> Result<Option<u64>, OpenError> {
        let value = self.rows.get(&row(&self.group, TIME, &[]))?;
        Ok(value.and_then(|value| Reader::new(&value).u64().ok()))
    }

    /// Returns a batch that notes the trusted time.
    pub(crate) fn note_time(&self, time: u64) -> Batch {
        let mut batch = Batch::new();
        batch.put(&self.rows, row(&self.group, TIME, &[]), &time.to_be_bytes());
        batch
    }

    /// Returns the members that were linked to this validator while it decided alone.
    fn noted_companions(&self) -> Result<BTreeSet<PublicKey>, OpenError> {
        let value = self.rows.get(&row(&self.group, COMPANIONS, &[]))?;
        Ok(read_keys(value.as_deref().unwrap_or_default()))
    }

    /// Returns a batch that notes [these members](Self::noted_companions).
    pub(crate) fn note_companions(&self, keys: &BTreeSet<PublicKey>) -> Batch {
        let mut batch = Batch::new();
        batch.put(&self.rows, row(&self.group, COMPANIONS, &[]), &write_keys(keys));
        batch
    }

    /// Returns the data folder that this member trusts, unless it has noted none yet.
    fn noted_folder(&self) -> Result<Option<TrustedFolder>, OpenError> {
        let value = self.rows.get(&row(&self.group, FOLDER, &[]))?;
        let parts = value.as_deref().and_then(<[u8]>::split_first_chunk);
        Ok(parts.map(|(identity, keys)| TrustedFolder {
            identity: Hash::from_bytes(*identity),
            followers: read_keys(keys),
        }))
    }

    /// Returns a batch that notes the trusted data folder.
    pub(crate) fn note_folder(&self, folder: &TrustedFolder) -> Batch {
        let value = [&folder.identity.as_bytes()[..], &write_keys(&folder.followers)].concat();
        let mut batch = Batch::new();
        batch.put(&self.rows, row(&self.group, FOLDER, &[]), &value);
        batch
    }

    /// Whether this node took part in the founding, but in an earlier life.
    pub(crate) fn has_rejoined(&self) -> Result<bool, OpenError> {
        Ok(self.rows.get(&row(&self.group, REJOINED, &[]))?.is_some())
    }

    /// Returns a batch that notes that this node [has rejoined](Self::has_rejoined).
    pub(crate) fn note_rejoined(store: &Store, group: &GroupId) -> Result<Batch, OpenError> {
        let mut batch = Batch::new();
        batch.put(&store.keyspace("groups")?, row(group, REJOINED, &[]), &[]);
        Ok(batch)
    }

    /// Returns the hashes of the block at `height` and of the state after it, if they can be read.
    pub(crate) fn hashes_at(&self, height: u64) -> Option<(Hash, Hash)> {
        if height == self.height() {
            return Some((self.newest().0.hash, self.root.hash()));
        }
        let unwritten = self.unwritten.iter().rev().find(|(stored, _)| stored.height() == height);
        if let Some((stored, root)) = unwritten {
            return Some((*stored.block.hash(), root.hash()));
        }
        let written = self.row_at(height).ok().filter(|written| written.root != UNKNOWN_ROOT)?;
        Some((written.head.header.hash(&self.group), written.root.hash()))
    }

    /// Returns the header of the block at `height`, if this member has it.
    pub(crate) fn header_at(&self, height: u64) -> Result<Option<Header>, OpenError> {
        let header = if height > self.height() {
            None
        } else if height > self.base.height {
            self.headers(height - 1, 1)?.pop()
        } else {
            let base = self.rows.get(&row(&self.group, BASE, &[]))?;
            base.and_then(|base| Header::read(&mut Reader::new(&base)).ok())
        };
        Ok(header.filter(|header| header.height == height))
    }

    /// Returns a checkpoint at the latest block, unless `trusted` is at least as late.
    pub(crate) fn checkpoint_after(&self, trusted: &Checkpoint) -> Result<Checkpoint, OpenError> {
        Ok(match self.header_at(self.height())? {
            Some(latest) if latest.height > trusted.height() => {
                Checkpoint::new(&self.group, &self.handovers(0)?, &latest)
            }
            _ => trusted.clone(),
        })
    }

    /// Returns the finality proof of an epoch's last block, if the epoch has ended.
    pub(crate) fn end_of_epoch(&self, epoch: u64) -> Result<Option<Finality>, OpenError> {
        let key = row(&self.group, HANDOVERS, &epoch.saturating_add(1).to_be_bytes());
        let value = self.rows.get(&key)?;
        let handover = value.and_then(|value| Handover::read(&mut Reader::new(&value)).ok());
        Ok(handover
            .map(|end| Finality { headers: vec![end.header], finalization: end.finalization }))
    }

    /// Reads a written block, with the position of its payload if that is in the vote log.
    pub(crate) fn stored_at(
        &self,
        height: u64,
    ) -> Result<(StoredBlock, Option<Position>), OpenError> {
        let row = self.row_at(height)?;
        let block = row.block(&self.group, &self.segments)?;
        let position = row.position();
        Ok((
            StoredBlock { view: row.head.view, finalization: row.head.finalization, block },
            position,
        ))
    }

    pub(super) fn row_at(&self, height: u64) -> Result<BlockRow, OpenError> {
        let value = self.blocks.get(&row(&self.group, BLOCKS, &height.to_be_bytes()))?;
        BlockRow::decode(value.ok_or(OpenError::Row { row: "block" })?)
    }

    /// Returns the snapshot that the latest block names.
    pub(crate) fn newest_snapshot(&self) -> Option<Hash> {
        let named = self.newest.as_ref()?.header.applied.snapshot;
        (*named.as_bytes() != [0; 32]).then_some(named)
    }

    /// Returns the snapshot that the base names. It is older than the blocks that this member has.
    pub(crate) fn base_snapshot(&self) -> Result<Option<Hash>, OpenError> {
        let base = self.rows.get(&row(&self.group, BASE, &[]))?;
        let header = base.and_then(|base| Header::read(&mut Reader::new(&base)).ok());
        Ok(header.map(|header| header.applied.snapshot))
    }

    /// Goes back to a block in memory. The later blocks stay on disk, to be applied again.
    pub(crate) fn rewind_to(&mut self, header: &Header, root: StateRoot) {
        self.base = tip_of(header, header.view, header.hash(&self.group));
        self.newest = None;
        self.root = root;
    }

    /// Removes the state, and goes back to the genesis as [`rewind_to`](Self::rewind_to) does.
    pub(crate) fn rewind_to_genesis(
        &mut self,
        store: &Store,
        genesis: &Genesis,
    ) -> Result<(), OpenError> {
        self.base = first_tip(&self.group, genesis);
        self.newest = None;
        self.root = StateRoot::first(&self.group);
        remove_rows(store, &self.rows, &self.group, &[LOCAL])?;
        self.wipe_state(store)
    }
}
