//! The two ways in which a record most often fails its checksum: a part of it was never written, or
//! one bit has flipped.

use std::ops::Range;

/// The unit that a disk writes atomically, in bytes.
pub(crate) const SECTOR: usize = 512;

/// Whether a `unit` of the file that `record` touches has only zeros, apart from the bytes of
/// earlier records.
pub(crate) fn has_gap(file: &[u8], record: Range<usize>, unit: usize) -> bool {
    let first_end = (record.start + 1).next_multiple_of(unit).min(file.len());
    let last_end = record.end.next_multiple_of(unit).clamp(first_end, file.len());
    let first = &file[record.start..first_end];
    let mut units = file[first_end..last_end].chunks(unit).chain([first]);
    units.any(|unit| unit.iter().all(|byte| *byte == 0))
}

/// Flips the one bit `within` a range that makes `bytes` valid, and returns the offset of its byte.
/// Changes nothing if there is none. Every bit is tried, so the range must be short.
pub(crate) fn mend_bit(
    bytes: &mut [u8],
    within: Range<usize>,
    is_valid: impl Fn(&[u8]) -> bool,
) -> Option<usize> {
    for offset in within {
        for bit in 0..8 {
            bytes[offset] ^= 1 << bit;
            if is_valid(bytes) {
                return Some(offset);
            }
            bytes[offset] ^= 1 << bit;
        }
    }
    None
}
