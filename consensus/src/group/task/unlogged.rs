//! The final blocks whose records are not synced yet, so that they must not be applied.

use std::{collections::VecDeque, sync::Arc};

use aether_light::Certificate;

use crate::simplex::proto::block::Block;

/// What a block counts against limits in bytes beside its length, so that empty ones count too.
pub(super) const BLOCK_OVERHEAD: usize = 4096;
/// The bytes of final blocks that may wait for the log before the member ignores its peers.
const MAX_UNLOGGED: usize = 32 << 20;

#[derive(Default)]
pub(super) struct Unlogged {
    blocks: VecDeque<(Arc<Block>, Option<Certificate>)>,
    bytes: usize,
}

impl Unlogged {
    pub(super) fn push(&mut self, block: Arc<Block>, finalization: Option<Certificate>) {
        self.bytes += block.len() + BLOCK_OVERHEAD;
        self.blocks.push_back((block, finalization));
    }

    /// Takes the oldest block, unless it is above `height`.
    pub(super) fn pop_through(&mut self, height: u64) -> Option<(Arc<Block>, Option<Certificate>)> {
        let (oldest, _) =
            self.blocks.front().filter(|(block, _)| block.header().height <= height)?;
        self.bytes -= oldest.len() + BLOCK_OVERHEAD;
        self.blocks.pop_front()
    }

    pub(super) fn blocks(&self) -> impl Iterator<Item = &Arc<Block>> {
        self.blocks.iter().map(|(block, _)| block)
    }

    /// Extends the ancestors that the protocol names by those that only it knows to be final.
    pub(super) fn before(&self, ancestors: Vec<Arc<Block>>) -> Vec<Arc<Block>> {
        self.blocks().cloned().chain(ancestors).collect()
    }

    pub(super) const fn is_full(&self) -> bool {
        self.bytes > MAX_UNLOGGED
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simplex::proto::block::tests::block;

    #[test]
    fn empty_blocks_fill_it_too_until_they_are_logged() {
        let (mut unlogged, empty) = (Unlogged::default(), Arc::new(block(&[])));
        let height = empty.header().height;
        (0..MAX_UNLOGGED / BLOCK_OVERHEAD).for_each(|_| unlogged.push(Arc::clone(&empty), None));
        assert!(unlogged.pop_through(height - 1).is_none() && unlogged.is_full());
        while unlogged.pop_through(height).is_some() {}
        assert_eq!(unlogged.bytes, 0);
    }
}
