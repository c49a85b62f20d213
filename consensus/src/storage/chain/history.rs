//! Reading old blocks newest first, and storing those below the base.

use std::sync::Arc;

use aether_core::Hash;
use aether_light::{Genesis, StateRoot};
use aether_store::Batch;

use super::{BASE, BLOCKS, Chain, StoredBlock, encode_base, first_tip, row, tip_of};
use crate::{
    error::OpenError,
    history::proto::{BlockId, Page},
    simplex::proto::replica::Tip,
    storage::block_row::BlockRow,
};

/// Stands for the state root after a block that this member has stored, but never executed.
pub(super) const UNKNOWN_ROOT: StateRoot =
    StateRoot { history: Hash::from_bytes([0; 32]), rows: Hash::from_bytes([0; 32]) };

impl Chain {
    /// Returns the last block that this member lacks.
    pub(crate) const fn base(&self) -> BlockId {
        (self.base.height, self.base.hash)
    }

    /// Reads a page of blocks from a height down. It is empty if this member lacks that block, and
    /// ends above a lost one.
    pub(crate) fn page(&self, top: u64) -> Result<Page, OpenError> {
        let mut page = Page::default();
        if top > self.height() {
            return Ok(page);
        }
        for height in (self.base.height + 1..=top).rev() {
            let stored = self.above(height - 1).next().transpose()?;
            let stored = stored.filter(|stored| stored.height() == height);
            let stored = stored.ok_or(OpenError::Row { row: "block" })?;
            let Ok(block) = self.block_of(&stored) else {
                page.below = Some(stored.head.header);
                break;
            };
            page.blocks.push((block, stored.head.finalization));
            if page.is_full() || height == self.base.height + 1 {
                page.below = self.header_at(height - 1)?;
                break;
            }
        }
        Ok(page)
    }

    /// Returns the batch that stores a verified page, which begins with the base, and the new base.
    pub(crate) fn write_below(&self, page: &Page, genesis: &Genesis) -> (Batch, Tip) {
        let mut batch = Batch::new();
        for (block, finalization) in &page.blocks {
            let view = finalization.as_ref().map_or(0, |certificate| certificate.vote().view);
            let finalization = finalization.clone();
            let stored = StoredBlock { view, finalization, block: Arc::clone(block) };
            let key = row(&self.group, BLOCKS, &stored.height().to_be_bytes());
            batch.put(&self.blocks, key, &BlockRow::encode(&stored, &UNKNOWN_ROOT, None));
        }
        let key = row(&self.group, BASE, &[]);
        let Some(below) = &page.below else {
            batch.remove(&self.rows, key);
            return (batch, first_tip(&self.group, genesis));
        };
        batch.put(&self.rows, key, &encode_base(below, &UNKNOWN_ROOT));
        (batch, tip_of(below, below.view, below.hash(&self.group)))
    }

    /// Records that the batch of [`write_below`](Self::write_below) is written.
    pub(crate) const fn lower_base(&mut self, base: Tip) {
        self.base = base;
    }
}
