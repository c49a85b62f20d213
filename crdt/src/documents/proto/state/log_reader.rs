//! Keeping a document up to date with the entries in a replica's rows.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use aether_core::{
    Time,
    wire::{Reader, WireError, Writer},
};

use super::{Document, Received, rivals::Rivals};
use crate::{
    documents::proto::{ActorId, ChangeHash, template},
    log::proto::{
        change::{
            copy, derived, detached,
            op::read_op,
            outline::{Outline, Turn, changes_in, ops_in},
        },
        entry::{Collection, Entry},
        feed::Tip,
        id::{FeedId, Position, SpaceId},
        rows::Base,
        store::{self, BranchFilter, DocumentLog},
    },
};

/// The number of entries read per batch.
const CHUNK: usize = 256;
/// Maximum number of unapplied entries that a bookmark may list, to be read again after loading it.
const MAX_MISSING: usize = 4096;

/// Passes the stored changes of one document to a [`Document`].
///
/// Call [`catch_up`](Self::catch_up) when the replica has stored entries, and
/// [`recount`](Self::recount) when it has rebuilt collections or the reader
/// [is stale](Self::is_stale). The document is then a function of the entries. Methods that take
/// rows fail if the rows can't be read.
#[derive(Clone, Debug)]
pub struct LogReader {
    space: SpaceId,
    document: Collection,
    own_feed: FeedId,
    /// The changes found in `own_feed` with their actor slots, until they are taken.
    own: Option<Vec<(u8, ChangeHash)>>,
    branches: BranchFilter,
    /// The position up to which all entries have been received.
    at: Position,
    /// Entries with a change that is waiting for dependencies, or didn't fit in the buffer.
    missing: BTreeSet<Position>,
    is_full: bool,
    /// The changes that were received from copies.
    copied: BTreeMap<Turn, ChangeHash>,
    has_unread_copies: bool,
    rivals: Rivals,
    is_stale: bool,
    bytes: usize,
}

impl LogReader {
    /// Creates a reader at the start of the log. Local edits are written to `own_feed`.
    pub fn new(space: SpaceId, document: Collection, own_feed: FeedId) -> Self {
        Self {
            space,
            document,
            own_feed,
            own: Some(Vec::new()),
            branches: BranchFilter::of(document),
            at: Position::ZERO,
            missing: BTreeSet::new(),
            is_full: false,
            copied: BTreeMap::new(),
            has_unread_copies: false,
            rivals: Rivals::default(),
            is_stale: false,
            bytes: 0,
        }
    }

    /// Returns the position of the last entry read.
    pub const fn position(&self) -> Position {
        self.at
    }

    /// Returns the size of the payloads received so far.
    pub const fn bytes_read(&self) -> usize {
        self.bytes
    }

    /// Whether the document may hold a change that doesn't belong to it.
    pub const fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Returns the changes found in the local feed, with their actor slots. Call it once, before
    /// the first local edit.
    pub fn take_own(&mut self) -> Vec<(u8, ChangeHash)> {
        self.own.take().unwrap_or_default()
    }

    /// Receives all stored entries that haven't been received yet.
    pub fn catch_up<B: Base>(
        &mut self,
        now: Time,
        rows: &B,
        state: &mut Document,
    ) -> Result<(), B::Error> {
        loop {
            let some = store::changes(rows, &self.document, self.at).take(CHUNK);
            let some = some.collect::<Result<Vec<_>, _>>()?;
            for (at, local, tip) in &some {
                if let Some(entry) = self.read_entry(rows, *local, *tip)? {
                    self.is_stale |= self.rivals.note(*at, &entry, self.document);
                    if !self.is_echo(state, &entry) {
                        self.receive_entry(now, state, *at, &entry);
                    }
                }
                self.at = *at;
            }
            if some.len() < CHUNK {
                break;
            }
        }
        self.receive_copies(now, rows, state)?;
        while state.waiting() == 0 && mem::take(&mut self.is_full) {
            let before = self.missing.len();
            self.receive_missing(now, rows, state)?;
            if self.missing.len() >= before {
                break;
            }
        }
        if state.waiting() == 0 && !self.is_full {
            self.missing.clear();
        }
        Ok(())
    }

    /// Receives the entries with unapplied changes again. Call it after [`resume`](Self::resume).
    pub fn receive_missing<B: Base>(
        &mut self,
        now: Time,
        rows: &B,
        state: &mut Document,
    ) -> Result<(), B::Error> {
        for at in mem::take(&mut self.missing) {
            let found = store::changes(rows, &self.document, at.before()).next().transpose()?;
            if let Some((_, local, tip)) = found.filter(|(there, ..)| *there == at)
                && let Some(entry) = self.read_entry(rows, local, tip)?
            {
                self.receive_entry(now, state, at, &entry);
            }
        }
        self.receive_copies(now, rows, state)
    }

    /// Returns an entry if it takes effect, and notes whether it carries copies.
    fn read_entry<B: Base>(
        &mut self,
        rows: &B,
        local: u32,
        tip: Tip,
    ) -> Result<Option<Entry>, B::Error> {
        let Some(entry) = store::entry(rows, local, tip)? else { return Ok(None) };
        if !self.branches.counts(rows, local, entry.header())? {
            return Ok(None);
        }
        self.has_unread_copies |= ops_in(&entry, self.document).any(copy::is_piece);
        Ok(Some(entry))
    }

    /// Whether an entry only repeats what the document has emitted. Not every local entry does: it
    /// may have been revoked and restored.
    fn is_echo(&self, state: &Document, entry: &Entry) -> bool {
        let has = |hash| state.body().is_some_and(|body| body.index().contains(&hash));
        self.own.is_none()
            && entry.header().feed() == self.own_feed
            && changes_in(entry, self.document).all(|(change, _)| has(change.hash))
    }

    fn receive_entry(&mut self, now: Time, state: &mut Document, at: Position, entry: &Entry) {
        let feed = entry.header().feed();
        self.bytes += entry.payload().as_bytes().len();
        for op in ops_in(entry, self.document) {
            if let Some((slot, chunk)) = read_op(op) {
                let actor = ActorId::of(&self.space, &self.document, &feed, slot);
                if let Some(own) = self.own.as_mut().filter(|_| feed == self.own_feed) {
                    own.extend(Outline::of(chunk).map(|change| (slot, change.hash)));
                }
                self.is_stale |= self.displaces_copy(actor, chunk);
                self.receive(now, state, at, &actor, chunk);
            } else if let Some((actor, chunk)) = derived::read_op(op) {
                self.receive(now, state, at, &actor, chunk);
            } else if let Some((actor, chunk)) =
                detached::read_op(entry.header(), &self.document, op)
                && !self.rivals.has_yielded(chunk)
            {
                self.is_stale |= self.displaces_copy(actor, chunk);
                self.receive(now, state, at, &actor, chunk);
            }
        }
    }

    /// Whether another change with this one's actor and sequence number came from a copy.
    fn displaces_copy(&self, actor: ActorId, chunk: &[u8]) -> bool {
        self.copied.range((actor, 0)..=(actor, u64::MAX)).next().is_some()
            && Outline::of(chunk).is_some_and(|change| {
                self.copied.get(&change.turn()).is_some_and(|copied| *copied != change.hash)
            })
    }

    fn receive(
        &mut self,
        now: Time,
        state: &mut Document,
        at: Position,
        by: &ActorId,
        chunk: &[u8],
    ) {
        // Malformed changes have no effect, and a document is reopened after an Automerge panic,
        // so errors need no handling here.
        let received = state.receive(now, chunk, by, |_| true);
        if matches!(received, Ok(Received::Waiting | Received::Full)) {
            self.is_full |= received == Ok(Received::Full);
            self.missing.insert(at);
        }
    }

    /// Receives the copied changes if there are new ones. Choosing them takes the whole log.
    fn receive_copies<B: Base>(
        &mut self,
        now: Time,
        rows: &B,
        state: &mut Document,
    ) -> Result<(), B::Error> {
        if !mem::take(&mut self.has_unread_copies) {
            return Ok(());
        }
        let log = DocumentLog::read(rows, self.document)?;
        self.is_stale |= self.copied.values().any(|hash| !log.counted.contains(hash));
        for ((actor, seq), copy) in log.copied {
            self.copied.insert((actor, seq), copy.hash);
            self.receive(now, state, copy.at, &actor, &copy.chunk);
        }
        Ok(())
    }

    /// Removes the changes that no longer belong to the document, and reads the log again. All
    /// local edits must be in the rows. If any change is removed, `fresh` is asked for an unused
    /// actor. Returns whether local edits now use that actor; see [`Document::set_aside`].
    pub fn recount<B: Base>(
        &mut self,
        now: Time,
        rows: &B,
        state: &mut Document,
        fresh: impl FnOnce() -> ActorId,
    ) -> Result<bool, B::Error> {
        let DocumentLog { counted, yielded, last, .. } = DocumentLog::read(rows, self.document)?;
        let counts =
            |hash: &ChangeHash, by: &ActorId| *by == template::ACTOR || counted.contains(hash);
        let gone = state.forget_uncounted(counts);
        let is_moved = !gone.is_empty() && state.set_aside(&gone, fresh());
        *self = Self {
            own: self.own.take(),
            rivals: Rivals::decided(last, yielded),
            ..Self::new(self.space, self.document, self.own_feed)
        };
        self.catch_up(now, rows, state)?;
        state.settle();
        Ok(is_moved)
    }

    /// Brings back revoked changes that a local change is about to depend on, such as the base of a
    /// draft. The replica copies them when it stores that change. It may never come, so the reader
    /// is stale afterwards.
    pub fn revive<B: Base>(
        &mut self,
        now: Time,
        rows: &B,
        state: &mut Document,
        mut wanted: Vec<ChangeHash>,
    ) -> Result<(), B::Error> {
        let mut seen = BTreeSet::new();
        while let Some(hash) = wanted.pop() {
            if state.body().is_none_or(|body| body.index().contains(&hash)) || !seen.insert(hash) {
                continue;
            }
            let spare = store::spare_with(rows, &self.space, &self.document, &hash)?;
            for (change, chunk) in spare.iter().flat_map(|spare| changes_in(spare, self.document)) {
                self.is_stale = true;
                // If this fails, the local change is refused for its missing dependency.
                let _ = state.receive(now, chunk, &change.actor, |_| true);
                seen.insert(change.hash);
                wanted.extend(change.deps);
            }
        }
        Ok(())
    }

    /// Encodes the reader's progress, to be stored with a snapshot of the document. Returns `None`
    /// if no snapshot should be stored now.
    ///
    /// | bytes | field |
    /// |---|---|
    /// | 8 | position of the last entry read |
    /// | 8, 8 each | positions of earlier entries with unapplied changes |
    /// | 8, 56 each | changes from copies: actor, sequence number, hash |
    /// | 8, 25 each | actors: id, highest sequence number, whether a change is detached |
    /// | 8, 32 each | detached changes that yield to another |
    pub fn bookmark(&self) -> Option<Vec<u8>> {
        if self.is_stale || self.missing.len() > MAX_MISSING {
            return None;
        }
        let mut writer = Writer::default();
        writer.u64(self.at.as_number()).u64(self.missing.len() as u64);
        for at in &self.missing {
            writer.u64(at.as_number());
        }
        writer.u64(self.copied.len() as u64);
        for ((actor, seq), hash) in &self.copied {
            writer.array(&actor.0).u64(*seq).array(&hash.0);
        }
        self.rivals.write(&mut writer);
        Some(writer.finish())
    }

    /// Continues from the [bookmark](Self::bookmark) at the start of `bytes`, and returns the bytes
    /// after it. Fails if the bookmark is truncated.
    pub fn resume(mut self, bytes: &[u8]) -> Result<(Self, &[u8]), WireError> {
        let mut reader = Reader::new(bytes);
        self.at = Position::from_number(reader.u64()?);
        for _ in 0..reader.u64()? {
            self.missing.insert(Position::from_number(reader.u64()?));
        }
        for _ in 0..reader.u64()? {
            let turn = (ActorId(reader.array()?), reader.u64()?);
            self.copied.insert(turn, ChangeHash(reader.array()?));
        }
        self.rivals = Rivals::read(&mut reader)?;
        Ok((self, reader.rest()))
    }
}
