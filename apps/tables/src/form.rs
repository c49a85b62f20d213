//! The form of a table, which is decided once, and against which each row is checked.
//!
//! A row that puts other rows in doubt is never set aside. That means broken quotes over several
//! lines, a header in another order, or a row that contradicts the guessed quoting or decimal mark.

mod detect;
mod doubt;
mod end;

use std::ops::Range;

pub use self::{
    detect::{FirstRow, SAMPLE_BYTES},
    doubt::Doubt,
    end::{Footnotes, MAX_FOOTNOTE_BYTES, starts_with_rule},
};
use crate::{
    dialect::{Dialect, Quoting},
    hints::Hints,
    row::{Flaw, Row, lead},
    scan::{count_lines, without_mark},
};

/// The form of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Form {
    /// How rows and cells are found.
    pub dialect: Dialect,
    /// The bytes of the header with its line ending, after which the rows start. It is empty if
    /// the table has no header.
    pub header: Range<usize>,
    /// The number of non-empty rows above the header.
    pub title_rows: usize,
    /// The names of the columns, up to the last that has one.
    pub names: Vec<String>,
    /// The index of each wanted column.
    pub columns: Vec<usize>,
    /// The number of cells that a row may fill.
    pub(crate) limit: usize,
    /// The header's cells as they are written, by which a second header is recognized.
    pub(crate) cells: Vec<Vec<u8>>,
    /// The [`initial`] of each of these cells.
    initials: u128,
    /// The [`Row::lead`] of the first two of these cells.
    leads: [u8; 2],
    header_line: u64,
    /// Whether quotes are only assumed to enclose cells: half of all TSV has no quoting.
    doubts_quotes: bool,
}

/// What a row is that fits its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// It has a cell for each column.
    Data,
    /// All its cells are empty.
    Empty,
    /// It repeats the header, as when files are joined by `cat`.
    Header,
}

/// Returns a bit for a cell's [`lead`].
#[inline]
const fn initial(lead: u8) -> u128 {
    1 << (lead & 0x7f)
}

/// Returns a cell as a name.
fn name(cell: &[u8]) -> String {
    String::from_utf8_lossy(cell).trim().to_owned()
}

fn cells(row: &Row) -> Vec<Vec<u8>> {
    (0..row.len()).map(|index| row.cell(index).into_owned()).collect()
}

impl Form {
    /// Returns the form of a table whose dialect and header were [detected](Self::detect) in
    /// `start` before, for instance on another machine. No columns are wanted.
    pub fn new(start: &[u8], dialect: Dialect, header: Range<usize>, hints: &Hints) -> Self {
        let given = || hints.columns.iter().map(|name| name.trim().to_owned());
        let cells = match dialect.rows(start.get(header.clone()).unwrap_or_default()).next() {
            Some(row) => cells(&row.row()),
            None => given().map(String::into_bytes).collect(),
        };
        let mut names: Vec<String> = match hints.columns.is_empty() {
            true => cells.iter().map(|cell| name(cell)).collect(),
            false => given().collect(),
        };
        while names.pop_if(|name| name.is_empty()).is_some() {}
        let mark = initial(lead("\u{feff}".as_bytes()));
        Self {
            dialect,
            header_line: count_lines(start.get(..header.start).unwrap_or_default()) + 1,
            header,
            title_rows: 0,
            columns: Vec::new(),
            limit: names.len(),
            names,
            initials: cells.iter().fold(mark, |all, cell| all | initial(lead(cell))),
            leads: [0, 1].map(|index| cells.get(index).map_or(0, |cell| lead(cell))),
            cells,
            doubts_quotes: dialect.separator == b'\t' && hints.quoting.is_none(),
        }
    }

    /// Checks a row below the header.
    ///
    /// # Errors
    /// The row contradicts the form.
    #[inline]
    pub fn fit(&self, row: &Row) -> Result<Fit, Flaw> {
        if let Some(flaw) = row.flaw() {
            return Err(flaw);
        }
        if self.doubts_quotes && self.joins_rows(row) {
            return Err(Flaw::JoinedRows);
        }
        let first = row.lead(0);
        let cells = row.len();
        let width = self.names.len();
        if first == 0 && row.is_empty() {
            Ok(Fit::Empty)
        } else if cells < width {
            Err(Flaw::Short { cells, width })
        } else if !row.is_empty_from(self.limit) {
            Err(Flaw::Long { cells, width, separator: self.dialect.separator.into() })
        } else if self.initials & initial(first) == 0 {
            Ok(Fit::Data)
        } else {
            self.compare_with_header(row)
        }
    }

    fn compare_with_header(&self, row: &Row) -> Result<Fit, Flaw> {
        let width = self.names.len().min(self.cells.len());
        let header = &self.cells[..width];
        let is_name = |cell: &[u8]| header.iter().any(|name| name.eq_ignore_ascii_case(cell));
        // In a list of words, any word may be the header's.
        if width < 2 || !(1..width).all(|index| is_name(&row.cell(index))) {
            return Ok(Fit::Data);
        }
        let unmarked = self.dialect.rows(without_mark(row.bytes())).next();
        let mut found = unmarked.map(|row| cells(&row.row())).unwrap_or_default();
        found.truncate(width);
        let mut header = header.to_vec();
        header.iter_mut().chain(&mut found).for_each(|cell| cell.make_ascii_lowercase());
        if found == header {
            return Ok(Fit::Header);
        }
        // Single letters in another order are likely to be data.
        if header.iter().all(|name| name.len() < 2) {
            return Ok(Fit::Data);
        }
        found.sort();
        header.sort();
        if found == header { Err(Flaw::OtherHeader) } else { Ok(Fit::Data) }
    }

    /// Whether a row has several lines, of which the first and the last would be rows on their own.
    #[inline]
    fn joins_rows(&self, row: &Row) -> bool {
        if row.lines() == 1 || self.names.len() < 2 {
            return false;
        }
        let is_separator = |byte: &u8| *byte == self.dialect.separator;
        let is_row = |line: &[u8]| line.split(is_separator).count() >= self.names.len();
        let mut lines = row.bytes().split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        lines.next().is_some_and(is_row) && lines.next_back().is_some_and(is_row)
    }

    /// Whether a row that fits deserves the warning [`Flaw::JoinedRows`]. With two columns, any
    /// address with a comma would.
    #[inline]
    pub fn is_suspect(&self, row: &Row, hints: &Hints) -> bool {
        self.joins_rows(row) && self.names.len() > 2 && hints.quoting.is_none()
    }

    /// Whether a flawed row can be set aside. It can't if the flaw puts other rows in doubt.
    pub const fn can_skip(&self, row: &Row, flaw: Flaw) -> bool {
        match flaw {
            Flaw::Short { .. } | Flaw::Long { .. } | Flaw::TooManyCells => row.lines() == 1,
            Flaw::TextAfterQuote => row.lines() == 1 && !self.doubts_quotes,
            Flaw::UnclosedQuote | Flaw::JoinedRows | Flaw::OtherHeader => false,
        }
    }

    /// Returns each guess that differs from plain CSV, as the flag that would state it.
    pub fn guesses(&self, hints: &Hints) -> Vec<String> {
        let mut guesses = Vec::new();
        match self.dialect.separator {
            _ if hints.separator.is_some() => {}
            b',' => {}
            b'\t' => guesses.push("--separator tab".to_owned()),
            other => guesses.push(format!("--separator {:?}", char::from(other))),
        }
        if self.dialect.quoting == Quoting::None && hints.quoting.is_none() {
            guesses.push("--quoting none".to_owned());
        }
        if self.header_line > 1 && hints.header_line.is_none() {
            guesses.push(format!("--header-line {}", self.header_line));
        }
        guesses
    }
}

#[cfg(test)]
mod tests;
