//! Reading a document as a value, and writing back only what was modified.

use std::collections::BTreeSet;

use autosurgeon::{Hydrate, Reconcile};

use super::{defaults::Defaults, part::Part, reader::Context, unknown::UnknownFields};
use crate::documents::proto::{
    body::Body,
    content::ObjId,
    edit::{Edit, EditError},
    migration::{Cause, Gap, Gaps, Slot},
    template::Template,
    view::ViewError,
};

/// The reason why an edit was rolled back.
pub(in super::super) enum Unwritten {
    /// These fields must be created first.
    Lacks(Gaps),
    /// It only deleted what twins repeat.
    Unchanged,
    Failed(EditError),
}

impl From<EditError> for Unwritten {
    fn from(error: EditError) -> Self {
        Self::Failed(error)
    }
}

impl From<ViewError> for Unwritten {
    fn from(error: ViewError) -> Self {
        Self::Failed(error.into())
    }
}

/// An update between its read and its write. Meanwhile the document may only gain absent fields.
pub(in super::super) struct Update<'a> {
    template: &'a Template,
    object: ObjId,
    /// The version that was read, which autosurgeon's own texts expect to be written to.
    version: Vec<automerge::ChangeHash>,
    /// The absent fields whose values the type has supplied.
    supplied: Gaps,
    unknown: UnknownFields,
}

impl<'a> Update<'a> {
    /// Reads an object, which may be the root. Leaves the document unchanged.
    pub(in super::super) fn read<T: Hydrate + Reconcile>(
        body: &mut Body,
        template: &'a Template,
        object: ObjId,
    ) -> Result<(Self, T), EditError> {
        let view = body.view()?;
        let part = Part::find(&view, object)?;
        let mut gaps = part.gaps(&view, template)?;
        let context = Context::new(&view, Defaults::of(&gaps)?).traced();
        let value: T = part.reader(&view, &context).hydrate()?;
        let version = context.version.clone();
        let read = context.into_trace();
        let supplied = supplied(body, &part, &value, &gaps, &read.absent)?;
        gaps.extend(supplied.clone());
        let unknown = UnknownFields::find(&body.view()?, part.objects(), &read, &gaps)?;
        Ok((Self { template, object, version, supplied, unknown }, value))
    }

    /// Writes the value, after creating the fields in `plain` by ordinary operations.
    pub(in super::super) fn write(
        &self,
        edit: &mut Edit<'_>,
        value: &impl Reconcile,
        plain: &Gaps,
    ) -> Result<(), Unwritten> {
        let pending = edit.body().pending();
        for ((map, key), gap) in plain {
            edit.put_content(*map, key.as_str(), &gap.default)?;
        }
        let view = edit.view().map_err(EditError::from)?;
        let part = Part::find(&view, self.object)?;
        let mut gaps = part.gaps(&view, self.template)?;
        gaps.extend(self.supplied.clone());
        gaps.retain(|slot, _| !plain.contains_key(slot));
        let mut context = Context::new(&view, Defaults::of(&gaps)?).traced();
        context.version.clone_from(&self.version);
        part.write(edit, &context, value)?;
        let written = context.into_trace();
        if !written.modified.is_empty() {
            gaps.retain(|slot, _| written.modified.contains(slot));
            return Err(Unwritten::Lacks(gaps));
        }
        if written.tidied > 0 && edit.body().pending() == pending + written.tidied {
            return Err(Unwritten::Unchanged);
        }
        Ok(self.unknown.follow(edit, &written, &gaps)?)
    }
}

/// Learns the values that a type has supplied for absent keys, by writing it and rolling that back.
fn supplied(
    body: &mut Body,
    part: &Part,
    value: &impl Reconcile,
    gaps: &Gaps,
    absent: &BTreeSet<Slot>,
) -> Result<Gaps, EditError> {
    let mut supplied = Gaps::new();
    if absent.is_empty() {
        return Ok(supplied);
    }
    let savepoint = body.savepoint();
    let pending = body.pending();
    let trial = body.edit(|edit| -> Result<(), EditError> {
        part.write(edit, &Context::new(&edit.view()?, Defaults::of(gaps)?), value)?;
        let view = edit.view()?;
        for (map, key) in absent {
            if let Some(node) = view.get(*map, key.as_str())? {
                let default = view.content_of(node)?;
                let gap = Gap { initial: default.clone(), default, cause: Cause::Type };
                supplied.insert((*map, key.clone()), gap);
            }
        }
        Ok(())
    });
    if trial.is_ok() && body.pending() > pending {
        body.roll_back(&savepoint)?;
    }
    // If the value can't be written as it is, the update may still make it fit.
    Ok(supplied)
}
