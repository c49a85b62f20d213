//! Parsing of CSV tables, as saved by spreadsheets or written by hand.
//!
//! The separator and the header are detected automatically. The header is the first row that has
//! the requested columns, regardless of the rows above it.
//!
//! A warning names the line if numbers are imported as text, a number looks truncated
//! (`1.23457E+12`), or a row looks like a total.

mod header;

use std::io::{Read as _, Seek as _, SeekFrom};

use serde_json::{Map, Value};

use self::header::{Header, Line, footnote_advice};
use crate::{
    column::{Column, Decimal, Kind},
    error::Error,
    form::Doubt,
    hints::Hints,
    row::{Flaw, OwnedRow},
    text::{Diagnostic, Text},
    totals::is_totals_label,
};

/// Options that can't be inferred from a table. By default, the columns `key` and `value` are read.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The name of the key column; `key` by default.
    pub key_column: Option<String>,
    /// The name of the value column. By default it is `value`, or, if `key_column` is set, the
    /// value is the whole row as an object.
    pub value_column: Option<String>,
    /// The decimal separator of ambiguous numbers, such as `1.234`.
    pub decimal: Option<Decimal>,
    /// Whether to read all cells as strings instead of inferring their types.
    pub is_text: bool,
    /// What is known of the table's form. Its encoding is for [`Text::copy`].
    pub hints: Hints,
    /// Whether malformed rows are [set aside](Table::bad_lines), and are no error.
    pub skips_bad_lines: bool,
}

/// A row that was set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BadLine {
    /// The line number, from 1.
    pub line: u64,
    /// What is wrong with it.
    pub reason: String,
    /// The row as it is written.
    pub text: String,
}

impl BadLine {
    /// Describes a line, which may still have its line ending.
    pub fn new(line: u64, reason: String, text: &str) -> Self {
        Self { line, reason, text: text.trim_end_matches(['\r', '\n']).to_owned() }
    }
}

/// A row of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The row's byte offset in the decoded text, for progress reports and [`Text::error_at`].
    pub offset: u64,
    /// The cell in the key column.
    pub key: String,
    /// The cell in the value column, or the whole row as an object.
    pub value: Value,
}

/// A table, with the columns to import and their types.
///
/// The separator is a comma, semicolon, tab or `|`, or is declared in a first line like `sep=;`.
/// The header is the first of the leading 20 rows that has the requested columns.
#[derive(Debug)]
pub struct Table {
    text: Text,
    header: Header,
    /// The type of each column.
    kinds: Vec<Kind>,
    options: Options,
    guesses: Vec<String>,
}

/// What a table's cells tell.
struct Observed {
    columns: Vec<Column>,
    warnings: Vec<Diagnostic>,
    /// The warning for the first empty cell in the value column, if that has numbers.
    valueless: Option<Diagnostic>,
}

impl Table {
    /// Locates the table in a text and infers its column types, which reads the whole text. Also
    /// returns any warnings, each of which starts with its line number.
    ///
    /// # Errors
    /// The header is not found, a row is malformed, or a column's type is ambiguous.
    pub fn find(text: Text, options: &Options) -> Result<(Self, Vec<String>), Error> {
        let header = Header::find(&text, options)?;
        let kinds = vec![Kind::Text; header.form.names.len()];
        let guesses = header.form.guesses(&options.hints);
        let mut table = Self { text, header, kinds, options: options.clone(), guesses };
        let warnings = table.infer_kinds().map_err(|problem| table.text.error(&problem))?;
        let warnings =
            warnings.iter().map(|warning| table.text.warning(warning)).collect::<Result<_, _>>()?;
        Ok((table, warnings))
    }

    /// Returns the text that contains the table.
    pub const fn text(&self) -> &Text {
        &self.text
    }

    /// Returns each guess that differs from plain CSV or could have gone another way, as the flag
    /// that would state it.
    pub fn guesses(&self) -> &[String] {
        &self.guesses
    }

    /// Scans all cells.
    fn observe(&self) -> Result<Observed, Diagnostic> {
        let mut columns = Vec::new();
        let mut warnings = Vec::new();
        let mut totals = None;
        let mut renamed = None;
        columns.resize_with(self.header.form.names.len(), Column::default);
        if self.header.has_title {
            let why = "header found here; the lines above it are skipped";
            warnings.push(Diagnostic::new(self.header.form.header.start as u64, why));
        }
        let ends = "the table ends here; this row and those below it are skipped";
        warnings.extend(self.header.end.map(|at| Diagnostic::new(at, ends)));
        let mut padded = None;
        let mut repeated = None;
        let mut joined = None;
        let mut valueless = None;
        for line in self.lines()? {
            let (at, written, line) = line?;
            if matches!(line, Line::Header) {
                repeated.get_or_insert(at);
            }
            let Line::Data(row) = line else { continue };
            if self.header.form.is_suspect(&written.row(), &self.options.hints) {
                joined.get_or_insert(at);
            }
            let key = &row[self.header.key];
            if key != key.trim() && self.header.unescape(key).is_none() {
                padded.get_or_insert(at);
            }
            if self.header.lacks_value(&row, &self.options) {
                valueless.get_or_insert_with(|| (at, key.trim().to_owned()));
            }
            let doubt = self.header.form.doubt(&written.row());
            if doubt == Some(Doubt::Header) {
                renamed.get_or_insert(at);
            } else if doubt == Some(Doubt::Totals) || is_totals_label(key.trim().as_bytes()) {
                totals.get_or_insert_with(|| (at, key.trim().to_owned()));
            }
            for (column, cell) in columns.iter_mut().zip(&row) {
                column.observe(at, cell);
            }
        }
        warnings.extend(repeated.map(|at| Diagnostic::new(at, "repeated headers are skipped")));
        warnings.extend(joined.map(|at| Diagnostic::new(at, Flaw::JoinedRows.to_string())));
        warnings.extend(padded.map(|at| Diagnostic::new(at, "whitespace around keys is trimmed")));
        let like_header = format!("this row is imported, but {}", Doubt::Header);
        warnings.extend(renamed.map(|at| Diagnostic::new(at, like_header)));
        if let Some((at, key)) = totals {
            let why = format!("{key:?} is imported as a key, but looks like a totals row");
            warnings.push(Diagnostic::new(at, why));
        }
        let valueless = valueless.map(|(at, key)| {
            let advice = footnote_advice(&key);
            Diagnostic::new(at, format!("{key:?} has no value, so it is imported as null{advice}"))
        });
        Ok(Observed { columns, warnings, valueless })
    }

    /// Infers each column's type, and returns any warnings.
    fn infer_kinds(&mut self) -> Result<Vec<Diagnostic>, Diagnostic> {
        let Observed { columns, mut warnings, valueless } = self.observe()?;
        let given = self.options.decimal.or(self.options.hints.decimal);
        let mut guessed = None;
        if self.options.is_text {
            return Ok(warnings);
        }
        // Keys are text, so they are no evidence for the decimal separator.
        let others = columns.iter().enumerate().filter(|(index, _)| *index != self.header.key);
        let proved: Vec<Decimal> =
            others.filter_map(|(_, column)| column.inferred_decimal()).collect();
        let proved = proved.first().copied().filter(|one| proved.iter().all(|other| other == one));
        for (index, column) in columns.iter().enumerate() {
            if self.header.value.is_some_and(|value| value != index) {
                continue;
            }
            // If commas separate the cells, assume a decimal point.
            let usual = (self.header.form.dialect.separator == b',' && column.is_json())
                .then_some(Decimal::Point);
            self.kinds[index] = column.kind(given.or(proved).or(usual))?;
            warnings.extend(column.warning(self.kinds[index]));
            warnings.extend(column.missing_warning(self.kinds[index]));
            if let Kind::Number(mark) = self.kinds[index]
                && given.is_none()
                && (mark == Decimal::Comma || column.is_ambiguous())
            {
                guessed = Some(mark);
            }
        }
        let has_numbers = |index: usize| {
            matches!(self.kinds[index], Kind::Number(_)) && columns[index].has_number()
        };
        self.header.may_lack_values = self.header.value.is_some_and(has_numbers);
        warnings.extend(valueless.filter(|_| self.header.may_lack_values));
        self.guesses.extend(guessed.map(|mark| format!("--decimal {mark}")));
        Ok(warnings)
    }

    /// Iterates over the rows below the header, with their byte offsets and what they are.
    fn lines(
        &self,
    ) -> Result<impl Iterator<Item = Result<(u64, OwnedRow, Line), Diagnostic>>, Diagnostic> {
        let top = self.header.form.header.end as u64;
        let unread = move |error: Error| Diagnostic::new(top, error.to_string());
        let from =
            self.text.reader().and_then(|mut from| from.seek(SeekFrom::Start(top)).map(|_| from));
        let from = from.map_err(|error| unread(error.into()))?;
        let length = self.header.end.map_or(u64::MAX, |end| end - top);
        let rows = self.header.form.dialect.stream(from.take(length));
        Ok(rows.map(move |row| {
            let row = row.map_err(unread)?;
            let at = top + row.place.offset;
            let line = self.header.judge(&row.row(), &self.options);
            Ok((at, row, line.map_err(|why| Diagnostic::new(at, why))?))
        }))
    }

    /// Passes on the rows that [`Options::skips_bad_lines`] sets aside.
    ///
    /// # Errors
    /// The text can't be read, or `each` fails.
    pub fn bad_lines(
        &self,
        mut each: impl FnMut(BadLine) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for line in self.lines().map_err(|problem| self.text.error(&problem))? {
            if let (_, row, Line::Bad(reason)) =
                line.map_err(|problem| self.text.error(&problem))?
            {
                let line = self.header.lines + row.place.lines_before + 1;
                each(BadLine::new(line, reason, &String::from_utf8_lossy(row.row().bytes())))?;
            }
        }
        Ok(())
    }

    /// Iterates over the table's entries from the start, and ends after the first error. Keys may
    /// repeat. Iterators share the text's file position, so use one at a time.
    ///
    /// # Errors
    /// The text can't be read. An item is an error if its row has no key or no value.
    pub fn entries(&self) -> Result<impl Iterator<Item = Result<Entry, Error>> + '_, Error> {
        let lines = self.lines().map_err(|problem| self.text.error(&problem))?;
        let mut entries = lines.filter_map(|line| match line {
            Ok((at, _, Line::Data(row))) => Some(self.entry(at, &row)),
            Ok(_) => None,
            Err(problem) => Some(Err(problem)),
        });
        let mut has_failed = false;
        Ok(std::iter::from_fn(move || {
            // Stop after an error, because finding its line number has moved the file position.
            if has_failed {
                return None;
            }
            let entry = entries.next()?;
            has_failed = entry.is_err();
            Some(entry.map_err(|problem| self.text.error(&problem)))
        }))
    }

    fn entry(&self, at: u64, row: &[String]) -> Result<Entry, Diagnostic> {
        let header = &self.header;
        let key = header.key_of(row, &self.options).map_err(|why| Diagnostic::new(at, why))?;
        let value = match header.value {
            Some(index) => self.read(at, index, &row[index])?,
            None => {
                let mut value = Map::new();
                for (index, name) in header.form.names.iter().enumerate() {
                    if !name.is_empty() {
                        value.insert(name.clone(), self.read(at, index, &row[index])?);
                    }
                }
                Value::Object(value)
            }
        };
        Ok(Entry { offset: at, key: key.to_owned(), value })
    }

    fn read(&self, at: u64, index: usize, cell: &str) -> Result<Value, Diagnostic> {
        let kind = self.kinds[index];
        let cell = match self.header.unescape(cell) {
            Some(text) if kind == Kind::Text => text,
            _ if self.options.is_text => cell,
            _ => cell.trim(),
        };
        if !self.options.is_text && cell.is_empty() {
            return Ok(Value::Null);
        }
        let value = kind.read(cell);
        value.ok_or_else(|| {
            Diagnostic::new(at, format!("{cell:?} doesn't match the type of its column"))
        })
    }
}

#[cfg(test)]
mod tests;
