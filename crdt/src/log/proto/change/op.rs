//! The encoding of changes in entries.
//!
//! A change is one operation of its document's collection:
//!
//! | bytes | field |
//! |---|---|
//! | 1 | version: 1 |
//! | 1 | the author's actor slot |
//! | rest | the change's chunk |
//!
//! Version 2 is a [copy](super::copy), 3 a [derived change](super::derived), 4 a
//! [detached one](super::detached) and 5 a [byline](super::byline). An operation of another version
//! is stored and replicated, but not interpreted.

use super::{ActorId, Change, DecodeError};
use crate::log::proto::{
    entry::{ContentKey, Entry, Kind},
    id::SpaceId,
};

const VERSION: u8 = 1;

/// Encodes a change as an entry operation.
pub fn write_op(slot: u8, chunk: &[u8]) -> Vec<u8> {
    [&[VERSION, slot], chunk].concat()
}

/// Returns an operation's actor slot and chunk, or `None` if it is of another version.
pub const fn read_op(op: &[u8]) -> Option<(u8, &[u8])> {
    match op {
        [VERSION, slot, chunk @ ..] => Some((*slot, chunk)),
        _ => None,
    }
}

/// Returns an entry with its plaintext, if the key yields one that passes [`check`].
pub(crate) fn open(entry: &Entry, key: &ContentKey) -> Option<Entry> {
    entry.open(key).filter(|opened| check(&entry.header().space(), opened).is_ok())
}

/// Checks that an entry's changes satisfy the decoding rules A1 to A10, and that their actors
/// belong to the entry's author. No replica may store an entry that fails this check.
///
/// # Errors
/// The error of the first invalid change.
pub fn check(space: &SpaceId, entry: &Entry) -> Result<(), DecodeError> {
    let feed = entry.header().feed();
    let ops = entry.plain().ops().filter(|(of, _)| of.kind() == Kind::Document);
    for (document, op) in ops {
        let Some((slot, chunk)) = read_op(op) else { continue };
        Change::decode(chunk, &ActorId::of(space, document, &feed, slot))?;
    }
    Ok(())
}
