//! Restoring marks on undo.

use std::ops::Range;

use super::super::*;
use crate::documents::proto::{
    content::{Expand, Mark},
    undo::{Aliases, DeletedMark, MarkPart},
};

impl Edit<'_> {
    /// Restores the marks of a reinserted range. `from` is its offset in the deleted range.
    pub(super) fn restore_marks(
        &mut self,
        text: ObjId,
        range: Range<usize>,
        from: usize,
        marks: &[DeletedMark],
    ) -> Result<(), EditError> {
        let wanted: Vec<Mark> = marks
            .iter()
            .filter_map(|mark| {
                let start = mark.start.max(from) - from + range.start;
                let end = (mark.end.checked_sub(from)? + range.start).min(range.end);
                let (name, value) = (mark.name.clone(), mark.value.clone());
                (start < end).then_some(Mark { start, end, name, value })
            })
            .collect();
        for there in self.view()?.marks(text)? {
            let clip = there.start.max(range.start)..there.end.min(range.end);
            let covers = |mark: &&Mark| mark.name == there.name;
            let mut bare = clip.start;
            // `wanted` is sorted by position within each name.
            for want in wanted.iter().filter(covers) {
                let end = want.start.min(clip.end);
                if bare < end {
                    self.unmark(text, bare..end, &there.name, Expand::None)?;
                }
                bare = bare.max(want.end);
            }
            if bare < clip.end {
                self.unmark(text, bare..clip.end, &there.name, Expand::None)?;
            }
        }
        for want in wanted {
            let there = self.view()?.marks_over(text, want.start, want.end)?;
            if there.get(&want.name) != Some(&want.value) {
                let (range, name) = (want.start..want.end, &want.name);
                self.mark(text, range, name, want.value, Expand::None)?;
            }
        }
        Ok(())
    }

    /// Restores a mark's previous value on one part of a range, wherever the value being undone is
    /// still visible.
    pub(super) fn revert_mark(
        &mut self,
        object: ObjId,
        name: &str,
        value: &Scalar,
        expand: Expand,
        part: &MarkPart,
        aliases: &Aliases,
    ) -> Result<(), EditError> {
        let first = self.find(object, part.first, aliases)?;
        let last = self.find(object, part.last, aliases)?;
        let (Some((text, start, _)), Some((_, last, there))) = (first, last) else {
            return Ok(());
        };
        let end = if there { last + self.view()?.width(text, last)? } else { last };
        let mut marked = Vec::new();
        for mark in self.view()?.marks(text)? {
            if mark.name == name && mark.start < end && mark.end > start {
                marked.push((mark.start.max(start)..mark.end.min(end), mark.value));
            }
        }
        // The ranges where the edit being undone still shows: those with its mark value or, if it
        // removed the mark, those without the mark.
        let ours: Vec<Range<usize>> = if *value == Scalar::Null {
            let mut from = start;
            let mut bare = Vec::new();
            for (range, _) in &marked {
                bare.push(from..range.start);
                from = range.end;
            }
            bare.push(from..end);
            bare
        } else {
            let ours = marked.into_iter().filter(|(_, there)| there == value);
            ours.map(|(range, _)| range).collect()
        };
        let old = part.value.clone().unwrap_or(Scalar::Null);
        if old == *value {
            return Ok(());
        }
        for range in ours.into_iter().filter(|range| range.start < range.end) {
            self.mark(text, range, name, old.clone(), expand)?;
        }
        Ok(())
    }
}
