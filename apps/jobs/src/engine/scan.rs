//! Finds words, which are so short that a call of `memchr` for each is too slow.

use aether_tables::scan::mask;
pub(super) use aether_tables::scan::{CHUNK, take_lowest};

use super::{Result, sort::BATCH};

/// The number of bits taken from a mask at once, so that a loop's end is rarely mispredicted.
const UNROLLED: usize = 16;

/// Passes on where the runs of bytes between ASCII white space start and end, up to [`BATCH`] at a
/// time. The block ends with a line feed.
pub(super) fn words(block: &[u8], mut each: impl FnMut(&[[u32; 2]]) -> Result<()>) -> Result<()> {
    // Starts and ends alternate. Beyond a batch, there is room for the edges of one more chunk.
    let mut edges = [0; 2 * BATCH + CHUNK + UNROLLED];
    let mut count = 0;
    for (index, chunk) in block.chunks(CHUNK).enumerate() {
        let letters = mask(chunk, |byte| (byte != b' ') & !(b'\t'..=b'\r').contains(&byte));
        let mut changes = letters ^ (letters << 1 | count as u64 & 1);
        let mut next = count;
        count += changes.count_ones() as usize;
        // What is written past the last edge is never read.
        while next < count {
            for edge in &mut edges[next..next + UNROLLED] {
                *edge = (index * CHUNK + take_lowest(&mut changes)) as u32;
            }
            next += UNROLLED;
        }
        if count >= 2 * BATCH {
            each(edges[..2 * BATCH].as_chunks().0)?;
            edges.copy_within(2 * BATCH..count, 0);
            count -= 2 * BATCH;
        }
    }
    each(edges[..count].as_chunks().0)
}
