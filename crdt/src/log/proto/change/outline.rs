//! A change's place in its document's history, read without expanding its operations.

use super::{ActorId, ChangeHash, chunk::Chunk, derived, op};
use crate::log::proto::entry::{Collection, Entry};

/// An actor and a sequence number. A document can hold only one change for each.
pub(crate) type Turn = (ActorId, u64);

/// A change's identity and dependencies.
#[derive(Clone, Debug)]
pub(crate) struct Outline {
    pub(crate) hash: ChangeHash,
    pub(crate) actor: ActorId,
    pub(crate) seq: u64,
    pub(crate) start_op: u64,
    pub(crate) deps: Vec<ChangeHash>,
}

impl Outline {
    /// Reads a chunk's outline, at the cost of one SHA-256.
    pub(crate) fn of(chunk: &[u8]) -> Option<Self> {
        let Chunk { hash, actors, seq, start_op, deps, .. } = Chunk::parse(chunk).ok()?;
        Some(Self { hash, actor: *actors.first()?, seq, start_op, deps })
    }

    pub(crate) const fn turn(&self) -> Turn {
        (self.actor, self.seq)
    }
}

/// Returns an entry's operations on a document.
pub(crate) fn ops_in(entry: &Entry, document: Collection) -> impl Iterator<Item = &[u8]> {
    entry.plain().ops().filter(move |(of, _)| **of == document).map(|(_, op)| op)
}

/// Returns an entry's changes of a document with their chunks, except for those in copies.
pub(crate) fn changes_in(
    entry: &Entry,
    document: Collection,
) -> impl Iterator<Item = (Outline, &[u8])> {
    ops_in(entry, document).filter_map(|op| {
        let chunk = match op::read_op(op) {
            Some((_, chunk)) => chunk,
            None => derived::read_op(op)?.1,
        };
        Some((Outline::of(chunk)?, chunk))
    })
}
