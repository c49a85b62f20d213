//! The building blocks of an edit: limit check, Automerge call, patch and inverse.

use super::*;

impl Edit<'_> {
    /// Returns the values at a writable location, sorted by operation.
    pub(super) fn values_at(
        &self,
        object: ObjId,
        prop: &Prop,
    ) -> Result<Vec<(Node, OpRef)>, EditError> {
        let view = self.view()?;
        match (view.kind(object)?, prop) {
            (Kind::Map, Prop::Key(key)) if key.len() > MAX_KEY => Err(EditError::TooLarge),
            (Kind::Map, Prop::Key(_)) => Ok(view.conflicts(object, prop.clone())?),
            (Kind::List, Prop::Index(_)) => match view.conflicts(object, prop.clone())? {
                existing if existing.is_empty() => Err(EditError::OutOfRange),
                existing => Ok(existing),
            },
            (Kind::Text, Prop::Index(_)) => Err(EditError::Unsupported),
            _ => Err(EditError::WrongType),
        }
    }

    /// Returns the depth of a child of this object.
    pub(super) fn child_depth(&self, object: ObjId) -> Result<u32, EditError> {
        let depth = self.body.depth(object).ok_or(EditError::NotFound)?;
        if depth < MAX_DEPTH { Ok(depth + 1) } else { Err(EditError::TooLarge) }
    }

    /// Converts a key or index to a location that is stable under concurrent edits.
    pub(super) fn place(
        &self,
        object: ObjId,
        prop: &Prop,
        existing: OpRef,
    ) -> Result<Place, EditError> {
        match prop {
            Prop::Key(key) => Ok(Place::Key(key.clone())),
            Prop::Index(_) => {
                let element = self.body.element(object, existing);
                element.map(Place::Element).ok_or(EditError::NotFound)
            }
        }
    }

    /// Returns how much one operation counts against the change's limits, at a location that has
    /// `existing` values.
    pub(super) fn op_usage(&self, prop: &Prop, existing: usize) -> Usage {
        let names = match prop {
            Prop::Key(key) => key.len(),
            Prop::Index(_) => 0,
        };
        Usage { operations: 1, rows: 1, preds: existing, names, ..Usage::default() }
    }

    /// Performs an Automerge call, unless it would push the pending change over a limit.
    pub(super) fn write(&mut self, more: Usage, call: Call) -> Result<(), EditError> {
        let usage = self.body.pending_ref().usage().with(&more);
        let limit = self.body.settings().limit;
        let actors = crate::documents::proto::weight::MAX_LANES as u64 / 256;
        let weight = self.body.index().weight().saturating_add(usage.weight() + actors);
        if !usage.fits() || weight > limit {
            return Err(EditError::TooLarge);
        }
        if let Err(broken) = self.body.call(call) {
            // The call was validated, so a failure means the transaction can't be trusted.
            self.body.poison();
            return Err(broken.into());
        }
        self.body.pending_mut().add_usage(&more);
        Ok(())
    }

    /// Overwrites the values in `before` and records the inverse.
    pub(super) fn set(
        &mut self,
        object: ObjId,
        prop: Prop,
        usage: Usage,
        before: Vec<(Node, OpRef)>,
        call: Call,
    ) -> Result<(), EditError> {
        let existing = before.len();
        let new = self.body.next_op();
        let old = before.last().map(|(node, op)| (*op, node.clone()));
        let place = self.place(object, &prop, old.as_ref().map_or(new, |(op, _)| *op))?;
        self.write(self.op_usage(&prop, existing).with(&usage), call)?;
        if let Place::Element(element) = place {
            self.body.pending_mut().record_run(new.counter, 1, object, Some(element));
        }
        let winner = self.emit_put(object, prop)?;
        if Some(new) == winner {
            self.done.inverse.push(Inverse::Set { object, place, new: Some(new), old });
        }
        Ok(())
    }

    /// Deletes the values at a key.
    pub(super) fn delete_at(&mut self, object: ObjId, prop: &Prop) -> Result<(), EditError> {
        let before = self.values_at(object, prop)?;
        let Some((node, winner)) = before.last().cloned() else { return Ok(()) };
        let place = self.place(object, prop, winner)?;
        let more = Usage { rows: 0, ..self.op_usage(prop, before.len()) };
        self.write(more, Call::Delete(object, prop.clone()))?;
        if let Prop::Key(key) = prop {
            self.emit(object, PatchAction::DeleteKey { key: key.clone() })?;
        }
        let old = Some((winner, node));
        self.done.inverse.push(Inverse::Set { object, place, new: None, old });
        Ok(())
    }

    pub(super) fn delete_element(&mut self, list: ObjId, index: usize) -> Result<(), EditError> {
        let prop = Prop::Index(index);
        let before = self.values_at(list, &prop)?;
        let Some((node, winner)) = before.last().cloned() else {
            return Err(EditError::OutOfRange);
        };
        let element = self.body.element(list, winner).ok_or(EditError::NotFound)?;
        let between = self.neighbours(list, index, 1)?;
        let more = Usage { rows: 0, ..self.op_usage(&prop, before.len()) };
        self.write(more, Call::Delete(list, prop))?;
        self.emit(list, PatchAction::DeleteRange { index, length: 1 })?;
        let gone = vec![DeletedItem { element, winner, node }];
        let marks = Vec::new();
        self.done.inverse.push(Inverse::Deleted { object: list, gone, marks, between });
        Ok(())
    }

    /// Returns the elements on either side of a range.
    pub(super) fn neighbours(
        &self,
        object: ObjId,
        index: usize,
        length: usize,
    ) -> Result<Neighbours, EditError> {
        let element = |index| -> Result<Option<OpRef>, EditError> {
            let existing = self.view()?.winner(object, &Prop::Index(index))?;
            Ok(existing.and_then(|(_, winner)| self.body.element(object, winner)))
        };
        let before = index.checked_sub(1).map(element).transpose()?.flatten();
        Ok(Neighbours { before, after: element(index + length)? })
    }

    pub(super) fn insert_node(
        &mut self,
        list: ObjId,
        index: usize,
        usage: Usage,
        node: Node,
        call: Call,
    ) -> Result<(), EditError> {
        let view = self.view()?;
        match view.kind(list)? {
            Kind::List if index > view.length(list)? => return Err(EditError::OutOfRange),
            Kind::List => {}
            Kind::Text => return Err(EditError::Unsupported),
            Kind::Map => return Err(EditError::WrongType),
        }
        let first = self.body.next_op();
        self.write(self.op_usage(&Prop::Index(index), 0).with(&usage), call)?;
        self.record_insert(list, first, 1);
        self.emit(list, PatchAction::Insert { index, nodes: vec![(node, false)] })
    }

    /// Records that `count` operations inserted elements.
    pub(super) fn record_insert(&mut self, object: ObjId, first: OpRef, count: u32) {
        self.body.pending_mut().record_run(first.counter, count, object, None);
        self.done.inverse.push(Inverse::Inserted { object, first, count });
    }

    /// Emits a patch if the object is visible.
    pub(super) fn emit(&mut self, object: ObjId, action: PatchAction) -> Result<(), EditError> {
        if let Some(path) = self.view()?.path(object)? {
            self.done.patches.push(Patch { object, path, action });
        }
        Ok(())
    }

    /// Emits a patch with the current value at a location. Returns the value's operation.
    pub(super) fn emit_put(
        &mut self,
        object: ObjId,
        prop: Prop,
    ) -> Result<Option<OpRef>, EditError> {
        let existing = self.view()?.conflicts(object, prop.clone())?;
        let Some((node, winner)) = existing.last().cloned() else { return Ok(None) };
        self.emit(object, PatchAction::Put { prop, node, conflict: existing.len() > 1 })?;
        Ok(Some(winner))
    }
}
