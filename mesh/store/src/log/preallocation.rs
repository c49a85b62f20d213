//! Preallocated logs, whose records overwrite zeros that were written ahead.
//!
//! A sync after an append also commits the file's new length and blocks to the file system's own
//! journal. A sync after an overwrite doesn't, and takes about half as long.
//!
//! The file system orders nothing about an overwrite, so a crash may leave any sectors of the last
//! write as zeros, and the others written. In other logs, it leaves whole pages.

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
