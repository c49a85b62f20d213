//! Detached changes, whose actor belongs to their author but not to the feed that holds them.
//!
//! An editor with its own Automerge can't have its changes rewritten under it. So it keeps its
//! actor when the node starts a new feed, and it may choose one while the node is away.
//!
//! | bytes | the operation |
//! |---|---|
//! | 1 | version: 4 |
//! | 1 | the length of the lane |
//! | that many | the lane |
//! | rest | the change's chunk |
//!
//! The actor is derived as by [`ActorId::of`], with the lane in place of the incarnation and the
//! slot. An operation whose chunk has another actor is ignored, and doesn't invalidate its entry.
//!
//! Two feeds can thus hold changes with one actor and sequence number. A detached change then
//! yields to one that isn't detached, and otherwise to the smaller hash.

use aether_core::PublicKey;

use super::{ACTOR, ActorId, outline::turn_of};
use crate::log::proto::{
    entry::{Collection, Header},
    id::SpaceId,
};

const VERSION: u8 = 4;

/// Derives the actor of one of an author's lanes.
pub fn actor(space: &SpaceId, document: &Collection, author: &PublicKey, lane: &[u8]) -> ActorId {
    let mut hasher = ACTOR.hasher();
    hasher.update(space.as_hash().as_bytes()).update(document.id());
    let hash = hasher.update(author.as_bytes()).update(lane).finish();
    ActorId(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

/// Encodes a detached change as an entry operation.
///
/// # Panics
/// If the lane has more than 255 bytes.
pub fn write_op(lane: &[u8], chunk: &[u8]) -> Vec<u8> {
    [&[VERSION, lane.len().try_into().expect("a lane is short")], lane, chunk].concat()
}

/// Returns the lane and chunk of an operation that has the form of a detached change.
pub const fn split_op(op: &[u8]) -> Option<(&[u8], &[u8])> {
    let [VERSION, len, rest @ ..] = op else { return None };
    rest.split_at_checked(*len as usize)
}

/// Returns the actor and chunk of an operation, if it is a detached change of the entry's author.
pub(crate) fn read_op<'a>(
    header: &Header,
    document: &Collection,
    op: &'a [u8],
) -> Option<(ActorId, &'a [u8])> {
    let (lane, chunk) = split_op(op)?;
    let actor = actor(&header.space(), document, &header.author(), lane);
    (turn_of(chunk)?.0 == actor).then_some((actor, chunk))
}
