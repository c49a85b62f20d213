//! A change's place in its document's history, read without expanding its operations.

use super::{ActorId, ChangeHash, chunk::Chunk, column::Reader, derived, detached, op};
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

/// Reads the actor and sequence number that a chunk states, without hashing or checking it.
pub(crate) fn turn_of(chunk: &[u8]) -> Option<Turn> {
    let mut reader = Reader::new(chunk.get(derived::PREFIX..)?);
    reader.unsigned().ok()?;
    let deps = usize::try_from(reader.unsigned().ok()?).ok()?;
    let rest = reader.rest().get(deps.checked_mul(32)?..)?;
    let (actor, rest) = rest.strip_prefix(&[16])?.split_first_chunk()?;
    Some((ActorId(*actor), Reader::new(rest).unsigned().ok()?))
}

/// How a change's actor is tied to the entry that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// The actor is this slot of the entry's feed.
    Slot(u8),
    /// See [`derived`].
    Derived,
    /// See [`detached`].
    Detached,
}

/// Returns the chunks of an entry's changes of a document, except for those in copies.
pub(crate) fn chunks_in(
    entry: &Entry,
    document: Collection,
) -> impl Iterator<Item = (Form, &[u8])> {
    ops_in(entry, document).filter_map(move |op| {
        if let Some((slot, chunk)) = op::read_op(op) {
            Some((Form::Slot(slot), chunk))
        } else if let Some((_, chunk)) = derived::read_op(op) {
            Some((Form::Derived, chunk))
        } else {
            Some((Form::Detached, detached::read_op(entry.header(), &document, op)?.1))
        }
    })
}

/// Like [`chunks_in`], with each change's outline.
pub(crate) fn changes_in(
    entry: &Entry,
    document: Collection,
) -> impl Iterator<Item = (Outline, &[u8])> {
    chunks_in(entry, document).filter_map(|(_, chunk)| Some((Outline::of(chunk)?, chunk)))
}
