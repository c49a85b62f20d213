//! An open document: held in memory and kept up to date with the store.

use std::{collections::VecDeque, time::Duration};

use aether_core::{
    Time,
    wire::{Reader, Writer as Bytes},
};
use autosurgeon::{Hydrate, Reconcile};

use super::{
    ChangeBatch, DocumentError, LaneError, MergeError,
    actor_slots::ActorSlots,
    draft::Branch,
    lanes::{LastingLane, Leases},
    limits,
    proto::{
        ActorId, ChangeHash,
        body::{Broken, Settings},
        content::{ObjId, TextUnit},
        draft,
        edit::{Edit, EditError},
        state::{Config, Document, LogReader, Output, Received},
        template::{self, Template},
        undo::History,
        view::View,
        weight::DEFAULT_LIMIT,
    },
};
use crate::{
    log::proto::{
        change::{byline, derived, detached, op::write_op, outline::Outline},
        entry::Collection,
        id::{FeedId, Position},
        time::Wall,
    },
    replication::{Space, Writer, proto::replica::Usage},
};

/// Minimum bytes of new entries before a new snapshot is written. The new entries must also be at
/// least as large as the previous snapshot.
const MIN_NEW_BYTES: usize = 64 << 10;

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
    log: LogReader,
    /// The slot recorded in the snapshot.
    own_slot: u8,
    /// The size of the last snapshot, and of the local entries since, in bytes.
    snapshot_len: usize,
    new_bytes: usize,
    /// Outputs that were taken from `state`, each with the operations to write for it.
    outputs: VecDeque<(Output, Vec<Vec<u8>>)>,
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
                next if next == open_doc.slot => {
                    open_doc.state.set_quiet(false);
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
            log: LogReader::new(context.space.id(), context.collection, context.writer.feed),
            context,
            slot,
            own_slot: 0,
            snapshot_len: 0,
            new_bytes: 0,
            outputs: VecDeque::new(),
            now,
            wall,
        };
        open_doc.state.set_quiet(true);
        let snapshot = stored.and_then(|bytes| Snapshot::decode(bytes, open_doc.log.clone()));
        if let Some(snapshot) = &snapshot
            && snapshot.feed == open_doc.context.writer.feed
        {
            open_doc.own_slot = snapshot.slot;
        }
        match snapshot.map(|snapshot| open_doc.state.wake(snapshot.document).map(|()| snapshot)) {
            Some(Ok(snapshot)) => {
                open_doc.snapshot_len = snapshot.document.len();
                open_doc.log = snapshot.log;
                let rows = open_doc.context.space.storage();
                open_doc.log.receive_missing(now, rows, &mut open_doc.state)?;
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
        if open_doc.is_stale() {
            open_doc.recount(open_doc.writer())?;
        }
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
        let own = self.log.take_own().into_iter();
        let own = own.filter(|(slot, _)| !self.context.slots.is_lane(*slot));
        let last = own.map(slot).fold(self.slot.max(self.own_slot), u8::max);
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

    /// Returns the next output of the document's state machine, with the operations to write.
    pub(super) fn poll_output(&mut self) -> Option<(Output, Vec<Vec<u8>>)> {
        self.take_outputs(None);
        self.outputs.pop_front()
    }

    /// Encodes the new local changes. Those of the given actor are detached ones of its lane.
    fn take_outputs(&mut self, lane: Option<(ActorId, &[u8])>) {
        while let Some(output) = self.state.poll_output() {
            let ops = match (&output, lane) {
                (Output::Append(by, change), Some((actor, lane))) if *by == actor => {
                    vec![detached::write_op(lane, &change.bytes)]
                }
                (Output::Append(by, change), _) => vec![self.op(by, &change.bytes)],
                _ => Vec::new(),
            };
            self.outputs.push_back((output, ops));
        }
    }

    /// Encodes a local change by actor `by` as an entry operation.
    fn op(&self, by: &ActorId, chunk: &[u8]) -> Vec<u8> {
        if *by != actor(&self.context, self.slot) && derived::actor(chunk).is_some() {
            return derived::write_op(chunk);
        }
        let mut slots = std::iter::once(self.slot).chain((0..=u8::MAX).rev());
        let slot = slots.find(|slot| actor(&self.context, *slot) == *by);
        write_op(slot.unwrap_or(self.slot), chunk)
    }

    /// Runs an action, and gives exactly its changes the guest's byline.
    pub(super) fn run_as<T>(
        &mut self,
        guest: Option<&str>,
        action: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let Some(guest) = guest else { return action(self) };
        self.flush();
        self.take_outputs(None);
        let earlier = self.outputs.len();
        let outcome = action(self);
        self.flush();
        self.take_outputs(None);
        for (output, ops) in self.outputs.range_mut(earlier..) {
            if let Output::Append(_, change) = output {
                ops.insert(0, byline::write_op(&change.hash, guest));
            }
        }
        outcome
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
        self.revive(branch.draft.base().to_vec())?;
        let merged = self.state.merge(self.now, &mut branch.draft);
        Ok(merged.ok_or(DocumentError::Broken)??)
    }

    /// Accepts the changes of a lane's holder, up to the first invalid one.
    pub(super) fn submit(&mut self, holder: &str, changes: Vec<Vec<u8>>) -> Result<(), LaneError> {
        let slot = self.context.reserve_lanes()?.slot_of(holder).ok_or(LaneError::NotLeased)?;
        if slot <= self.context.slots.last() {
            return Err(LaneError::Exhausted);
        }
        self.adopt(actor(&self.context, slot), changes)
    }

    /// Accepts the changes of a lasting lane, up to the first invalid one.
    pub(super) fn submit_in(
        &mut self,
        lane: &LastingLane,
        changes: Vec<Vec<u8>>,
    ) -> Result<(), LaneError> {
        self.context.reserve_lanes()?;
        let DocumentContext { space, collection, writer, slots, .. } = &self.context;
        let actor = detached::actor(&space.id(), collection, &writer.feed.author, lane.suffix());
        let slot = lane.slot_in(&writer.feed);
        if slot.is_some_and(|slot| slot <= slots.last()) {
            return Err(LaneError::Exhausted);
        }
        let is_detached = slot.is_none_or(|slot| !slots.is_lane(slot));
        let adopted = self.adopt(actor, changes);
        self.take_outputs(is_detached.then_some((actor, lane.suffix())));
        adopted
    }

    fn adopt(&mut self, of_lane: ActorId, changes: Vec<Vec<u8>>) -> Result<(), LaneError> {
        for (index, change) in changes.into_iter().enumerate() {
            let actor = derived::actor(&change).unwrap_or(of_lane);
            if let Some(outline) = Outline::of(&change).filter(|outline| outline.actor == actor) {
                self.revive(outline.deps)?;
            }
            let adopted = self.state.adopt(self.now, change, actor);
            adopted.map_err(|source| LaneError::Refused { index, source })?;
        }
        Ok(())
    }

    /// Returns what a version lacks, and the position of the last entry read.
    pub(super) fn changes_since(
        &mut self,
        since: &[ChangeHash],
        may_be_snapshot: bool,
    ) -> Result<(ChangeBatch, Position), DocumentError> {
        self.catch_up(self.now)?;
        let mut batch = ChangeBatch {
            changes: Vec::new(),
            snapshot: None,
            receipts: Vec::new(),
            version: self.version()?,
        };
        let body = self.state.body().ok_or(DocumentError::Broken)?;
        if may_be_snapshot {
            batch.snapshot = body.snapshot_for(since).map_err(|_| DocumentError::Broken)?;
        }
        if batch.snapshot.is_none() {
            batch.changes = body.changes_since(since).map_err(|_| DocumentError::Broken)?;
        }
        Ok((batch, self.log.position()))
    }

    /// Returns those of these changes that the document doesn't have.
    pub(super) fn lacking(
        &mut self,
        mut changes: Vec<ChangeHash>,
    ) -> Result<Vec<ChangeHash>, DocumentError> {
        self.catch_up(self.now)?;
        let body = self.state.body().ok_or(DocumentError::Broken)?;
        changes.retain(|change| !body.index().contains(change));
        Ok(changes)
    }

    /// Receives all stored entries that haven't been received yet.
    pub(super) fn catch_up(&mut self, now: Time) -> Result<(), DocumentError> {
        self.now = now;
        Ok(self.log.catch_up(now, self.context.space.storage(), &mut self.state)?)
    }

    /// Receives all stored entries, and applies them at once.
    pub(super) fn apply_stored(&mut self) -> Result<(), DocumentError> {
        self.catch_up(self.now)?;
        self.state.settle();
        Ok(())
    }

    /// Brings back those of these changes that were revoked, since a local change builds on them.
    fn revive(&mut self, changes: Vec<ChangeHash>) -> Result<(), DocumentError> {
        Ok(self.log.revive(self.now, self.context.space.storage(), &mut self.state, changes)?)
    }

    /// Whether the document needs a [recount](Self::recount).
    pub(super) const fn is_stale(&self) -> bool {
        self.log.is_stale()
    }

    /// Rebuilds the document after log entries have been invalidated or restored. All local edits
    /// must be stored.
    pub(super) fn recount(&mut self, writer: Writer) -> Result<(), DocumentError> {
        self.context.writer.rebuilt = writer.rebuilt;
        self.snapshot_len = 0;
        self.new_bytes += self.log.bytes_read();
        self.context.reserve_lanes()?;
        let mut slot = self.slot;
        let fresh = || {
            slot = self.context.slots.renew();
            actor(&self.context, slot)
        };
        if self.log.recount(self.now, self.context.space.storage(), &mut self.state, fresh)? {
            self.slot = slot;
        }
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
        object: ObjId,
        modify: impl FnOnce(&mut T) -> Result<R, EditError>,
    ) -> Result<R, EditError> {
        self.state.update_at(self.now, self.wall, template, object, modify).ok_or(Broken)?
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

    pub(super) fn can_undo(&self) -> bool {
        self.state.can_undo()
    }

    pub(super) const fn can_redo(&self) -> bool {
        self.state.can_redo()
    }

    pub(super) fn take_history(&mut self) -> History {
        self.state.replace_history(History::new(Duration::ZERO))
    }

    pub(super) fn resume_history(&mut self, history: History) {
        self.state.replace_history(history);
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

    /// Returns the limits that the document is near.
    pub(super) fn near_limits(&self) -> Vec<Usage> {
        let Some(index) = self.state.body().map(|body| body.index()) else { return Vec::new() };
        let slot = self.context.slots.last();
        limits::near(self.context.collection, index.weight(), index.actor_count(), slot)
    }

    /// Closes the document and returns its snapshot, if one is worth writing.
    pub(super) fn close(mut self) -> Option<Vec<u8>> {
        if self.new_bytes + self.log.bytes_read() < MIN_NEW_BYTES.max(self.snapshot_len) {
            return None;
        }
        let saved = self.state.sleep()?;
        let feed = self.context.writer.feed;
        let slot = self.context.slots.last();
        Snapshot { feed, slot, log: self.log, document: &saved.file }.encode()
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

/// A document snapshot, format version 3. An earlier one may have skipped operations of later
/// versions, so its document is read from the entries once more.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version |
/// | 40, 1 | the local feed at the time, and its last actor slot |
/// | 40 or more | the output of [`LogReader::bookmark`] |
/// | rest | the output of [`Document::sleep`] |
struct Snapshot<'a> {
    feed: FeedId,
    slot: u8,
    log: LogReader,
    document: &'a [u8],
}

impl<'a> Snapshot<'a> {
    const VERSION: u8 = 3;

    fn encode(&self) -> Option<Vec<u8>> {
        let mut writer = Bytes::default();
        writer.u8(Self::VERSION);
        self.feed.write(&mut writer);
        writer.u8(self.slot).slice(&self.log.bookmark()?).slice(self.document);
        Some(writer.finish())
    }

    /// Decodes a snapshot, given a new reader. Returns `None` if it has another version or is
    /// truncated.
    fn decode(bytes: &'a [u8], log: LogReader) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        (reader.u8().ok()? == Self::VERSION).then_some(())?;
        let feed = FeedId::read(&mut reader).ok()?;
        let slot = reader.u8().ok()?;
        let (log, document) = log.resume(reader.rest()).ok()?;
        Some(Self { feed, slot, log, document })
    }
}
