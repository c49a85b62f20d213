//! Writing a text.

use std::ops::Range;

use automerge::ChangeHash;
use autosurgeon::reconcile::TextReconciler;

use super::{Result, WriteError, Writer};
use crate::documents::proto::{
    diff::diff,
    edit::EditError,
    typed::merged::{JoinedText, Twins},
};

pub(in super::super) struct TextWriter<'a, 'e> {
    pub(super) writer: Writer<'a, 'e>,
    pub(super) twins: Twins,
}

impl TextWriter<'_, '_> {
    fn read(&self) -> Result<JoinedText> {
        Ok(JoinedText::of(&self.writer.edit.view()?, &self.twins)?)
    }

    /// Deletes what twins repeat, so that they have only what is shown.
    fn tidy(&mut self, text: &JoinedText) -> Result<()> {
        self.writer.tidy(|edit| {
            for twin in &text.0 {
                for range in twin.repeated.iter().rev() {
                    edit.splice_text(twin.id, range.start, range.len(), "")?;
                }
            }
            Ok(())
        })
    }

    /// Replaces a range of bytes. What precedes its end must still be as in `text`.
    fn replace(&mut self, text: &JoinedText, range: Range<usize>, new: &str) -> Result<()> {
        let unit = self.writer.edit.view()?.unit();
        let mut new = Some(new);
        let mut start = 0;
        for twin in &text.0 {
            let end = start + twin.shown.len();
            if range.start <= end && start <= range.end {
                let within = range.start.saturating_sub(start)..range.end.min(end) - start;
                let before = twin.shown.get(..within.start).ok_or(EditError::OutOfRange)?;
                let gone = twin.shown.get(within).ok_or(EditError::OutOfRange)?;
                let new = new.take().unwrap_or_default();
                let index = unit.of_str(before);
                self.writer.edit.splice_text(twin.id, index, unit.of_str(gone), new)?;
            }
            start = end;
        }
        Ok(())
    }
}

impl TextReconciler for TextWriter<'_, '_> {
    type Error = WriteError;

    /// Positions are in bytes, as used by `autosurgeon::Text`.
    fn splice<S: AsRef<str>>(&mut self, position: usize, delete: isize, new: S) -> Result<()> {
        let text = self.read()?;
        let count = delete.unsigned_abs();
        // A negative count deletes backwards.
        let start = if delete < 0 { position.saturating_sub(count) } else { position };
        let end = start.checked_add(count).filter(|end| *end <= text.text().len());
        self.tidy(&text)?;
        self.replace(&text, start..end.ok_or(EditError::OutOfRange)?, new.as_ref())
    }

    fn heads(&self) -> &[ChangeHash] {
        &self.writer.context.version
    }

    fn update<S: AsRef<str>>(&mut self, new: S) -> Result<()> {
        let text = self.read()?;
        let old = text.text();
        if old == new.as_ref() {
            return Ok(());
        }
        self.tidy(&text)?;
        let old: Vec<char> = old.chars().collect();
        let new: Vec<char> = new.as_ref().chars().collect();
        let bytes = |count: usize| old[..count].iter().map(|char| char.len_utf8()).sum();
        // Back to front, so that earlier positions stay valid.
        for step in diff(&old, &new).into_iter().rev() {
            let range = bytes(step.old.start)..bytes(step.old.end);
            self.replace(&text, range, &new[step.new].iter().collect::<String>())?;
        }
        Ok(())
    }
}
