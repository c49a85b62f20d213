//! Creating and merging drafts, and edits too large for one change, which use a temporary draft.

use aether_core::Time;

use super::{Document, Origin, Output, UndoFn};
use crate::{
    documents::proto::{
        ChangeHash,
        body::{Broken, CommitError},
        draft::{Draft, MergeError},
        edit::{Edit, EditError, Edited},
    },
    log::proto::time::Wall,
};

impl Document {
    /// Creates a draft from the current state or the given heads. Returns `None` while unloaded, or
    /// if the version is unknown. The draft must be [given an actor](Draft::write_as) before
    /// editing.
    pub fn draft(&mut self, at: Option<&[ChangeHash]>) -> Option<Draft> {
        self.settle();
        let drafted = Draft::new(self.body.as_ref()?, at);
        drafted.ok().flatten()
    }

    /// Merges a draft. Its changes are emitted and applied as local edits, in one undo group.
    /// Returns whether it had any, or `None` while unloaded. The draft can be edited further and
    /// merged again.
    ///
    /// # Errors
    /// The draft's base version contains changes that have since been invalidated.
    pub fn merge(&mut self, now: Time, draft: &mut Draft) -> Option<Result<bool, MergeError>> {
        self.settle();
        self.body.as_ref()?;
        let merged = self.apply_draft(draft, Origin::Local);
        if let Ok(true) = merged {
            let inverse = std::mem::take(&mut draft.inverse);
            self.history.barrier();
            self.history.record(now, &Edited { patches: Vec::new(), inverse });
            self.history.barrier();
        }
        Some(merged)
    }

    /// Atomically applies an edit that is too large for one change. `part` is called until it
    /// returns `true`, and each call has the limits of one edit. All parts form one undo group.
    /// Returns `None` while unloaded.
    ///
    /// # Errors
    /// A part fails, in which case nothing changes.
    pub fn edit_in_parts(
        &mut self,
        now: Time,
        wall: Wall,
        mut part: impl FnMut(&mut Edit<'_>) -> Result<bool, EditError>,
    ) -> Option<Result<(), EditError>> {
        let mut draft = self.draft(None)?;
        loop {
            match draft.edit(wall, &mut part) {
                Ok(true) => break,
                Ok(false) => draft.commit(),
                Err(error) => return Some(Err(error)),
            }
        }
        Some(self.merge(now, &mut draft)?.map(drop).map_err(to_edit_error))
    }

    /// Performs an undo or redo that is too large for one change.
    pub(super) fn revert_in_parts(
        &mut self,
        now: Time,
        wall: Wall,
        undo_fn: UndoFn,
    ) -> Option<Result<bool, EditError>> {
        let mut draft = self.draft(None)?;
        let mut in_parts = |steps: &[_], aliases: &mut _| draft.revert(wall, steps, aliases);
        Some(match undo_fn(&mut self.history, now, &mut in_parts) {
            Ok(Some(_)) => self.apply_draft(&mut draft, Origin::Undo).map_err(|error| {
                // The undo history has recorded steps that didn't take effect.
                self.history.forget();
                to_edit_error(error)
            }),
            Ok(None) => Ok(false),
            Err(error) => Err(error),
        })
    }

    fn apply_draft(&mut self, draft: &mut Draft, origin: Origin) -> Result<bool, MergeError> {
        draft.commit();
        if let Some(lost) = draft.commit_error() {
            return Err(lost.into());
        }
        let Some(body) = &mut self.body else { return Err(CommitError::Broken(Broken).into()) };
        if draft.changes.is_empty() {
            return Ok(false);
        }
        if !draft.base().iter().all(|change| body.index().contains(change)) {
            return Err(MergeError::Base);
        }
        let actor = draft.actor();
        // This is atomic. If the first change is accepted, so are the others, because they have the
        // same dependencies as in the draft.
        for change in &draft.changes {
            let taken = body.take(&change.bytes, &actor, |_| true);
            taken.map_err(CommitError::Refused)?;
        }
        match body.apply() {
            Ok(patches) => self.outputs.push_back(Output::Patches(origin, patches)),
            Err(broken) => {
                self.on_broken();
                return Err(CommitError::Broken(broken).into());
            }
        }
        // Emit the changes in reverse order, so that peers can't apply any until the first one
        // arrives, and then apply them all together.
        for change in draft.changes.drain(..).rev() {
            self.outputs.push_back(Output::Append(actor, change));
        }
        Ok(true)
    }
}

/// Converts a failed merge of a temporary draft into an edit error.
const fn to_edit_error(error: MergeError) -> EditError {
    match error {
        MergeError::Lost(CommitError::Broken(broken)) => EditError::Broken(broken),
        MergeError::Lost(CommitError::Refused(_)) | MergeError::Base => EditError::Unsupported,
    }
}
