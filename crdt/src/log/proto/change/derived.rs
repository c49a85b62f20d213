//! Derived changes, which belong to no author: every replica that needs one computes the same
//! bytes.
//!
//! A [migration](crate::proto::document::migration) creates a field with one. Its actor is a hash
//! of the rest of the change, so nobody can write a second change as that actor. Any writer may
//! carry it in an entry, and it is validated like any other change.
//!
//! | bytes | the operation |
//! |---|---|
//! | 1 | version: 3 |
//! | rest | the change's chunk, with sequence number 1 and at most one dependency |
//!
//! The actor is the first 16 bytes of BLAKE3, context `aether 2026-12 derived actor v1`, over the
//! chunk from its number of dependencies on, without the 16 bytes of the actor. An operation that
//! breaks these rules is ignored. It doesn't invalidate its entry.

use aether_core::Domain;

use super::{ActorId, column::Reader};

const VERSION: u8 = 3;
const ACTOR: Domain = Domain::new("aether 2026-12 derived actor v1");

/// The length of a chunk's magic number, checksum and type.
pub(super) const PREFIX: usize = 9;

/// Returns the actor that a chunk states, and the one that the rest of the chunk yields.
pub(crate) fn actors(chunk: &[u8]) -> Option<(ActorId, ActorId)> {
    let mut reader = Reader::new(chunk.get(PREFIX..)?);
    reader.unsigned().ok()?;
    let body = reader.rest();
    let deps = usize::from(*body.first().filter(|deps| **deps <= 1)?);
    let (before, rest) = body.split_at_checked(1 + 32 * deps + 1)?;
    let (stated, after) = rest.split_first_chunk()?;
    if after.first() != Some(&1) {
        return None;
    }
    let hash = ACTOR.hasher().update(before).update(after).finish();
    Some((ActorId(*stated), ActorId(*hash.as_bytes().first_chunk()?)))
}

/// Returns the actor of a derived change, or `None` for any other chunk. The chunk must still be
/// [decoded](super::Change::decode).
pub fn actor(chunk: &[u8]) -> Option<ActorId> {
    let (stated, derived) = actors(chunk)?;
    (stated == derived).then_some(derived)
}

/// Encodes a derived change as an entry operation.
pub fn write_op(chunk: &[u8]) -> Vec<u8> {
    [&[VERSION], chunk].concat()
}

/// Returns the actor and chunk of an operation, if it is a derived change.
pub fn read_op(op: &[u8]) -> Option<(ActorId, &[u8])> {
    let chunk = op.strip_prefix(&[VERSION])?;
    Some((actor(chunk)?, chunk))
}
