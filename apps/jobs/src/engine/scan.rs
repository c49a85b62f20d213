//! Finds bytes that are only a few places apart, for which a call of `memchr` each is too slow.

use super::{Result, sort::BATCH};

/// The number of bytes that one mask covers.
pub(super) const CHUNK: usize = 64;
/// The number of bits taken from a mask at once, so that a loop's end is rarely mispredicted.
const UNROLLED: usize = 16;

/// Returns a bit for each of up to 64 bytes, set if the byte is wanted. The compiler turns this
/// into vector instructions if `is_wanted` has no branches.
#[inline]
pub(super) fn mask(chunk: &[u8], is_wanted: impl Fn(u8) -> bool) -> u64 {
    /// Multiplying by this gathers the lowest bits of eight bytes in the highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    let mut flags = [0; CHUNK];
    for (flag, byte) in flags.iter_mut().zip(chunk) {
        *flag = u8::from(is_wanted(*byte));
    }
    let groups = flags.as_chunks::<8>().0;
    let gather =
        |group: usize| (u64::from_le_bytes(groups[group]).wrapping_mul(GATHER) >> 56) as u8;
    u64::from_le_bytes(std::array::from_fn(gather))
}

/// Clears the lowest bit that is set, and returns its place.
#[inline]
pub(super) const fn take_lowest(mask: &mut u64) -> usize {
    let place = mask.trailing_zeros() as usize;
    *mask &= mask.wrapping_sub(1);
    place
}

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
