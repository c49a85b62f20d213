//! Preserving the state for a snapshot, since new blocks change the state while the snapshot is
//! being built.

use std::time::Duration;

use aether_light::Header;
use aether_store::{Batch, ReadError};

use super::Execution;
use crate::{
    env::now,
    snapshots::{
        self,
        proto::{checkpoints::SnapshotMeta, format::Head},
    },
    storage::{
        chain::{CHECKPOINTS, HEAD, PAGES, PARTS, PREIMAGES, row},
        rows::Rows,
        source::{Changes, RowSource as _},
    },
};

/// The minimum and maximum delay between building a snapshot and proposing it. The delay equals the
/// build time, so that validators half as fast have also built the snapshot. A validator that
/// hasn't can neither vote for the block nor apply it.
const SNAPSHOT_GRACE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));

impl Execution {
    /// Returns the rows that `space` selects: the application's rows, the Merkle tree's pages, or
    /// the parts of large commands.
    const fn space(&self, space: u8) -> &Rows {
        match space {
            PAGES => self.tree.pages(),
            PARTS => &self.parts,
            _ => &self.rows,
        }
    }

    /// Saves the old values of changed rows while a snapshot is being built.
    pub(super) fn save_preimages(
        &mut self,
        space: u8,
        changes: &Changes,
        batch: &mut Batch,
    ) -> Result<(), ReadError> {
        if self.checkpoints.wanted().is_none() {
            return Ok(());
        }
        for key in changes.keys() {
            let name = [&[space], &key[..]].concat();
            if !self.preimages.contains(&name) {
                let before = snapshots::encode_preimage(self.space(space).get(key)?);
                batch.put(self.rows.keyspace(), row(&self.group, PREIMAGES, &name), &before);
                self.preimages.insert(name);
            }
        }
        Ok(())
    }

    /// Records the snapshot built at `height`, and removes the pre-images saved for it.
    pub(crate) fn on_snapshot_built(&mut self, height: u64, meta: SnapshotMeta, batch: &mut Batch) {
        self.checkpoints.made(height, meta);
        let (shortest, longest) = SNAPSHOT_GRACE;
        self.grace_ends = Some(now() + self.snapshot_due.elapsed().clamp(shortest, longest));
        let rows = self.keyspace();
        for key in std::mem::take(&mut self.preimages) {
            batch.remove(&rows, row(&self.group, PREIMAGES, &key));
        }
        batch.remove(&rows, row(&self.group, HEAD, &[]));
        batch.put(&rows, row(&self.group, CHECKPOINTS, &[]), &self.checkpoints.encode());
    }

    /// Returns the snapshot head for the state after this block.
    pub(crate) fn head(&self, header: &Header) -> Head {
        Head {
            header: *header,
            root: self.root,
            before: self.checkpoints.height(),
            sessions: self.sessions.encode_all(),
            offenders: self.offenders(),
            elections: self.elections.clone(),
        }
    }
}
