//! Finding and restoring lost blocks: those whose payload is in a missing or corrupt segment of
//! the vote log. Their rows still have the header, against which a peer's copy is verified.

use std::sync::{Arc, atomic::Ordering};

use aether_store::Batch;

use super::{BLOCKS, Chain, StoredBlock, row};
use crate::{
    error::OpenError,
    history::proto::{BlockId, Page},
    simplex::proto::block::Block,
    storage::{block_row::BlockRow, log_file::MAX_RECORDS},
};

impl Chain {
    /// Reads a row's block. Remembers a lost one for [`take_unreadable`](Self::take_unreadable).
    pub(super) fn block_of(&self, row: &BlockRow) -> Result<Arc<Block>, OpenError> {
        let block = row.block(&self.group, &self.segments);
        if let Err(OpenError::Block { height, .. }) = &block {
            self.unreadable.store(*height, Ordering::Relaxed);
        }
        block
    }

    /// Returns the height of a lost block that a read has met since the last call.
    pub(crate) fn take_unreadable(&mut self) -> Option<u64> {
        Some(std::mem::take(self.unreadable.get_mut())).filter(|height| *height > 0)
    }

    /// Reads the segment of the block at `height`, and returns all of its lost blocks.
    pub(crate) fn lost_beside(&self, height: u64) -> Result<Vec<BlockId>, OpenError> {
        let segment_of = |row: &BlockRow| row.position().map(|position| position.segment);
        let segment = segment_of(&self.row_at(height)?);
        let mut lost = Vec::new();
        for row in self.above(height.saturating_sub(MAX_RECORDS as u64)).take(2 * MAX_RECORDS) {
            let row = row?;
            if segment_of(&row) == segment && row.block(&self.group, &self.segments).is_err() {
                lost.push((row.height(), row.head.header.hash(&self.group)));
            }
        }
        Ok(lost)
    }

    /// Returns the batch that copies the lost blocks of a verified page into their rows.
    pub(crate) fn restore(
        &self,
        page: &Page,
        is_lost: impl Fn(u64) -> bool,
    ) -> Result<Batch, OpenError> {
        let mut batch = Batch::new();
        for (block, _) in &page.blocks {
            let height = block.header().height;
            if height > self.base.height && is_lost(height) {
                let BlockRow { head, root, .. } = self.row_at(height)?;
                let block = Arc::clone(block);
                let stored =
                    StoredBlock { view: head.view, finalization: head.finalization, block };
                let key = row(&self.group, BLOCKS, &height.to_be_bytes());
                batch.put(&self.blocks, key, &BlockRow::encode(&stored, &root, None));
            }
        }
        Ok(batch)
    }
}
