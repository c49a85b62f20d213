//! The geometry of a blob's hash tree, in chunk groups, and its hashes.
//!
//! BLAKE3 hashes a binary tree over chunks of 1 KiB (BLAKE3 paper, section 2.1). The tree is stored
//! down to groups of 16 chunks: a pair of 32-byte hashes per inner node, in post-order, or 64 bytes
//! per 16 KiB. This is the *outboard*.

use std::{
    io::{self, Write as _},
    ops::Range,
    path::Path,
};

use bao_tree::{
    BaoTree, BlockSize, ChunkNum, ChunkRanges, TreeNode,
    iter::{BaoChunk, ResponseIter},
};
use blake3::{
    Hash,
    hazmat::{HasherExt as _, Mode, merge_subtrees_non_root, merge_subtrees_root},
};
use tempfile::SpooledTempFile;

/// Bytes in a chunk group, the unit that is verified, held and fetched: 16 KiB.
pub const GROUP: u64 = 16 * 1024;

/// Maximum blob size, in bytes: 1 EiB.
pub const MAX_SIZE: u64 = 1 << 60;

/// Size of a pair of hashes, in bytes.
pub(super) const PAIR: u64 = 64;

/// While an outboard is being built, this many bytes are buffered in memory before it spills to a
/// file.
const OUTBOARD_IN_MEMORY: usize = 1 << 20;

const CHUNKS: u64 = 16;
const BLOCK: BlockSize = BlockSize::from_chunk_log(4);

/// Returns the number of chunk groups in a blob. An empty blob has one empty group.
pub const fn groups(size: u64) -> u64 {
    let groups = size.div_ceil(GROUP);
    if groups == 0 { 1 } else { groups }
}

/// Returns the number of bytes in a run of groups.
pub(super) fn run_len(size: u64, run: &Range<u64>) -> u64 {
    (run.end.saturating_mul(GROUP)).min(size).saturating_sub(run.start.saturating_mul(GROUP))
}

/// Returns the length of the outboard in bytes.
pub(super) const fn outboard_len(size: u64) -> u64 {
    (groups(size) - 1) * PAIR
}

/// Whether a range of groups is non-empty and within a blob of this size.
pub(super) fn is_valid_range(size: u64, range: &Range<u64>) -> bool {
    range.start < range.end && range.end <= groups(size)
}

/// Returns the encoded length of a range of groups, or 0 if the range is invalid for `size`.
pub fn encoded_len(size: u64, range: Range<u64>) -> u64 {
    if !is_valid_range(size, &range) {
        return 0;
    }
    // A node's hash pair is sent if any group below the node is requested. That includes the nodes
    // within the range and those on the path to it. `pairs` counts them by descending along both
    // edges of the range.
    fn pairs(low: u64, high: u64, range: &Range<u64>) -> u64 {
        if high - low <= 1 || range.end <= low || range.start >= high {
            return 0;
        }
        if range.start <= low && high <= range.end {
            return high - low - 1;
        }
        let mid = low + (high - low).next_power_of_two() / 2;
        1 + pairs(low, mid, range) + pairs(mid, high, range)
    }
    run_len(size, &range) + PAIR * pairs(0, groups(size), &range)
}

/// A step in the pre-order traversal of the tree, restricted to the nodes needed for a range of
/// groups. The steps match the items of bao's encoding, in order.
#[derive(Debug)]
pub(super) enum Step {
    Parent { node: TreeNode, is_root: bool, left: bool, right: bool },
    Leaf { group: u64, len: usize, is_root: bool },
}

/// The hash tree of a blob of a given size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tree {
    tree: BaoTree,
}

impl Tree {
    pub(super) fn new(size: u64) -> Self {
        Self { tree: BaoTree::new(size, BLOCK) }
    }

    pub(super) fn size(&self) -> u64 {
        self.tree.size()
    }

    /// Returns the steps for a range of groups, which must lie within the blob.
    pub(super) fn steps(&self, range: &Range<u64>) -> Steps {
        let start = ChunkNum(range.start * CHUNKS);
        // A range that reaches the end of the blob must be open-ended, because bao encodes a
        // bounded range differently.
        let ranges = if range.end >= groups(self.size()) {
            ChunkRanges::from(start..)
        } else {
            ChunkRanges::from(start..ChunkNum(range.end * CHUNKS))
        };
        Steps(ResponseIter::new(self.tree, ranges))
    }

    /// Returns the offset of a node's pair in the outboard.
    pub(super) fn pair_at(&self, node: TreeNode) -> u64 {
        let offset = self.tree.post_order_offset(node);
        offset.expect("the walk visits only nodes of this tree").value() * PAIR
    }

    /// Returns the groups under a node.
    pub(super) fn groups_under(&self, node: TreeNode) -> Range<u64> {
        let chunks = node.chunk_range();
        chunks.start.0 / CHUNKS..chunks.end.0.div_ceil(CHUNKS).min(groups(self.size()))
    }
}

#[derive(Debug)]
pub(super) struct Steps(ResponseIter);

impl Iterator for Steps {
    type Item = Step;

    fn next(&mut self) -> Option<Step> {
        Some(match self.0.next()? {
            BaoChunk::Parent { node, is_root, left, right, .. } => {
                Step::Parent { node, is_root, left, right }
            }
            BaoChunk::Leaf { start_chunk, size, is_root, .. } => {
                Step::Leaf { group: start_chunk.0 / CHUNKS, len: size, is_root }
            }
        })
    }
}

pub(super) fn leaf_hash(group: u64, data: &[u8], is_root: bool) -> Hash {
    if is_root {
        return blake3::hash(data);
    }
    let mut hasher = blake3::Hasher::new();
    hasher.set_input_offset(group * GROUP);
    Hash::from(hasher.update(data).finalize_non_root())
}

pub(super) fn split_pair(pair: &[u8; PAIR as usize]) -> (Hash, Hash) {
    let (left, right) = pair.split_at(32);
    let hash = |half: &[u8]| Hash::from_slice(half).expect("a hash has 32 bytes");
    (hash(left), hash(right))
}

pub(super) fn parent_hash(left: &Hash, right: &Hash, is_root: bool) -> Hash {
    if is_root {
        merge_subtrees_root(left.as_bytes(), right.as_bytes(), Mode::Hash)
    } else {
        Hash::from(merge_subtrees_non_root(left.as_bytes(), right.as_bytes(), Mode::Hash))
    }
}

/// An incremental hasher that builds the outboard group by group, without knowing the size.
///
/// Two subtrees are merged only when the next group arrives, because the last merge produces the
/// root, which is hashed differently. Pairs are therefore emitted in post-order.
#[derive(Debug)]
pub(super) struct Builder {
    stack: Vec<Hash>,
    first: u64,
    groups: u64,
    outboard: SpooledTempFile,
}

impl Builder {
    /// Creates a builder that starts at group `first`, which is 0 unless it builds a subtree.
    /// Temporary files are created in `folder`.
    pub(super) fn new(first: u64, folder: &Path) -> Self {
        let outboard = tempfile::spooled_tempfile_in(OUTBOARD_IN_MEMORY, folder);
        Self { stack: Vec::new(), first, groups: 0, outboard }
    }

    /// Adds a group. All but the last must be full. `is_only` marks a single-group blob.
    pub(super) fn push(&mut self, data: &[u8], is_only: bool) -> io::Result<()> {
        while self.stack.len() > self.groups.count_ones() as usize {
            self.merge(false)?;
        }
        self.stack.push(leaf_hash(self.first + self.groups, data, is_only));
        self.groups += 1;
        Ok(())
    }

    fn merge(&mut self, is_root: bool) -> io::Result<()> {
        let right = self.stack.pop().expect("a merge has two subtrees on the stack");
        let left = self.stack.pop().expect("a merge has two subtrees on the stack");
        self.outboard.write_all(left.as_bytes())?;
        self.outboard.write_all(right.as_bytes())?;
        self.stack.push(parent_hash(&left, &right, is_root));
        Ok(())
    }

    /// Returns the root or subtree hash, and the outboard rewound to its start.
    pub(super) fn finish(mut self, is_root: bool) -> io::Result<(Hash, SpooledTempFile)> {
        while self.stack.len() > 1 {
            let is_last = self.stack.len() == 2;
            self.merge(is_root && is_last)?;
        }
        let root = self.stack.pop().expect("a blob has at least one chunk group");
        io::Seek::rewind(&mut self.outboard)?;
        Ok((root, self.outboard))
    }
}
