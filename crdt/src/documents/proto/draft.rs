//! Drafts: branches of a document that stay private until they are merged.
//!
//! A draft is a separate in-memory document, forked from the original at some version. Its edits
//! become changes that depend on that version, written under an actor id reserved for the draft.
//! Merging publishes exactly these changes.
//!
//! *Invariant*: merging a draft has the same result as if another author had made its edits on the
//! base version, concurrently with everything written since, and only published them now.
//!
//! The usual rules for concurrent writes apply: text merges character by character, one of two
//! values under a key wins, and so on. Validation depends only on a change's causal past, so the
//! document accepts every change that the draft accepted.
//!
//! *Cost*: creating a draft copies the document in memory. From an older version it reapplies that
//! version's changes, which takes as long as opening the document.

use super::{
    ActorId, ChangeHash,
    body::{Body, Broken, CommitError, Committed},
    edit::{Edit, EditError, Edited},
    patch::Patch,
    state::FLUSH_OPERATIONS,
    undo::{Aliases, Inverse},
    view::View,
};
use crate::log::proto::time::Wall;

/// A branch of a document. See the [module](self).
#[derive(Debug)]
pub struct Draft {
    body: Body,
    base: Vec<ChangeHash>,
    /// The steps needed to undo the merge.
    pub(super) inverse: Vec<Inverse>,
    pub(super) changes: Vec<Committed>,
    /// The time of the last edit.
    wall: Wall,
    /// The commit error that prevents merging, if any.
    commit_error: Option<CommitError>,
}

/// An error merging a draft. Nothing was merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MergeError {
    /// The base version contains changes that were invalidated, because their author forked its
    /// feed or was removed.
    #[error("the draft's base version is no longer part of the document: create a new draft")]
    Base,
    /// The draft's edits can't be committed.
    #[error(transparent)]
    Lost(#[from] CommitError),
}

impl Draft {
    /// Forks `body`, which must have no pending edits or unapplied changes. Returns `None` if the
    /// version is unknown. The draft has no actor of its own until it is [given
    /// one](Self::write_as).
    pub(super) fn new(body: &Body, at: Option<&[ChangeHash]>) -> Result<Option<Self>, Broken> {
        let Some(body) = body.fork(at)? else { return Ok(None) };
        let (base, wall) = (body.heads()?, Wall::default());
        let (inverse, changes) = (Vec::new(), Vec::new());
        Ok(Some(Self { body, base, inverse, changes, wall, commit_error: None }))
    }

    /// Sets the draft's actor, which must write nothing else until the draft is merged or dropped.
    ///
    /// # Errors
    /// Automerge panicked.
    pub fn write_as(&mut self, actor: ActorId) -> Result<(), Broken> {
        self.body.write_as(actor)
    }

    /// Returns the actor of the draft's edits.
    pub const fn actor(&self) -> ActorId {
        self.body.settings().actor
    }

    /// Returns the version that the draft is based on.
    pub fn base(&self) -> &[ChangeHash] {
        &self.base
    }

    /// Returns the number of changes by an actor in the draft.
    pub fn written_by(&self, actor: &ActorId) -> u32 {
        self.body.index().written_by(actor)
    }

    /// Returns a view of the draft's current state.
    ///
    /// # Errors
    /// Automerge panicked.
    pub fn view(&self) -> Result<View<'_>, Broken> {
        self.body.view()
    }

    /// Edits the draft atomically.
    ///
    /// # Errors
    /// The closure fails.
    pub fn edit<T, E: From<EditError>>(
        &mut self,
        wall: Wall,
        edit: impl FnOnce(&mut Edit<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let (value, Edited { inverse, .. }) = self.body.edit(edit)?;
        self.wall = wall;
        self.inverse.extend(inverse);
        if self.body.pending() >= FLUSH_OPERATIONS {
            self.commit();
        }
        Ok(value)
    }

    /// Reverts steps in reverse order, in as many changes as needed. On failure the draft is
    /// unusable.
    pub(super) fn revert(
        &mut self,
        wall: Wall,
        steps: &[Inverse],
        aliases: &mut Aliases,
    ) -> Result<Edited, EditError> {
        for step in steps.iter().rev() {
            if step.size() >= FLUSH_OPERATIONS {
                self.commit();
            }
            self.edit(wall, |edit| edit.revert(step, aliases))?;
        }
        Ok(Edited { patches: Vec::new(), inverse: std::mem::take(&mut self.inverse) })
    }

    /// Returns the patches from the base version to the current state.
    ///
    /// # Errors
    /// Automerge panicked.
    pub fn differences(&mut self) -> Result<Vec<Patch>, Broken> {
        self.commit();
        self.body.differences_since(&self.base)
    }

    /// Commits the pending edits as a change.
    pub(super) fn commit(&mut self) {
        match self.body.commit(self.wall.as_millis() / 1_000) {
            Ok(change) => self.changes.extend(change),
            Err(error) => self.commit_error = Some(error),
        }
    }

    /// Returns the commit error that prevents merging, if any.
    pub(super) const fn commit_error(&self) -> Option<CommitError> {
        self.commit_error
    }
}
