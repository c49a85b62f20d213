//! An open document: held in memory and kept up to date with the store.

use std::collections::{BTreeSet, VecDeque};

use aether_core::{
    Time,
    wire::{Reader, Writer as Bytes},
};
use aether_store::ReadError;
use autosurgeon::{Hydrate, Reconcile};

use super::{
    ChangeBatch, DocumentError, LaneError, MergeError,
    actor_slots::ActorSlots,
    draft::Branch,
    lanes::Leases,
    proto::{
        ActorId, Change, ChangeHash,
        body::{Broken, Settings},
        content::TextUnit,
        draft,
        edit::{Edit, EditError},
        state::{Config, Document, Output, Received},
        template::{self, Template},
        view::View,
        weight::DEFAULT_LIMIT,
    },
};
use crate::{
    log::proto::{
        change::op::{read_op, write_op},
        entry::Collection,
        feed::Tip,
        id::{FeedId, Position},
        map::Feeds as _,
        store::{self, BranchFilter},
        time::Wall,
    },
    replication::{Space, Writer},
};

/// The number of entries read per batch.
const CHUNK: usize = 256;
/// Minimum bytes of new entries before a new snapshot is written. The new entries must also be at
/// least as large as the previous snapshot.
const MIN_NEW_BYTES: usize = 64 << 10;
/// Maximum number of unapplied entries that a snapshot may list, to be read again after loading it.
const MAX_MISSING: usize = 4096;

/// The identity of a document and its local writer.
#[derive(Clone, Debug)]
pub(super) struct DocumentContext {
    pub(super) space: Space,
    pub(super) collection: Collection,
    pub(super) template: Template,
    pub(super) writer: Writer,
    pub(super) slots: ActorSlots,
}

impl DocumentContext {
    /// Reads the current leases, and keeps this node's own edits out of their slots.
    fn reserve_lanes(&self) -> Result<Leases, DocumentError> {
        let leases = Leases::read(&self.space, &self.writer.feed)?;
        self.slots.reserve(leases.slots());
        Ok(leases)
    }
}

pub(super) struct OpenDocument {
    context: DocumentContext,
    state: Document,
    /// The slot of the local actor.
    slot: u8,
    counting: BranchFilter,
    /// The position up to which all entries have been received.
    at: Position,
    /// Entries with a change that is waiting for dependencies, or didn't fit in the buffer.
    missing: BTreeSet<Position>,
    is_full: bool,
    /// Whether this task itself wrote all of this node's entries after position `at`.
    is_caught_up: bool,
    /// This node's own changes found while catching up, each with its actor slot. `own_slot` is the
    /// slot recorded in the snapshot.
    own: Vec<(u8, ChangeHash)>,
    own_slot: u8,
    /// The size of the last snapshot, and of the entries since, in bytes.
    snapshot_len: usize,
    new_bytes: usize,
    now: Time,
    wall: Wall,
}

impl OpenDocument {
    /// Opens a document from its snapshot and later entries, or from all entries.
    pub(super) fn open(
        context: &DocumentContext,
        stored: Option<&[u8]>,
        now: Time,
        wall: Wall,
    ) -> Result<Self, DocumentError> {
        context.reserve_lanes()?;
        let mut slot = 0;
        loop {
            let mut open_doc = Self::open_in(context.clone(), stored, slot, now, wall)?;
            match open_doc.next_slot()? {
                next if next == slot => {
                    open_doc.is_caught_up = true;
                    return Ok(open_doc);
                }
                next => slot = next,
            }
        }
    }

    fn open_in(
        context: DocumentContext,
        stored: Option<&[u8]>,
        slot: u8,
        now: Time,
        wall: Wall,
    ) -> Result<Self, DocumentError> {
        let mut open_doc = Self {
            state: Document::asleep(Config::new(Settings {
                actor: actor(&context, slot),
                unit: TextUnit::default(),
                limit: DEFAULT_LIMIT,
            })),
            context,
            slot,
            counting: BranchFilter::default(),
            at: Position::ZERO,
            missing: BTreeSet::new(),
            is_full: false,
            is_caught_up: false,
            own: Vec::new(),
            own_slot: 0,
            snapshot_len: stored.map_or(0, <[u8]>::len),
            new_bytes: 0,
            now,
            wall,
        };
        let snapshot = stored.and_then(Snapshot::decode);
        if let Some(snapshot) = &snapshot
            && snapshot.feed == open_doc.context.writer.feed
        {
            open_doc.own_slot = snapshot.slot;
        }
        match snapshot.map(|snapshot| open_doc.state.wake(snapshot.document).map(|()| snapshot)) {
            Some(Ok(snapshot)) => {
                open_doc.at = snapshot.at;
                open_doc.missing.extend(snapshot.missing);
                open_doc.receive_missing()?;
            }
            other => {
                if let Some(Err(error)) = other {
                    tracing::warn!(
                        %error,
                        "invalid document snapshot: rebuilding the document from its log entries"
                    );
                }
                open_doc.init();
            }
        }
        open_doc.catch_up(now)?;
        open_doc.state.settle();
        if open_doc.state.is_awake() { Ok(open_doc) } else { Err(DocumentError::Broken) }
    }

    /// Initializes the document without a snapshot.
    fn init(&mut self) {
        self.state.begin();
        self.receive_template();
        self.state.settle();
    }

    fn receive_template(&mut self) {
        let change = self.context.template.change().map(|(_, chunk)| chunk.to_vec());
        if let Some(chunk) = change {
            let received = self.state.receive(self.now, &chunk, &template::ACTOR, |_| true);
            debug_assert_eq!(received, Ok(Received::Taken));
        }
    }

    /// Returns the actor slot for local edits. That is the last slot used, unless one of its
    /// changes isn't in the document, so that new changes can't depend on it. In that case it is
    /// the next slot.
    fn next_slot(&mut self) -> Result<u8, DocumentError> {
        let Some(body) = self.state.body() else { return Err(DocumentError::Broken) };
        let slot = |(slot, change): (u8, ChangeHash)| {
            if body.index().contains(&change) { slot } else { slot.saturating_add(1) }
        };
        let own = std::mem::take(&mut self.own);
        let last = own.into_iter().map(slot).fold(self.slot.max(self.own_slot), u8::max);
        Ok(self.context.slots.resume(last))
    }

    /// Sets the time for subsequent calls.
    pub(super) const fn tick(&mut self, now: Time, wall: Wall) {
        (self.now, self.wall) = (now, wall);
    }

    /// Builds the validation index, which only edits need.
    pub(super) fn make_ready(&mut self) {
        self.state.make_ready();
    }

    /// Whether Automerge has panicked.
    pub(super) const fn is_broken(&self) -> bool {
        !self.state.is_awake()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.state.poll_timeout()
    }

    pub(super) fn on_timeout(&mut self) {
        self.state.on_timeout(self.now);
    }

    pub(super) fn flush(&mut self) {
        self.state.flush();
    }

    /// Returns the next output of the document's state machine.
    pub(super) fn poll_output(&mut self) -> Option<Output> {
        self.state.poll_output()
    }

    /// Encodes a local change by actor `by` as an entry operation.
    pub(super) fn op(&self, by: &ActorId, chunk: &[u8]) -> Vec<u8> {
        let mut slots = std::iter::once(self.slot).chain((0..=u8::MAX).rev());
        let slot = slots.find(|slot| actor(&self.context, *slot) == *by);
        write_op(slot.unwrap_or(self.slot), chunk)
    }

    /// Creates a draft with its own actor slot.
    pub(super) fn draft(&mut self, at: Option<&[ChangeHash]>) -> Result<Branch, DocumentError> {
        if self.is_broken() {
            return Err(DocumentError::Broken);
        }
        self.context.reserve_lanes()?;
        let draft = self.state.draft(at);
        let (Some(mut draft), Some(body)) = (draft, self.state.body()) else {
            let broken = self.is_broken();
            return Err(if broken { DocumentError::Broken } else { DocumentError::UnknownVersion });
        };
        let is_whole = |slot| {
            let actor = actor(&self.context, slot);
            draft.written_by(&actor) == body.index().written_by(&actor)
        };
        let lease = self.context.slots.lease(self.slot, is_whole);
        let lease = lease.ok_or(DocumentError::TooManyDrafts)?;
        let named = draft.write_as(actor(&self.context, lease.slot));
        named.map_err(|_| DocumentError::Broken)?;
        Ok(Branch { draft, lease })
    }

    pub(super) fn merge(&mut self, branch: &mut Branch) -> Result<bool, MergeError> {
        if branch.draft.actor() != actor(&self.context, branch.lease.slot) {
            // This node has switched to another feed since the draft was created.
            return Err(draft::MergeError::Base.into());
        }
        let merged = self.state.merge(self.now, &mut branch.draft);
        Ok(merged.ok_or(DocumentError::Broken)??)
    }

    /// Accepts the changes of a lane's holder, up to the first invalid one.
    pub(super) fn submit(&mut self, holder: &str, changes: Vec<Vec<u8>>) -> Result<(), LaneError> {
        let slot = self.context.reserve_lanes()?.slot_of(holder).ok_or(LaneError::NotLeased)?;
        if slot <= self.context.slots.last() {
            return Err(LaneError::Exhausted);
        }
        let actor = actor(&self.context, slot);
        for (index, change) in changes.into_iter().enumerate() {
            let adopted = self.state.adopt(self.now, change, actor);
            adopted.map_err(|source| LaneError::Refused { index, source })?;
        }
        Ok(())
    }

    /// Returns the changes that a version lacks, and the position of the last entry read.
    pub(super) fn changes_since(
        &mut self,
        since: &[ChangeHash],
    ) -> Result<(ChangeBatch, Position), DocumentError> {
        self.catch_up(self.now)?;
        let version = self.version()?;
        let changes = self.state.body().and_then(|body| body.changes_since(since).ok());
        Ok((ChangeBatch { changes: changes.ok_or(DocumentError::Broken)?, version }, self.at))
    }

    /// Receives all stored entries that haven't been received yet.
    pub(super) fn catch_up(&mut self, now: Time) -> Result<(), DocumentError> {
        self.now = now;
        loop {
            let store = self.context.space.storage();
            let some = store::changes(store, &self.context.collection, self.at).take(CHUNK);
            let some = some.collect::<Result<Vec<_>, _>>()?;
            for (at, local, tip) in &some {
                self.receive(*at, *local, *tip)?;
                self.at = *at;
            }
            if some.len() < CHUNK {
                break;
            }
        }
        if self.state.waiting() == 0 && !self.is_full {
            self.missing.clear();
        } else if self.state.waiting() == 0 {
            self.is_full = false;
            self.receive_missing()?;
        }
        Ok(())
    }

    fn receive_missing(&mut self) -> Result<(), DocumentError> {
        let missing = std::mem::take(&mut self.missing);
        let store = self.context.space.storage();
        let mut found = VecDeque::new();
        for at in missing {
            let mut from = store::changes(store, &self.context.collection, at.before());
            if let Some((there, local, tip)) = from.next().transpose()?
                && there == at
            {
                found.push_back((at, local, tip));
            }
        }
        for (at, local, tip) in found {
            self.receive(at, local, tip)?;
        }
        Ok(())
    }

    fn receive(&mut self, at: Position, local: u32, tip: Tip) -> Result<(), ReadError> {
        let (store, names) = (self.context.space.storage(), self.context.space.feeds());
        let feed = names.feed(local);
        if self.is_caught_up && feed == self.context.writer.feed {
            return Ok(());
        }
        let Some(entry) = store::entry(store, local, tip)? else { return Ok(()) };
        if !self.counting.counts(store, local, entry.header())? {
            return Ok(());
        }
        self.new_bytes += entry.payload().as_bytes().len();
        for (of, op) in entry.payload().ops() {
            let Some((slot, chunk)) = read_op(op).filter(|_| *of == self.context.collection) else {
                continue;
            };
            let actor = ActorId::of(&self.context.space.id(), of, &feed, slot);
            if feed == self.context.writer.feed
                && !self.context.slots.is_lane(slot)
                && let Ok(change) = Change::decode(chunk, &actor)
            {
                self.own.push((slot, change.hash));
            }
            match self.state.receive(self.now, chunk, &actor, |_| true) {
                Ok(Received::Waiting) => drop(self.missing.insert(at)),
                Ok(Received::Full) => {
                    self.is_full = true;
                    self.missing.insert(at);
                }
                // Malformed changes are never stored, and a document is reopened after an Automerge
                // panic, so errors need no handling here.
                Ok(Received::Taken | Received::Void(_) | Received::Asleep) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Rebuilds the document after log entries have been invalidated or restored.
    pub(super) fn recount(&mut self, writer: Writer) -> Result<(), DocumentError> {
        self.context.writer.rebuilt = writer.rebuilt;
        let (store, names) = (self.context.space.storage(), self.context.space.feeds());
        let (mut counting, mut counted) = (BranchFilter::default(), BTreeSet::new());
        counted.extend(self.context.template.change().map(|(hash, _)| *hash));
        for found in store::changes(store, &self.context.collection, Position::ZERO) {
            let (_, local, tip) = found?;
            let Some(entry) = store::entry(store, local, tip)? else { continue };
            if !counting.counts(store, local, entry.header())? {
                continue;
            }
            for (of, op) in entry.payload().ops() {
                let Some((slot, chunk)) = read_op(op).filter(|_| *of == self.context.collection)
                else {
                    continue;
                };
                let actor = ActorId::of(&self.context.space.id(), of, &names.feed(local), slot);
                counted.extend(Change::decode(chunk, &actor).ok().map(|change| change.hash));
            }
        }
        self.counting = counting;
        self.snapshot_len = 0;
        self.state.flush();
        // Keep the local changes that aren't stored yet.
        let leases = self.context.reserve_lanes()?;
        let own = leases.slots().chain([self.slot]);
        let own: Vec<_> = own.map(|slot| actor(&self.context, slot)).collect();
        let fresh = self.context.slots.renew();
        let is_own = |hash: &ChangeHash, of: &ActorId| own.contains(of) && !counted.contains(hash);
        let moved = self.state.recount(
            |hash, of| counted.contains(hash) || is_own(hash, of),
            actor(&self.context, fresh),
        );
        if moved {
            self.slot = fresh;
        }
        (self.at, self.is_full) = (Position::ZERO, false);
        self.missing.clear();
        self.catch_up(self.now)?;
        self.state.settle();
        Ok(())
    }

    pub(super) fn edit<T>(
        &mut self,
        edit: impl FnOnce(&mut Edit<'_>) -> Result<T, EditError>,
    ) -> Result<T, EditError> {
        let done = self.state.edit(self.now, self.wall, edit);
        done.unwrap_or(Err(EditError::Broken(Broken)))
    }

    pub(super) fn update<T: Hydrate + Reconcile, R>(
        &mut self,
        template: &Template,
        modify: impl FnOnce(&mut T) -> Result<R, EditError>,
    ) -> Result<R, EditError> {
        self.state.update(self.now, self.wall, template, modify).ok_or(Broken)?
    }

    pub(super) fn migrate(&mut self, template: &Template) -> Result<(), EditError> {
        self.state.migrate(self.now, self.wall, template).ok_or(Broken)?
    }

    pub(super) fn edit_in_parts(
        &mut self,
        part: impl FnMut(&mut Edit<'_>) -> Result<bool, EditError>,
    ) -> Result<(), EditError> {
        let done = self.state.edit_in_parts(self.now, self.wall, part);
        done.unwrap_or(Err(EditError::Broken(Broken)))
    }

    pub(super) fn undo(&mut self) -> Result<bool, EditError> {
        self.state.undo(self.now, self.wall).unwrap_or(Ok(false))
    }

    pub(super) fn undo_barrier(&mut self) {
        self.state.undo_barrier();
    }

    pub(super) fn redo(&mut self) -> Result<bool, EditError> {
        self.state.redo(self.now, self.wall).unwrap_or(Ok(false))
    }

    pub(super) fn view<T>(&self, read: impl FnOnce(&View<'_>) -> T) -> Result<T, DocumentError> {
        self.state.view().map(|view| read(&view)).ok_or(DocumentError::Broken)
    }

    pub(super) fn view_at<T>(
        &mut self,
        version: &[ChangeHash],
        read: impl FnOnce(&View<'_>) -> T,
    ) -> Result<T, DocumentError> {
        if self.is_broken() {
            return Err(DocumentError::Broken);
        }
        let view = self.state.view_at(version).ok_or(DocumentError::UnknownVersion)?;
        Ok(read(&view))
    }

    pub(super) fn version(&mut self) -> Result<Vec<ChangeHash>, DocumentError> {
        self.state.settle();
        let heads = self.state.body().map(|body| body.heads());
        heads.and_then(Result::ok).ok_or(DocumentError::Broken)
    }

    pub(super) fn weight(&mut self) -> Result<u64, DocumentError> {
        self.state.flush();
        let body = self.state.body().filter(|body| !body.is_broken());
        body.map(|body| body.index().weight()).ok_or(DocumentError::Broken)
    }

    /// Closes the document and returns its snapshot, if one is worth writing.
    pub(super) fn close(mut self) -> Option<Vec<u8>> {
        let is_worth = self.new_bytes >= MIN_NEW_BYTES.max(self.snapshot_len)
            && self.missing.len() <= MAX_MISSING;
        let saved = self.state.sleep().filter(|_| is_worth)?;
        let missing = self.missing.into_iter().collect();
        let (feed, slot) = (self.context.writer.feed, self.context.slots.last());
        Some(Snapshot { at: self.at, feed, slot, missing, document: &saved.file }.encode())
    }

    /// Counts bytes of local entries towards the snapshot threshold.
    pub(super) const fn add_new_bytes(&mut self, bytes: usize) {
        self.new_bytes += bytes;
    }

    pub(super) const fn writer(&self) -> Writer {
        self.context.writer
    }
}

fn actor(context: &DocumentContext, slot: u8) -> ActorId {
    ActorId::of(&context.space.id(), &context.collection, &context.writer.feed, slot)
}

/// A document snapshot, format version 1.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version |
/// | 8 | position of the last included entry |
/// | 40, 1 | the local feed at the time, and its last actor slot |
/// | 4, 8 each | positions of earlier entries with waiting changes, to be read again |
/// | rest | the output of [`Document::sleep`] |
struct Snapshot<'a> {
    at: Position,
    feed: FeedId,
    slot: u8,
    missing: Vec<Position>,
    document: &'a [u8],
}

impl<'a> Snapshot<'a> {
    fn encode(&self) -> Vec<u8> {
        let mut writer = Bytes::with_capacity(54 + 8 * self.missing.len() + self.document.len());
        writer.u8(1).u64(self.at.as_number());
        self.feed.write(&mut writer);
        writer.u8(self.slot);
        writer.u32(
            u32::try_from(self.missing.len()).expect("the number of missing entries fits in a u32"),
        );
        for at in &self.missing {
            writer.u64(at.as_number());
        }
        writer.slice(self.document);
        writer.finish()
    }

    /// Decodes a snapshot. Returns `None` if it has another version or is truncated.
    fn decode(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        (reader.u8().ok()? == 1).then_some(())?;
        let at = Position::from_number(reader.u64().ok()?);
        let (feed, slot) = (FeedId::read(&mut reader).ok()?, reader.u8().ok()?);
        let count = reader.u32().ok()?;
        let missing = (0..count).map(|_| Some(Position::from_number(reader.u64().ok()?)));
        let missing = missing.collect::<Option<_>>()?;
        Some(Self { at, feed, slot, missing, document: reader.rest() })
    }
}
