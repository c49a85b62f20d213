//! Preallocated logs, whose records overwrite zeros that were written ahead.
//!
//! A sync after an append also commits the file's new length and blocks to the file system's own
//! journal. A sync after an overwrite doesn't, and takes about half as long.
//!
//! The file system orders nothing about an overwrite, so a crash may leave any sectors of the last
//! write as zeros, and the others written. In a preallocated log, an invalid record that has a
//! sector of zeros is therefore a torn tail, whatever follows it. A disk that later turns a sector
//! into zeros looks the same.

use std::ops::Range;

/// The unit that a disk writes atomically, in bytes.
const SECTOR: usize = 512;
/// The bounds of the zeros written at a time. Within them, the file doubles.
const MIN_ZEROS: u64 = 16 << 10;
const MAX_ZEROS: u64 = 512 << 10;
/// The size from which a write gets no zeros: writing them would take longer than they save.
const LARGE_WRITE: usize = 64 << 10;

/// Returns the number of zeros to add to a write of `len` bytes that extends a file to `end`.
pub(super) fn zeros_after(len: usize, end: u64) -> usize {
    match len < LARGE_WRITE {
        true => usize::try_from(end.clamp(MIN_ZEROS, MAX_ZEROS)).unwrap_or(0),
        false => 0,
    }
}

/// Whether a sector that `record` touches has only zeros, apart from the bytes of earlier records.
pub(super) fn has_missing_sector(file: &[u8], record: Range<usize>) -> bool {
    let first_end = (record.start + 1).next_multiple_of(SECTOR).min(file.len());
    let last_end = record.end.next_multiple_of(SECTOR).clamp(first_end, file.len());
    let (first, others) = (&file[record.start..first_end], &file[first_end..last_end]);
    others.chunks(SECTOR).chain([first]).any(|sector| sector.iter().all(|byte| *byte == 0))
}
