//! Finds bytes that are only a few places apart, for which a call of `memchr` each is too slow.

use super::{Result, sort::BATCH};

/// The number of bytes that one mask covers.
pub(super) const CHUNK: usize = 64;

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
    let groups = flags.as_chunks::<8>().0.iter().rev();
    groups.fold(0, |mask, group| mask << 8 | u64::from_le_bytes(*group).wrapping_mul(GATHER) >> 56)
}

/// Clears the lowest bit that is set, and returns its place.
#[inline]
pub(super) const fn take_lowest(mask: &mut u64) -> usize {
    let place = mask.trailing_zeros() as usize;
    *mask &= mask.wrapping_sub(1);
    place
}

/// Passes on the runs of bytes between ASCII white space, up to [`BATCH`] at a time. The block
/// ends with a line feed.
pub(super) fn words(block: &[u8], mut each: impl FnMut(&[&[u8]]) -> Result<()>) -> Result<()> {
    let mut batch = Vec::with_capacity(BATCH);
    // The start of a word that continues from an earlier chunk.
    let mut open = None;
    for (index, chunk) in block.chunks(CHUNK).enumerate() {
        let base = index * CHUNK;
        let letters = mask(chunk, |byte| (byte != b' ') & !(b'\t'..=b'\r').contains(&byte));
        let mut edges = letters ^ (letters << 1 | u64::from(open.is_some()));
        while edges != 0 {
            let start = open.take().unwrap_or_else(|| base + take_lowest(&mut edges));
            if edges == 0 {
                open = Some(start);
                break;
            }
            batch.push(&block[start..base + take_lowest(&mut edges)]);
            if batch.len() == BATCH {
                each(&batch)?;
                batch.clear();
            }
        }
    }
    each(&batch)
}
