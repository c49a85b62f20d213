//! Bylines, by which a node says that one of its changes is a guest's.
//!
//! | bytes | the operation, which comes before the change |
//! |---|---|
//! | 1 | version: 5 |
//! | 16 | the start of the change's hash |
//! | rest | the guest's name in UTF-8 |
//!
//! A byline counts only for a change that the same node has signed.

use super::ChangeHash;

const VERSION: u8 = 5;

/// Returns the part of its hash by which a byline names a change.
pub const fn prefix(change: &ChangeHash) -> [u8; 16] {
    *change.0.first_chunk().expect("a hash has 32 bytes")
}

/// Encodes a byline as an entry operation.
pub fn write_op(change: &ChangeHash, guest: &str) -> Vec<u8> {
    [&[VERSION], &prefix(change)[..], guest.as_bytes()].concat()
}

/// Returns the change's [`prefix`] and the guest, if an operation is a byline.
pub fn read_op(op: &[u8]) -> Option<([u8; 16], &str)> {
    let (change, guest) = op.strip_prefix(&[VERSION])?.split_first_chunk()?;
    Some((*change, str::from_utf8(guest).ok()?))
}
