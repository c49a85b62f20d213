//! Reading a document as a value, and writing back only what was modified.

use std::collections::BTreeSet;

use autosurgeon::{Hydrate, Reconcile};

use super::{defaults::Defaults, doc::Doc, unknown::UnknownFields};
use crate::documents::proto::{
    body::Body,
    edit::{Edit, EditError},
    migration::{Cause, Gap, Gaps, Slot},
    template::Template,
    view::View,
};

/// The reason why an edit was rolled back.
pub(in super::super) enum Unwritten {
    /// These fields must be created first.
    Lacks(Gaps),
    Failed(EditError),
}

impl From<EditError> for Unwritten {
    fn from(error: EditError) -> Self {
        Self::Failed(error)
    }
}

/// An update between its read and its write. Meanwhile the document may only gain absent fields.
pub(in super::super) struct Update<'a> {
    template: &'a Template,
    /// The version that was read, which autosurgeon's own texts expect to be written to.
    version: Vec<automerge::ChangeHash>,
    /// The absent fields whose values the type has supplied.
    supplied: Gaps,
    unknown: UnknownFields,
}

impl<'a> Update<'a> {
    /// Reads the value. Leaves the document unchanged.
    pub(in super::super) fn read<T: Hydrate + Reconcile>(
        body: &mut Body,
        template: &'a Template,
    ) -> Result<(Self, T), EditError> {
        let view = body.view()?;
        let mut gaps = template.fields.gaps(&view)?;
        let mut doc = Doc::new(&view).traced();
        doc.defaults = Defaults::of(&gaps)?;
        let value: T = doc.read(|doc| autosurgeon::hydrate(doc))?;
        let read = doc.into_trace();
        let version = body.version();
        let supplied = supplied(body, &value, &gaps, &read.absent)?;
        gaps.extend(supplied.clone());
        let unknown = UnknownFields::find(&body.view()?, &read, &gaps)?;
        Ok((Self { template, version, supplied, unknown }, value))
    }

    fn gaps(&self, view: &View<'_>) -> Result<Gaps, EditError> {
        let mut gaps = self.template.fields.gaps(view)?;
        gaps.extend(self.supplied.clone());
        Ok(gaps)
    }

    /// Writes the value, after creating the fields in `plain` by ordinary operations.
    pub(in super::super) fn write(
        &self,
        edit: &mut Edit<'_>,
        value: &impl Reconcile,
        plain: &Gaps,
    ) -> Result<(), Unwritten> {
        for ((map, key), gap) in plain {
            edit.put_content(*map, key.as_str(), &gap.default)?;
        }
        let mut gaps = self.gaps(&edit.view().map_err(EditError::from)?)?;
        gaps.retain(|slot, _| !plain.contains_key(slot));
        let mut doc = Doc::new(&mut *edit).traced();
        doc.defaults = Defaults::of(&gaps)?;
        doc.version = Some(self.version.clone());
        doc.write(|doc| autosurgeon::reconcile(doc, value))?;
        let written = doc.into_trace();
        if !written.modified.is_empty() {
            gaps.retain(|slot, _| written.modified.contains(slot));
            return Err(Unwritten::Lacks(gaps));
        }
        Ok(self.unknown.follow(edit, &written, &gaps)?)
    }
}

/// Learns the values that a type has supplied for absent keys, by writing it and rolling that back.
fn supplied(
    body: &mut Body,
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
        let mut doc = Doc::new(&mut *edit);
        doc.defaults = Defaults::of(gaps)?;
        doc.write(|doc| autosurgeon::reconcile(doc, value))?;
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
