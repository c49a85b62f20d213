//! The blocks that a member once stored and can no longer read, and the order of fetching them.

use std::{collections::BTreeMap, ops::RangeInclusive};

use aether_core::Hash;

use super::BlockId;

/// How far above a block that a reader wants a fetch starts. Readers go up, and pages go down.
const READ_AHEAD: u64 = 63;

/// Lost blocks. Those that a reader has asked for come first, and then the rest, newest first.
#[derive(Debug, Default)]
pub struct LostBlocks {
    hashes: BTreeMap<u64, Hash>,
    /// The next fetch is for the highest block up to this height, if there is one.
    cursor: u64,
}

impl LostBlocks {
    /// Adds blocks.
    pub fn extend(&mut self, blocks: Vec<BlockId>) {
        self.hashes.extend(blocks);
    }

    /// Removes blocks that are restored or pruned.
    pub fn remove(&mut self, heights: RangeInclusive<u64>) {
        self.hashes.retain(|height, _| !heights.contains(height));
    }

    /// Returns the number of blocks.
    pub fn count(&self) -> u64 {
        self.hashes.len() as u64
    }

    /// Whether the block at `height` is lost.
    pub fn contains(&self, height: u64) -> bool {
        self.hashes.contains_key(&height)
    }

    /// Returns the block from which to fetch next.
    pub fn wanted(&self) -> Option<BlockId> {
        let next = self.hashes.range(..=self.cursor).next_back();
        next.or(self.hashes.last_key_value()).map(|(height, hash)| (*height, *hash))
    }

    /// Moves the block at `height` to the front.
    pub const fn prefer(&mut self, height: u64) {
        self.cursor = height.saturating_add(READ_AHEAD);
    }

    /// Moves the block at `height` to the back, because no peer has it.
    pub const fn postpone(&mut self, height: u64) {
        self.cursor = height.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_come_first_and_an_unavailable_block_holds_up_no_other() {
        let mut lost = LostBlocks::default();
        lost.extend([5, 6, 900].map(|height| (height, Hash::from_bytes([0; 32]))).into());
        let wanted = |lost: &LostBlocks| lost.wanted().map(|(height, _)| height);
        assert_eq!(wanted(&lost), Some(900));
        lost.prefer(5);
        assert_eq!(wanted(&lost), Some(6));
        lost.postpone(6);
        assert_eq!(wanted(&lost), Some(5));
        lost.remove(0..=5);
        assert_eq!(wanted(&lost), Some(900));
    }
}
