//! Noticing that a [detached](crate::proto::document::change::detached) change may have a rival,
//! without remembering every change. Which of them counts is then decided from the whole log.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::wire::{Reader, WireError, Writer};

use crate::log::proto::{
    change::{
        ActorId, ChangeHash,
        outline::{Form, Outline, chunks_in, turn_of},
    },
    entry::{Collection, Entry},
    id::Position,
};

/// What the entries so far have of an actor.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    highest_seq: u64,
    has_detached: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Rivals {
    actors: BTreeMap<ActorId, Seen>,
    /// The position up to which rivals are decided, and those that have lost.
    decided: Position,
    yielded: BTreeSet<ChangeHash>,
}

impl Rivals {
    pub(super) const fn decided(decided: Position, yielded: BTreeSet<ChangeHash>) -> Self {
        Self { actors: BTreeMap::new(), decided, yielded }
    }

    /// Notes the log's next entry. Returns whether a new decision is needed.
    pub(super) fn note(&mut self, at: Position, entry: &Entry, document: Collection) -> bool {
        let mut is_suspect = false;
        for (form, chunk) in chunks_in(entry, document) {
            let Some((actor, seq)) = turn_of(chunk) else { continue };
            let seen = self.actors.entry(actor).or_default();
            seen.has_detached |= form == Form::Detached;
            is_suspect |= seen.has_detached && seq <= seen.highest_seq;
            seen.highest_seq = seen.highest_seq.max(seq);
        }
        is_suspect && at > self.decided
    }

    pub(super) fn has_yielded(&self, chunk: &[u8]) -> bool {
        !self.yielded.is_empty()
            && Outline::of(chunk).is_some_and(|change| self.yielded.contains(&change.hash))
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.u64(self.actors.len() as u64);
        for (actor, seen) in &self.actors {
            writer.array(&actor.0).u64(seen.highest_seq).u8(seen.has_detached.into());
        }
        writer.u64(self.yielded.len() as u64);
        for change in &self.yielded {
            writer.array(&change.0);
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let mut rivals = Self::default();
        for _ in 0..reader.u64()? {
            let actor = ActorId(reader.array()?);
            let seen = Seen { highest_seq: reader.u64()?, has_detached: reader.u8()? != 0 };
            rivals.actors.insert(actor, seen);
        }
        for _ in 0..reader.u64()? {
            rivals.yielded.insert(ChangeHash(reader.array()?));
        }
        Ok(rivals)
    }
}
