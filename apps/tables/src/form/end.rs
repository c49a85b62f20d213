//! Where a table ends, if footnotes follow it.
//!
//! With `--end-at WORDS`, a table ends above the first row that starts with these words, and a job
//! doesn't cut the file.

use std::{convert::Infallible, io::Read};

use super::Form;
use crate::{
    error::Error,
    hints::Hints,
    row::{Flaw, OwnedRow, Place, Row},
};

/// The most bytes that are taken for footnotes, unless [`Hints::end_at`] says so.
pub const MAX_FOOTNOTE_BYTES: usize = 64 << 10;

/// The rows below a table's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Footnotes {
    /// The number of bytes that were read before them.
    pub offset: u64,
    /// The number of rows that aren't empty.
    pub rows: u64,
}

/// Whether a line starts like a rule, such as `__________`, below which footnotes may follow.
#[inline]
pub fn starts_with_rule(line: &[u8]) -> bool {
    let line = line.strip_prefix(b"\"").unwrap_or(line);
    matches!(line.first_chunk(), Some(b"____" | b"----" | b"===="))
}

/// Whether a row's first cell that isn't empty starts with these whole words.
fn starts_with_words(row: &Row, words: &str) -> bool {
    let Some(cell) = row.first_filled() else { return false };
    let words = words.trim();
    cell.trim_ascii().strip_prefix(words.as_bytes()).is_some_and(|rest| {
        !words.ends_with(char::is_alphanumeric)
            || !String::from_utf8_lossy(rest).starts_with(char::is_alphanumeric)
    })
}

/// Passes on the rows of a table, and holds back those that may be footnotes.
struct Ending<'a> {
    form: &'a Form,
    end_at: Option<&'a str>,
    /// Whether a rule may end the table.
    looks_for_rule: bool,
    /// A rule and the rows below it, until one of them has data.
    held: Vec<OwnedRow>,
    footnotes: Option<Footnotes>,
}

impl<'a> Ending<'a> {
    fn new(form: &'a Form, hints: &'a Hints, has_end: bool) -> Self {
        let end_at = hints.end_at.as_deref();
        let looks_for_rule = has_end && end_at.is_none() && form.names.len() > 1;
        Self { form, end_at, looks_for_rule, held: Vec::new(), footnotes: None }
    }

    #[inline]
    fn pass<E>(
        &mut self,
        row: &Row,
        each: &mut impl FnMut(&Row) -> Result<(), E>,
    ) -> Result<(), E> {
        if !self.held.is_empty() && !self.may_be_footnote(row) {
            self.footnotes = None;
            self.held.drain(..).try_for_each(|held| each(&held.row()))?;
        }
        let is_below = self.footnotes.is_some()
            || self.end_at.is_some_and(|words| starts_with_words(row, words))
            || (self.looks_for_rule && starts_with_rule(row.bytes()) && is_rule(row));
        if !is_below {
            return each(row);
        }
        let footnotes =
            self.footnotes.get_or_insert(Footnotes { offset: row.place.offset, rows: 0 });
        footnotes.rows += u64::from(!row.is_empty());
        self.held.extend(self.looks_for_rule.then(|| row.into()));
        Ok(())
    }

    /// Whether a row below a rule can't be data, and can't hide any.
    fn may_be_footnote(&self, row: &Row) -> bool {
        let before = row.place.offset - self.held[0].place.offset;
        before as usize + row.bytes().len() <= MAX_FOOTNOTE_BYTES
            && match self.form.fit(row) {
                Ok(_) | Err(Flaw::TextAfterQuote) => row.width() <= 1,
                // Below a rule, a row with a number may be one of data that lacks a cell.
                Err(Flaw::Short { .. }) => (1..row.len()).all(|index| is_prose(row, index)),
                Err(_) => false,
            }
    }
}

/// Whether a cell is empty, or continues a sentence after a comma or the like.
fn is_prose(row: &Row, index: usize) -> bool {
    matches!(*row.untrimmed(index), [] | [b' ', ..])
}

fn is_rule(row: &Row) -> bool {
    row.width() == 1 && row.cell(0).iter().all(|byte| b"_-=".contains(byte))
}

impl Form {
    /// Passes on each row of the text below the header, up to the table's end. That is the row
    /// which [`Hints::end_at`] names, or else a [rule](starts_with_rule) below which no row has
    /// data. A rule counts only if the stream `has_end`, the file's last row.
    ///
    /// # Errors
    /// Reading or `each` fails, or a row is too long.
    pub fn read<E: From<Error>>(
        &self,
        from: impl Read,
        hints: &Hints,
        has_end: bool,
        mut each: impl FnMut(&Row) -> Result<(), E>,
    ) -> Result<Option<Footnotes>, E> {
        let mut ending = Ending::new(self, hints, has_end);
        self.dialect.read(from, |row| ending.pass(row, &mut each))?;
        Ok(ending.footnotes)
    }

    /// Returns what [`read`](Self::read) would leave out of the whole text below the header.
    pub fn footnotes(&self, rows: &[u8], hints: &Hints) -> Option<Footnotes> {
        let mut ending = Ending::new(self, hints, true);
        let mut pass = |row: &Row| ending.pass(row, &mut |_| Ok::<_, Infallible>(()));
        let Ok(_) = self.dialect.scan(rows, true, &mut Place::default(), &mut pass);
        ending.footnotes
    }
}
