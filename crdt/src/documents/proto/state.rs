//! The lifecycle of a document: local edits are coalesced into changes, remote changes are applied
//! in batches, and applied changes are removed if their log entry is invalidated.
//!
//! ```text
//!            wake                    set_aside
//! asleep ------------> awake ----------------------> awake, rebuilt
//!    ^                   | |
//!    +------ sleep ------+ +--- Automerge panics --> asleep
//! ```
//!
//! - **Edits** are visible immediately and stay pending until the *flush*, which commits them as
//!   one change to append to this node's feed. The flush happens [`Config::coalesce`] after the
//!   first edit, when many edits are pending, or before remote changes are applied.
//! - **Large edits** that exceed one change are made in a draft and merged when complete. Their
//!   changes are emitted in reverse order. Each change depends on the one made before it, so a
//!   replica that has only some of them can't apply any. It never exposes a partial edit, even if
//!   the rest never arrives.
//! - **Remote changes** are validated on arrival, or wait if a dependency is missing. Valid changes
//!   are applied as a batch, [`Config::gather`] after the first, since Automerge fully traverses
//!   each object that a batch touches.
//! - **Void** changes, which fail validation, are reported once, with the reason. Neither they nor
//!   their dependents are ever applied.
//! - **Invalidated changes**: Automerge can't remove a change. If the log entry of an applied
//!   change is invalidated, the document is rebuilt from the remaining changes.
//!
//! *Invariant*: the applied state is a function of the set of changes that were received and not
//! invalidated, and of their entries' causal pasts. It doesn't depend on arrival order or batching.
//!
//! This module has no clock and does no I/O: the caller passes in the time and takes actions from
//! [`poll_output`](Document::poll_output).

mod log_reader;
mod merge;
mod rebuild;
mod rivals;
mod types;
mod update;
mod waiting;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aether_core::Time;
pub use log_reader::LogReader;
pub use types::{Config, Origin, Output, Received, SavedDocument};
use waiting::WaitingChange;

use super::{
    ActorId, Change, ChangeHash, DecodeError, MAX_OPERATIONS, VoidReason,
    body::{Body, Broken, CommitError, LoadError, Refused},
    edit::{Edit, EditError, Edited},
    undo::{self, History, RevertFn},
    view::View,
};
use crate::log::proto::time::Wall;

/// The number of pending operations that triggers an immediate flush.
pub const FLUSH_OPERATIONS: usize = 4_096;
/// The size of pending values and keys, in bytes, that triggers an immediate flush.
pub const FLUSH_BYTES: usize = 1 << 16;
/// The number of accepted remote changes at which the batch is applied immediately.
pub const APPLY_CHANGES: usize = 4_096;

const _: () = assert!(FLUSH_OPERATIONS < MAX_OPERATIONS);

/// [`History::undo_by`], or its counterpart for redo.
type UndoFn = fn(&mut History, Time, RevertFn<'_>) -> Result<Option<Edited>, EditError>;

/// A document, either awake (loaded) or asleep (unloaded). See the [module](self).
#[derive(Debug)]
pub struct Document {
    config: Config,
    body: Option<Body>,
    history: History,
    wall: Wall,
    flush_at: Option<Time>,
    apply_at: Option<Time>,
    /// Whether changes of the local actor from an earlier run are accepted but not yet applied.
    has_own_unapplied: bool,
    waiting: BTreeMap<ChangeHash, WaitingChange>,
    waiting_bytes: usize,
    /// For each missing dependency, the changes that are waiting for it.
    waiters: BTreeMap<ChangeHash, BTreeSet<ChangeHash>>,
    void: BTreeMap<ChangeHash, VoidReason>,
    /// Whether remote changes are applied without computing their patches.
    is_quiet: bool,
    outputs: VecDeque<Output>,
}

impl Document {
    /// Creates an empty document in the loaded state.
    pub fn new(config: Config) -> Self {
        let mut document = Self::asleep(config);
        document.body = Some(Body::new(config.settings));
        document
    }

    /// Creates a document in the unloaded state.
    pub fn asleep(config: Config) -> Self {
        Self {
            config,
            body: None,
            history: History::new(config.undo_pause),
            wall: Wall::default(),
            flush_at: None,
            apply_at: None,
            has_own_unapplied: false,
            waiting: BTreeMap::new(),
            waiting_bytes: 0,
            waiters: BTreeMap::new(),
            void: BTreeMap::new(),
            is_quiet: false,
            outputs: VecDeque::new(),
        }
    }

    /// Loads the document with empty content, unless it is already loaded.
    pub fn begin(&mut self) {
        if self.body.is_none() {
            self.body = Some(Body::new(self.config.settings));
        }
    }

    /// Loads a snapshot returned by [`sleep`](Self::sleep). Changes that the snapshot lacks must be
    /// [received](Self::receive) again. This node's own changes must be received before the first
    /// edit, or that edit would reuse a sequence number and be lost. Costs the same as
    /// [`Body::load`].
    pub fn wake(&mut self, file: &[u8]) -> Result<(), LoadError> {
        if self.body.is_none() {
            self.body = Some(Body::load(file, self.config.settings)?);
        }
        Ok(())
    }

    /// Sets whether remote changes are applied without patches, which is faster while nobody has
    /// read the document yet.
    pub const fn set_quiet(&mut self, is_quiet: bool) {
        self.is_quiet = is_quiet;
    }

    /// Whether the document is loaded.
    pub const fn is_awake(&self) -> bool {
        self.body.is_some()
    }

    /// Returns the in-memory document, or `None` while unloaded.
    pub const fn body(&self) -> Option<&Body> {
        self.body.as_ref()
    }

    /// Returns a view of the current state, or `None` while unloaded.
    pub fn view(&self) -> Option<View<'_>> {
        self.body.as_ref()?.view().ok()
    }

    /// Commits pending edits and returns a view at the given heads. Returns `None` while unloaded,
    /// or if a head isn't an applied change.
    pub fn view_at(&mut self, heads: &[ChangeHash]) -> Option<View<'_>> {
        self.flush();
        self.body.as_ref()?.view_at(heads).ok()?
    }

    /// Returns the changes that failed validation, with the reasons.
    pub fn void(&self) -> impl Iterator<Item = (ChangeHash, VoidReason)> + '_ {
        self.void.iter().map(|(hash, why)| (*hash, *why))
    }

    /// Returns the number of changes waiting for dependencies.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the next output, in order.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns when [`on_timeout`](Self::on_timeout) should be called next.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.flush_at.into_iter().chain(self.apply_at).min()
    }

    /// Flushes edits and applies remote changes if they are due.
    pub fn on_timeout(&mut self, now: Time) {
        if self.apply_at.is_some_and(|at| at <= now) {
            self.settle();
        } else if self.flush_at.is_some_and(|at| at <= now) {
            self.flush();
        }
    }

    /// Edits the document; see [`Body::edit`]. Returns `None` while unloaded. The resulting change
    /// is stamped with the wall-clock time of its last edit.
    pub fn edit<T, E: From<EditError>>(
        &mut self,
        now: Time,
        wall: Wall,
        edit: impl FnOnce(&mut Edit<'_>) -> Result<T, E>,
    ) -> Option<Result<T, E>> {
        self.catch_up();
        let done = self.body.as_mut()?.edit(edit);
        Some(match done {
            Ok((value, edited)) => {
                self.history.record(now, &edited);
                self.on_edited(now, wall, edited, Origin::Local);
                Ok(value)
            }
            Err(error) => {
                self.check_broken();
                Err(error)
            }
        })
    }

    /// Undoes the latest edits that can be undone; see [`History::undo`]. Returns whether there
    /// were any, or `None` while unloaded.
    pub fn undo(&mut self, now: Time, wall: Wall) -> Option<Result<bool, EditError>> {
        self.revert(now, wall, History::undo_by)
    }

    /// Reverts the last undo.
    pub fn redo(&mut self, now: Time, wall: Wall) -> Option<Result<bool, EditError>> {
        self.revert(now, wall, History::redo_by)
    }

    /// Exchanges the undo history, so that it can outlast an unloading. No change that it refers to
    /// may have been invalidated since.
    pub const fn replace_history(&mut self, history: History) -> History {
        std::mem::replace(&mut self.history, history)
    }

    /// Whether there is an edit to undo.
    pub fn can_undo(&self) -> bool {
        !self.history.is_empty()
    }

    /// Whether there is an undo to revert.
    pub const fn can_redo(&self) -> bool {
        self.history.redoable() > 0
    }

    /// Ends the current undo group, so that later edits are undone separately.
    pub const fn undo_barrier(&mut self) {
        self.history.barrier();
    }

    /// Applies this node's own accepted changes, so that new edits follow the last of them.
    fn catch_up(&mut self) {
        if self.has_own_unapplied {
            self.settle();
        }
    }

    fn revert(
        &mut self,
        now: Time,
        wall: Wall,
        undo_fn: UndoFn,
    ) -> Option<Result<bool, EditError>> {
        self.catch_up();
        let body = self.body.as_mut()?;
        let mut revert = |steps: &[_], aliases: &mut _| undo::revert_steps(body, steps, aliases);
        Some(match undo_fn(&mut self.history, now, &mut revert) {
            Ok(Some(edited)) => {
                self.on_edited(now, wall, edited, Origin::Undo);
                Ok(true)
            }
            Ok(None) => Ok(false),
            Err(EditError::TooLarge) => return self.revert_in_parts(now, wall, undo_fn),
            Err(error) => {
                self.check_broken();
                Err(error)
            }
        })
    }

    fn on_edited(&mut self, now: Time, wall: Wall, edited: Edited, origin: Origin) {
        let Some(body) = &self.body else { return };
        self.wall = wall;
        if !edited.patches.is_empty() {
            self.outputs.push_back(Output::Patches(origin, edited.patches));
        }
        let many = body.pending() >= FLUSH_OPERATIONS || body.pending_bytes() >= FLUSH_BYTES;
        if many || self.config.coalesce.is_zero() {
            self.flush();
        } else if body.pending() > 0 {
            self.flush_at.get_or_insert(now + self.config.coalesce);
        }
    }

    /// Commits the pending edits as a change.
    pub fn flush(&mut self) {
        self.flush_at = None;
        let Some(body) = &mut self.body else { return };
        let actor = body.settings().actor;
        match body.commit(self.wall.as_millis() / 1_000) {
            Ok(None) => {}
            Ok(Some(change)) => {
                let hash = change.hash;
                self.outputs.push_back(Output::Append(actor, change));
                self.release(vec![hash]);
            }
            Err(CommitError::Refused(refused)) => {
                // The undo history refers to the rolled-back operations, whose numbers will be
                // reused.
                self.history.forget();
                self.outputs.push_back(Output::Lost(refused));
            }
            Err(CommitError::Broken(Broken)) => self.on_broken(),
        }
    }

    /// Flushes, then applies the accepted changes.
    pub fn settle(&mut self) {
        self.flush();
        self.apply_at = None;
        self.has_own_unapplied = false;
        let Some(body) = &mut self.body else { return };
        let applied = match self.is_quiet {
            true => body.apply_quietly().map(|()| Vec::new()),
            false => body.apply(),
        };
        match applied {
            Ok(patches) if patches.is_empty() => {}
            Ok(patches) => self.outputs.push_back(Output::Patches(Origin::Remote, patches)),
            Err(Broken) => self.on_broken(),
        }
    }

    /// Validates and indexes the loaded changes if necessary, so that the next edit is fast.
    pub fn make_ready(&mut self) {
        if let Some(body) = &self.body {
            body.make_ready();
        }
        self.check_broken();
    }

    fn check_broken(&mut self) {
        if self.body.as_ref().is_some_and(Body::is_broken) {
            self.on_broken();
        }
    }

    fn on_broken(&mut self) {
        self.drop_body();
        self.outputs.push_back(Output::Broken);
    }

    /// Drops all in-memory state. Returns the changes that weren't applied.
    fn drop_body(&mut self) -> Vec<ChangeHash> {
        self.body = None;
        self.history.forget();
        (self.flush_at, self.apply_at, self.waiting_bytes) = (None, None, 0);
        self.waiters.clear();
        let missing = std::mem::take(&mut self.waiting).into_keys();
        missing.chain(std::mem::take(&mut self.void).into_keys()).collect()
    }

    /// Commits pending edits, applies accepted changes and unloads the document. Returns `None` if
    /// it is already unloaded or is broken.
    pub fn sleep(&mut self) -> Option<SavedDocument> {
        self.settle();
        let body = self.body.as_mut()?;
        let (Ok(heads), Ok(file)) = (body.heads(), body.save()) else {
            self.on_broken();
            return None;
        };
        Some(SavedDocument { file, heads, missing: self.drop_body() })
    }

    /// Receives a change from a valid log entry. `actor` is the actor id of the entry's author.
    /// `covers` returns whether a change is in that entry's causal past. Fails if the change's
    /// encoding is invalid, in which case no replica may accept the entry.
    ///
    /// A change with an invalid dependency is invalid too. A missing dependency may still arrive.
    pub fn receive(
        &mut self,
        now: Time,
        bytes: &[u8],
        actor: &ActorId,
        covers: impl Fn(&ChangeHash) -> bool,
    ) -> Result<Received, DecodeError> {
        let Some(body) = &mut self.body else { return Ok(Received::Asleep) };
        let taken = body.take(bytes, actor, &covers);
        if body.is_broken() {
            self.on_broken();
            return Ok(Received::Asleep);
        }
        let why = match taken {
            Ok(hash) => {
                self.remove_waiting(&hash);
                self.has_own_unapplied |= *actor == self.config.settings.actor;
                self.schedule_apply(now);
                self.release(vec![hash]);
                self.apply_if_many();
                return Ok(Received::Taken);
            }
            Err(Refused::Malformed(error)) => return Err(error),
            Err(Refused::Void(why)) => why,
            // Already handled above.
            Err(Refused::Broken(Broken)) => return Ok(Received::Asleep),
        };
        let change = Change::decode(bytes, actor)?;
        if let Some(why) = self.void.get(&change.hash) {
            return Ok(Received::Void(*why));
        }
        let uncovered: BTreeSet<_> =
            change.deps.iter().filter(|dep| !covers(dep)).copied().collect();
        let void_dep = change.deps.iter().find(|dep| self.void.contains_key(dep));
        Ok(match (void_dep, why) {
            (Some(dep), _) => {
                let why = VoidReason::Dep(*dep);
                self.make_void(change.hash, why);
                Received::Void(why)
            }
            (None, VoidReason::Dep(_)) => {
                let (hash, deps) = (change.hash, change.deps);
                let waiting =
                    WaitingChange { actor: *actor, bytes: bytes.to_vec(), deps, uncovered };
                self.defer(hash, waiting)
            }
            (None, why) => {
                self.make_void(change.hash, why);
                Received::Void(why)
            }
        })
    }

    /// Accepts a change that was written in a lane of this node, and emits it unless it is known.
    /// Unlike a remote change, it leaves no trace if it is invalid or lacks a dependency.
    #[cfg(feature = "net")]
    pub(crate) fn adopt(
        &mut self,
        now: Time,
        bytes: Vec<u8>,
        actor: ActorId,
    ) -> Result<(), Refused> {
        let body = self.body.as_mut().ok_or(Broken)?;
        let before = body.taken();
        let taken = body.take(&bytes, &actor, |_| true);
        if body.is_broken() {
            self.on_broken();
            return Err(Broken.into());
        }
        let hash = taken?;
        if body.taken() > before {
            self.outputs.push_back(Output::Append(actor, super::body::Committed { hash, bytes }));
            self.schedule_apply(now);
            self.release(vec![hash]);
            self.apply_if_many();
        }
        Ok(())
    }

    fn schedule_apply(&mut self, now: Time) {
        if self.body.as_ref().is_some_and(|body| body.taken() > 0) {
            self.apply_at.get_or_insert(now + self.config.gather);
        }
    }

    /// Applies the accepted changes if the batch is full or batching is off. Call this only after
    /// accepting all changes that were unblocked, since together they may form one atomic edit.
    fn apply_if_many(&mut self) {
        let taken = self.body.as_ref().map_or(0, Body::taken);
        if taken >= APPLY_CHANGES || self.config.gather.is_zero() {
            self.settle();
        }
    }
}
