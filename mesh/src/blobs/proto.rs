//! Blob protocols: content addressed by BLAKE3 hash, fetched from several nodes in parallel, with
//! every byte verified.
//!
//! | module | responsibility |
//! |---|---|
//! | [`ranges`] | sets of groups, stored as runs |
//! | [`frame`] | the wire format of a blob stream |
//! | [`fetch`] | assigning the parts of one blob to providers, and banning faulty providers |
//! | [`serve`] | scheduling the requests of peers |
//! | [`finder`] | finding holders, and advertising local blobs |
//!
//! A blob is a sequence of 16 KiB *groups*, numbered from 0. The last may be shorter, and the empty
//! blob is one empty group. Groups are the leaves of the Bao tree (Bao specification, O'Connor;
//! BLAKE3 paper, section 6.4) and the unit of transfer, verification and tracking. Each spans 16
//! BLAKE3 chunks, so hashes add less than 1% to the content.
//!
//! **The last group comes first.** A blob's size is untrusted until the last group is verified
//! against it: the hashes on that group's path determine the shape of the whole tree (Bao
//! specification, "Security": the length is proved by the final chunk). A download therefore starts
//! with the last group and writes nothing before it. So every node with a partial blob has the last
//! group, and can prove the size to others.

pub mod fetch;
pub mod finder;
pub mod frame;
pub mod ranges;
pub mod serve;

use std::ops::Range;

pub use aether_core::BlobId;

pub use self::ranges::Ranges;

/// The policy for choosing blobs to evict when space runs out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Eviction {
    /// By recency and frequency: blobs read repeatedly stay, and a long scan of blobs read once
    /// doesn't displace them (S3-FIFO, SOSP 2023, in quick_cache's variant, close to Clock-PRO).
    #[default]
    S3Fifo,
    /// The least recently used first.
    Lru,
}

/// Size of a chunk group in bytes: 16 BLAKE3 chunks.
pub const GROUP: u64 = 16 * 1024;

/// Maximum number of groups in a piece, the payload of one data frame.
pub const PIECE: u64 = 16;

/// Returns the number of chunk groups in a blob of this size. Even an empty blob has one.
pub const fn groups_of(size: u64) -> u64 {
    let groups = size.div_ceil(GROUP);
    if groups == 0 { 1 } else { groups }
}

/// Returns the index of the last group of a blob of this size.
pub const fn last_group(size: u64) -> u64 {
    groups_of(size) - 1
}

/// Returns the byte range of a group in a blob of this size; empty beyond the end.
pub fn bytes_of(group: u64, size: u64) -> Range<u64> {
    let start = group.saturating_mul(GROUP).min(size);
    start..start.saturating_add(GROUP).min(size)
}

/// Returns the first piece of a request's remaining groups, or `None` if none remain. A piece is a
/// contiguous range within one aligned window of [`PIECE`] groups. Each window is a single subtree,
/// which minimizes the size of the encoding.
///
/// Both ends split requests by this rule, so piece boundaries are never transmitted.
pub fn first_piece(left: &Ranges) -> Option<Range<u64>> {
    let run = left.runs().first()?;
    let window = (run.start / PIECE).saturating_add(1).saturating_mul(PIECE);
    Some(run.start..run.end.min(window))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_cover_the_content_exactly() {
        assert_eq!([0, 1, GROUP, GROUP + 1].map(groups_of), [1, 1, 1, 2]);
        assert_eq!(groups_of(u64::MAX), 1 << 50);
        assert_eq!(bytes_of(0, 0), 0..0);
        assert_eq!(bytes_of(1, GROUP + 5), GROUP..GROUP + 5);
        assert_eq!(bytes_of(2, GROUP + 5), GROUP + 5..GROUP + 5);
        assert_eq!(bytes_of(last_group(u64::MAX), u64::MAX).end, u64::MAX);
    }

    #[test]
    fn pieces_are_aligned_and_cover_a_request_in_order() {
        let mut left: Ranges = [3..41, 50..51].into_iter().collect();
        let mut pieces = Vec::new();
        while let Some(piece) = first_piece(&left) {
            left.remove(piece.clone());
            pieces.push(piece);
        }
        assert_eq!(pieces, [3..16, 16..32, 32..41, 50..51]);
    }
}
