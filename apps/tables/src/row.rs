//! A row and its cells, and what can be wrong with one.

use std::borrow::Cow;

use crate::dialect::{Dialect, Quoting};

/// The maximum number of cells in a row.
pub(crate) const MAX_CELLS: usize = 1 << 16;

/// How a row contradicts the form of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum Flaw {
    #[error(
        "has only {cells} of {width} columns: empty cells need separators too; see also \
         --separator and --header-line"
    )]
    Short { cells: usize, width: usize },
    #[error(
        "has {cells} cells, but the header has {width}: a cell that contains {separator:?} needs \
         quotes; see also --separator and --header-line"
    )]
    Long { cells: usize, width: usize, separator: char },
    #[error("too many cells: the limit is {MAX_CELLS}")]
    TooManyCells,
    #[error(
        "a cell begins with a quote that is never closed; if quotes are ordinary text, pass \
         `--quoting none`"
    )]
    UnclosedQuote,
    #[error(
        "unexpected text after a closing quote; escape a quote in a cell as \"\", or pass \
         `--quoting none` if quotes are ordinary text"
    )]
    TextAfterQuote,
    #[error(
        "quotes join lines that look like rows: pass `--quoting none` if they are rows, or \
         `--quoting double` if they are one cell"
    )]
    JoinedRows,
    #[error("a second header has the columns in another order: save each table in its own file")]
    OtherHeader,
}

/// Where a row is, and what the scanner found in it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Place {
    pub(crate) offset: u64,
    pub(crate) lines_before: u64,
    /// The number of line feeds in quotes.
    pub(crate) breaks: u64,
    pub(crate) flaw: Option<Flaw>,
}

/// A row, which borrows its bytes from the reader.
#[derive(Clone, Copy, Debug)]
pub struct Row<'a> {
    pub(crate) block: &'a [u8],
    /// Where each cell starts in the block, and then where the next row does.
    pub(crate) starts: &'a [usize],
    pub(crate) place: &'a Place,
    pub(crate) dialect: Dialect,
}

impl<'a> Row<'a> {
    /// Returns the number of cells, which is at least 1.
    #[inline]
    pub const fn len(&self) -> usize {
        self.starts.len() - 1
    }

    /// Whether all cells are empty.
    pub fn is_empty(&self) -> bool {
        self.is_empty_from(0)
    }

    /// Returns the number of lines that were read before this row.
    #[inline]
    pub const fn lines_before(&self) -> u64 {
        self.place.lines_before
    }

    /// Returns the number of lines, which is more than 1 if a cell has line breaks.
    #[inline]
    pub const fn lines(&self) -> u64 {
        self.place.breaks + 1
    }

    /// Returns what makes the row malformed in any table.
    #[inline]
    pub const fn flaw(&self) -> Option<Flaw> {
        self.place.flaw
    }

    /// Returns the row as it is written, without its line feed.
    #[inline]
    pub fn bytes(&self) -> &'a [u8] {
        &self.block[self.starts[0]..self.starts[self.len()] - 1]
    }

    #[inline]
    fn raw(&self, index: usize) -> &'a [u8] {
        &self.block[self.starts[index]..self.starts[index + 1] - 1]
    }

    /// Returns a cell without the white space and the quotes around it.
    ///
    /// # Panics
    /// The row has no such cell.
    #[inline]
    pub fn cell(&self, index: usize) -> Cow<'a, [u8]> {
        match self.raw(index).trim_ascii() {
            [b'"', inner @ .., b'"'] if self.dialect.quoting == Quoting::Double => unescape(inner),
            plain => plain.into(),
        }
    }

    /// Returns the [`lead`] of a cell, which is cheaper than the cell.
    #[inline]
    pub(crate) fn lead(&self, index: usize) -> u8 {
        lead(self.raw(index))
    }

    /// Returns a cell with its white space.
    pub(crate) fn untrimmed(&self, index: usize) -> Cow<'a, [u8]> {
        match self.raw(index) {
            [b'"', ..] if self.dialect.quoting == Quoting::Double => self.cell(index),
            [plain @ .., b'\r'] | plain => plain.into(),
        }
    }

    #[inline]
    pub(crate) fn is_empty_from(&self, index: usize) -> bool {
        (index..self.len()).all(|index| self.cell(index).is_empty())
    }

    /// Returns the number of cells, up to the last that isn't blank.
    pub(crate) fn width(&self) -> usize {
        let last = (0..self.len()).rfind(|index| !self.cell(*index).trim_ascii().is_empty());
        last.map_or(0, |last| last + 1)
    }

    /// Describes a flaw of this row.
    pub fn explain(&self, flaw: Flaw) -> String {
        if !matches!(flaw, Flaw::Short { .. } | Flaw::Long { .. }) {
            return flaw.to_string();
        }
        let bytes = self.bytes().trim_ascii_end();
        let start = &bytes[..bytes.len().min(100)];
        let more = if start.len() < bytes.len() { "…" } else { "" };
        let advice = end_advice(&String::from_utf8_lossy(&self.first_filled().unwrap_or_default()));
        format!("row {:?}{more} {flaw}{advice}", String::from_utf8_lossy(start))
    }

    /// Returns the first cell that isn't empty.
    pub(crate) fn first_filled(&self) -> Option<Cow<'a, [u8]>> {
        (0..self.len()).map(|index| self.cell(index)).find(|cell| !cell.is_empty())
    }
}

/// Returns the end of a message, which says how to end a table above a row that starts like this.
pub(crate) fn end_advice(cell: &str) -> String {
    let is_unfit = |c: char| c.is_control() || "'`\u{fffd}".contains(c);
    let line = cell.trim().split(is_unfit).next().unwrap_or_default();
    // What follows a colon, such as a date, differs from file to file.
    let label = line.split_inclusive(':').next().unwrap_or_default();
    match label.split_inclusive(' ').take(3).collect::<String>().trim_end() {
        words if words.is_empty() || words.len() > 60 => String::new(),
        words => format!("; if footnotes start here, pass `--end-at '{words}'`"),
    }
}

/// Returns the first byte after white space and quotes, in any case, or 0.
#[inline]
pub(crate) fn lead(cell: &[u8]) -> u8 {
    cell.iter().find(|byte| **byte > b'"').map_or(0, |byte| byte | 0x20)
}

fn unescape(quoted: &[u8]) -> Cow<'_, [u8]> {
    if !quoted.contains(&b'"') {
        return quoted.into();
    }
    let mut is_first_of_pair = false;
    let is_kept = |byte: &u8| {
        is_first_of_pair = *byte == b'"' && !is_first_of_pair;
        !is_first_of_pair
    };
    quoted.iter().copied().filter(is_kept).collect()
}

/// A copy of a row.
#[derive(Clone, Debug)]
pub struct OwnedRow {
    bytes: Vec<u8>,
    starts: Vec<usize>,
    pub(crate) place: Place,
    dialect: Dialect,
}

impl OwnedRow {
    /// Returns the row.
    pub fn row(&self) -> Row<'_> {
        Row { block: &self.bytes, starts: &self.starts, place: &self.place, dialect: self.dialect }
    }

    /// Returns the number of bytes, with one for the end of the row.
    pub(crate) const fn size(&self) -> usize {
        self.bytes.len() + 1
    }
}

impl From<&Row<'_>> for OwnedRow {
    fn from(row: &Row) -> Self {
        Self {
            bytes: row.bytes().to_vec(),
            starts: row.starts.iter().map(|start| start - row.starts[0]).collect(),
            place: *row.place,
            dialect: row.dialect,
        }
    }
}
