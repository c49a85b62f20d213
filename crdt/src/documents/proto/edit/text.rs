//! Texts: characters, marks and blocks.

use std::{collections::BTreeMap, ops::Range};

use super::*;
use crate::documents::proto::{
    MAX_MARK_NAME, MAX_MARK_VALUE,
    content::{Expand, Mark},
    undo::{DeletedMark, MarkPart},
};

impl Edit<'_> {
    /// Replaces `delete` units at an index with `insert`.
    ///
    /// The inserted text inherits adjacent marks that are set to expand in its direction.
    pub fn splice_text(
        &mut self,
        text: ObjId,
        index: usize,
        delete: usize,
        insert: &str,
    ) -> Result<(), EditError> {
        self.check_range(text, index, delete)?;
        if delete == 0 && insert.is_empty() {
            return Ok(());
        }
        let gone = self.elements_in(text, index, delete)?;
        let has_marks = self.view()?.has_marks();
        let marks = match has_marks && !gone.is_empty() {
            true => self.marks_in(text, index, delete)?,
            false => Vec::new(),
        };
        let between = self.neighbours(text, index, delete)?;
        let chars = insert.chars().count();
        let more = Usage {
            operations: chars + gone.len(),
            rows: chars,
            preds: gone.len(),
            values: insert.len(),
            ..Usage::default()
        };
        let first = self.body.next_op();
        self.write(more, Call::Splice(text, index, delete, insert.into()))?;
        let width = self.view()?.unit().of_str(insert);
        if chars > 0 {
            // Bounded by the operation limit of a change.
            self.record_insert(text, first, chars as u32);
        }
        if delete > 0 {
            self.done.inverse.push(Inverse::Deleted { object: text, gone, marks, between });
            self.emit(text, PatchAction::DeleteRange { index, length: delete })?;
        }
        if chars > 0 {
            let marks = match has_marks {
                true => self.view()?.marks_over(text, index, index + width)?,
                false => BTreeMap::new(),
            };
            self.emit(text, PatchAction::Splice { index, text: insert.into(), marks })?;
        }
        Ok(())
    }

    /// Updates a text to `new` with a minimal diff. This merges worse with concurrent edits than
    /// calling [`splice_text`](Self::splice_text) with the user's actual input. Costs O(text +
    /// difference²). If more than a thousand characters differ, everything between the first and
    /// last difference is replaced.
    pub fn update_text(&mut self, text: ObjId, new: &str) -> Result<(), EditError> {
        let old = self.view()?.text(text)?;
        let unit = self.view()?.unit();
        let (old, new): (Vec<char>, Vec<char>) = (old.chars().collect(), new.chars().collect());
        let units = |chars: &[char]| chars.iter().map(|char| unit.of_char(*char)).sum::<usize>();
        // Back to front, so that earlier positions stay valid.
        for step in super::super::diff::diff(&old, &new).into_iter().rev() {
            let index = units(&old[..step.old.start]);
            let insert: String = new[step.new].iter().collect();
            self.splice_text(text, index, units(&old[step.old]), &insert)?;
        }
        Ok(())
    }

    /// Sets a mark on a range of a text.
    pub fn mark(
        &mut self,
        text: ObjId,
        range: Range<usize>,
        name: &str,
        value: impl Into<Scalar>,
        expand: Expand,
    ) -> Result<(), EditError> {
        let value = value.into();
        check(&value)?;
        let length = range.end.checked_sub(range.start).filter(|length| *length > 0);
        self.check_range(text, range.start, length.ok_or(EditError::OutOfRange)?)?;
        // Values other than strings and bytes have at most ten bytes.
        let long = value.bytes() > MAX_MARK_VALUE;
        if name.is_empty() || name.len() > MAX_MARK_NAME || long {
            return Err(EditError::TooLarge);
        }
        let parts = self.mark_parts(text, &range, name)?;
        let more = Usage {
            operations: 2,
            rows: 2,
            values: value.bytes(),
            names: name.len(),
            marks: 1,
            ..Usage::default()
        };
        let mark = Mark { start: range.start, end: range.end, name: name.into(), value };
        self.write(more, Call::Mark(text, mark.clone(), expand))?;
        let (name, value) = (name.into(), mark.value.clone());
        self.done.inverse.push(Inverse::Marked { object: text, name, value, expand, parts });
        self.emit(text, PatchAction::Marks(vec![mark]))
    }

    /// Removes the marks with the given name from a range of a text.
    pub fn unmark(
        &mut self,
        text: ObjId,
        range: Range<usize>,
        name: &str,
        expand: Expand,
    ) -> Result<(), EditError> {
        self.mark(text, range, name, Scalar::Null, expand)
    }

    /// Inserts a block into a text. A block is a map that occupies one character and describes the
    /// text after it, for example as a heading.
    pub fn split_block(&mut self, text: ObjId, index: usize) -> Result<ObjId, EditError> {
        self.check_range(text, index, 0)?;
        let depth = self.child_depth(text)?;
        let made = self.body.next_op();
        let more = Usage { operations: 1, rows: 1, objects: 1, ..Usage::default() };
        self.write(more, Call::Block(text, index))?;
        self.body.pending_mut().record_object(made.counter, depth);
        self.record_insert(text, made, 1);
        let node = Node::Object(Kind::Map, ObjId::Made(made));
        self.emit(text, PatchAction::Insert { index, nodes: vec![(node, false)] })?;
        Ok(ObjId::Made(made))
    }

    /// Deletes the block at an index of a text.
    pub fn join_block(&mut self, text: ObjId, index: usize) -> Result<(), EditError> {
        self.check_range(text, index, 1)?;
        match self.view()?.winner(text, &Prop::Index(index))? {
            Some((Node::Object(..), _)) => self.splice_text(text, index, 1, ""),
            _ => Err(EditError::WrongType),
        }
    }

    /// Checks that a range lies within a text and starts and ends on character boundaries.
    fn check_range(&self, text: ObjId, index: usize, length: usize) -> Result<(), EditError> {
        let view = self.view()?;
        if view.kind(text)? != Kind::Text {
            return Err(EditError::WrongType);
        }
        let end = index.checked_add(length).ok_or(EditError::OutOfRange)?;
        let right = view.is_boundary(text, index)?;
        let right = right && (length == 0 || view.is_boundary(text, end)?);
        if right { Ok(()) } else { Err(EditError::OutOfRange) }
    }

    /// Collects the elements of a range that is about to be deleted.
    pub(super) fn elements_in(
        &self,
        text: ObjId,
        index: usize,
        length: usize,
    ) -> Result<Vec<DeletedItem>, EditError> {
        let (view, mut at, mut gone) = (self.view()?, index, Vec::new());
        while at < index + length {
            let there = view.winner(text, &Prop::Index(at))?;
            let (node, winner) = there.ok_or(EditError::OutOfRange)?;
            at += match &node {
                Node::Scalar(Scalar::Str(text)) => view.unit().of_str(text).max(1),
                _ => 1,
            };
            let element = self.body.element(text, winner).ok_or(EditError::NotFound)?;
            gone.push(DeletedItem { element, winner, node });
        }
        Ok(gone)
    }

    /// Returns the marks on a range, with offsets relative to its start.
    pub(super) fn marks_in(
        &self,
        text: ObjId,
        index: usize,
        length: usize,
    ) -> Result<Vec<DeletedMark>, EditError> {
        let marks = self.view()?.marks(text)?.into_iter().filter_map(|mark| {
            let start = mark.start.max(index) - index;
            let end = mark.end.min(index + length).checked_sub(index)?;
            let Mark { name, value, .. } = mark;
            (start < end).then_some(DeletedMark { start, end, name, value })
        });
        Ok(marks.collect())
    }

    /// Splits a range wherever the value of a mark changes. Each part is given by its first and
    /// last element.
    fn mark_parts(
        &self,
        text: ObjId,
        range: &Range<usize>,
        name: &str,
    ) -> Result<Vec<MarkPart>, EditError> {
        let mut bounds = vec![(range.start, None)];
        for mark in self.view()?.marks(text)? {
            let (start, end) = (mark.start.max(range.start), mark.end.min(range.end));
            if mark.name == name && start < end {
                bounds.retain(|(at, _)| *at != start);
                bounds.push((start, Some(mark.value)));
                bounds.push((end, None));
            }
        }
        let ends = bounds.iter().skip(1).map(|(at, _)| *at).chain([range.end]);
        let ends: Vec<usize> = ends.collect();
        let parts = bounds.into_iter().zip(ends).filter(|((start, _), end)| start < end);
        parts
            .map(|((start, value), end)| {
                let first = self.element_at(text, start)?;
                let last = self.element_at(text, end - 1)?;
                Ok(MarkPart { first, last, value })
            })
            .collect()
    }

    /// Returns the element that contains the unit at `index`.
    fn element_at(&self, text: ObjId, index: usize) -> Result<OpRef, EditError> {
        let there = self.view()?.winner(text, &Prop::Index(index))?;
        let (_, winner) = there.ok_or(EditError::OutOfRange)?;
        self.body.element(text, winner).ok_or(EditError::NotFound)
    }
}
