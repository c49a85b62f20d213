//! Parsing of CSV tables, as saved by spreadsheets or written by hand.
//!
//! The separator and the header are detected automatically. The header is the first row that has
//! the requested columns, regardless of the rows above it.

use std::io::{self, Read};

use csv::StringRecord;
use serde_json::{Map, Value};

use crate::{
    column::{Column, Decimal, Kind},
    csv_writer::needs_escape,
    error::{Error, sanitize},
    text::{Diagnostic, Text},
};

/// The number of leading rows that are searched for the header.
pub(crate) const HEADER_SEARCH_ROWS: usize = 20;

/// The candidate cell separators.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// Common labels of a final totals row.
const TOTALS: [&str; 8] =
    ["total", "totals", "grand total", "sum", "summe", "gesamt", "somme", "totale"];

/// Whether a cell is a common label of a final totals row.
#[inline]
pub fn is_totals_label(cell: &[u8]) -> bool {
    TOTALS.iter().any(|label| cell.eq_ignore_ascii_case(label.as_bytes()))
}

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
    is_text: bool,
}

/// The position and contents of a table's header.
#[derive(Debug)]
struct Header {
    at: u64,
    separator: u8,
    names: Vec<String>,
    key: usize,
    /// The value column; `None` if the value is the whole row.
    value: Option<usize>,
    /// Whether the columns are those that `aether map export` writes.
    is_exported: bool,
    /// Whether rows above the header are skipped.
    has_title: bool,
}

type Row = Result<(u64, StringRecord), Diagnostic>;

impl Table {
    /// Locates the table in a text and infers its column types, which reads the whole text. Also
    /// returns any warnings, each of which starts with its line number.
    ///
    /// # Errors
    /// The header is not found, a row is malformed, or a column's type is ambiguous.
    pub fn find(text: Text, options: &Options) -> Result<(Self, Vec<String>), Error> {
        let header = Header::find(&text, options)?;
        let kinds = vec![Kind::Text; header.names.len()];
        let mut table = Self { text, header, kinds, is_text: options.is_text };
        let warnings =
            table.infer_kinds(options.decimal).map_err(|problem| table.text.error(&problem))?;
        let warnings =
            warnings.iter().map(|warning| table.text.warning(warning)).collect::<Result<_, _>>()?;
        Ok((table, warnings))
    }

    /// Returns the text that contains the table.
    pub const fn text(&self) -> &Text {
        &self.text
    }

    /// Scans all cells to infer each column's type, and returns any warnings.
    fn infer_kinds(&mut self, given: Option<Decimal>) -> Result<Vec<Diagnostic>, Diagnostic> {
        let mut columns = Vec::new();
        let mut warnings = Vec::new();
        let mut last = None;
        columns.resize_with(self.header.names.len(), Column::default);
        if self.header.has_title {
            let why = "header found here; the lines above it are skipped";
            warnings.push(Diagnostic::new(self.header.at, why));
        }
        check_quotes(&self.text, &self.header)?;
        let mut padded = None;
        for row in self.rows()? {
            let (at, row) = row?;
            let key = &row[self.header.key];
            if key != key.trim() && self.header.unescape(key).is_none() {
                padded.get_or_insert(at);
            }
            last = Some((at, key.trim().to_owned()));
            for (column, cell) in columns.iter_mut().zip(&row) {
                column.observe(at, cell);
            }
        }
        warnings.extend(padded.map(|at| Diagnostic::new(at, "whitespace around keys is trimmed")));
        if let Some((at, key)) = last.filter(|(_, key)| is_totals_label(key.as_bytes())) {
            let why = format!("{key:?} is imported as a key, but looks like a totals row");
            warnings.push(Diagnostic::new(at, why));
        }
        if self.is_text {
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
            let usual =
                (self.header.separator == b',' && column.is_json()).then_some(Decimal::Point);
            self.kinds[index] = column.kind(given.or(proved).or(usual))?;
            warnings.extend(column.warning(self.kinds[index]));
        }
        Ok(warnings)
    }

    /// Iterates over the non-empty rows below the header, each resized to the header's length.
    fn rows(&self) -> Result<impl Iterator<Item = Row> + '_, Diagnostic> {
        let header = &self.header;
        let rows = rows(&self.text, header.separator)?;
        let rows = rows.skip_while(|row| matches!(row, Ok((at, _)) if *at <= header.at));
        Ok(rows.map(|row| row.and_then(|(at, row)| header.fit(at, row))))
    }

    /// Iterates over the table's entries from the start, and ends after the first error. Keys may
    /// repeat. Iterators share the text's file position, so use one at a time.
    ///
    /// # Errors
    /// The text can't be read. An item is an error if its row has no key or no value.
    pub fn entries(&self) -> Result<impl Iterator<Item = Result<Entry, Error>> + '_, Error> {
        let rows = self.rows().map_err(|problem| self.text.error(&problem))?;
        let mut entries = rows.map(|row| row.and_then(|(at, row)| self.entry(at, &row)));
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

    fn entry(&self, at: u64, row: &StringRecord) -> Result<Entry, Diagnostic> {
        let header = &self.header;
        let key = match (header.unescape(&row[header.key]), row[header.key].trim()) {
            (Some(key), _) => key,
            (None, "") => {
                let why = "missing key; for an empty key, write a single ' in the cell";
                return Err(Diagnostic::new(at, why));
            }
            (None, key) => key,
        };
        let value = match header.value {
            Some(index) if !self.is_text && row[index].trim().is_empty() => {
                let why =
                    format!("{key:?} has no value: write null, or pass --text for an empty string");
                return Err(Diagnostic::new(at, why));
            }
            Some(index) => self.read(at, index, &row[index])?,
            None => {
                let mut value = Map::new();
                for (index, name) in header.names.iter().enumerate() {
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
            _ if self.is_text => cell,
            _ => cell.trim(),
        };
        if !self.is_text && cell.is_empty() {
            return Ok(Value::Null);
        }
        let value = kind.read(cell);
        value.ok_or_else(|| {
            Diagnostic::new(at, format!("{cell:?} doesn't match the type of its column"))
        })
    }
}

impl Header {
    fn find(text: &Text, options: &Options) -> Result<Self, Error> {
        let mut found = None::<Self>;
        let mut widest = StringRecord::new();
        let separators = separators(text.reader()?)?;
        for &separator in &separators {
            let rows = rows(text, separator)
                .map_err(|problem| text.error(&problem))?
                .take(HEADER_SEARCH_ROWS);
            for (above, row) in rows.enumerate() {
                let Ok((at, row)) = row else { break };
                let header = Self::from_row(at, separator, &row, options)
                    .map_err(|problem| text.error(&problem))?;
                // A `sep=` line doesn't count as a title.
                let has_title = above > usize::from(separators.len() == 1);
                let header = header.map(|header| Self { has_title, ..header });
                // Splitting at the wrong separator may still find the requested column, so prefer
                // the separator that yields the most columns.
                let best = found.as_ref().map_or(0, |found| found.names.len());
                if let Some(header) = header {
                    found = if header.names.len() > best { Some(header) } else { found };
                    break;
                }
                widest = if row.len() > widest.len() { row } else { widest };
            }
        }
        found.ok_or_else(|| missing(&widest, options))
    }

    /// Parses a row as the header, if it has the requested columns.
    fn from_row(
        at: u64,
        separator: u8,
        row: &StringRecord,
        options: &Options,
    ) -> Result<Option<Self>, Diagnostic> {
        let wanted = (options.key_column.as_deref(), options.value_column.as_deref());
        let is_exported = wanted == (None, None);
        let Some(key) = column_index(at, row, wanted.0.unwrap_or("key"))? else { return Ok(None) };
        let value = match wanted {
            (Some(_), None) => None,
            (_, value) => match column_index(at, row, value.unwrap_or("value"))? {
                Some(value) => Some(value),
                None => return Ok(None),
            },
        };
        let names: Vec<String> = row.iter().map(|name| name.trim().to_owned()).collect();
        let twice = names.iter().enumerate().find(|(index, name)| {
            value.is_none() && !name.is_empty() && names[..*index].contains(name)
        });
        if let Some((_, name)) = twice {
            return Err(Diagnostic::new(at, format!("duplicate column {name:?}: rename one")));
        }
        Ok(Some(Self { at, separator, names, key, value, is_exported, has_title: false }))
    }

    /// Unescapes a cell that `aether map export` has [escaped](crate::csv_writer::escape).
    fn unescape<'a>(&self, cell: &'a str) -> Option<&'a str> {
        cell.strip_prefix('\'').filter(|text| self.is_exported && needs_escape(text))
    }

    /// Resizes a row to the header's length. Fails if cells are missing or have no named column.
    fn fit(&self, at: u64, mut row: StringRecord) -> Row {
        let named = self.names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        if row.len() < named {
            let why = format!(
                "incomplete row: only {} of {named} columns; empty cells need separators too",
                row.len()
            );
            return Err(Diagnostic::new(at, why));
        }
        let is_nameless = |index: usize| match self.names.get(index) {
            Some(name) => name.is_empty() && self.value.is_none(),
            None => true,
        };
        let more = row
            .iter()
            .enumerate()
            .find(|(index, cell)| !cell.trim().is_empty() && is_nameless(*index));
        if let Some((_, cell)) = more {
            let why = format!(
                "{cell:?} has no column in the header; a cell that contains {:?} needs quotes",
                char::from(self.separator)
            );
            return Err(Diagnostic::new(at, why));
        }
        row.truncate(self.names.len());
        while row.len() < self.names.len() {
            row.push_field("");
        }
        Ok((at, row))
    }
}

/// Returns a column's index. Falls back to a case-insensitive match if that is unambiguous.
pub(crate) fn column_index(
    at: u64,
    row: &StringRecord,
    wanted: &str,
) -> Result<Option<usize>, Diagnostic> {
    let wanted = wanted.trim();
    let all = |is: &dyn Fn(&str) -> bool| -> Vec<usize> {
        let indices = row.iter().enumerate().filter(|(_, name)| is(name.trim()));
        indices.map(|(index, _)| index).collect()
    };
    let exact = all(&|name| name == wanted);
    let indices = match exact.is_empty() {
        true => all(&|name| name.to_lowercase() == wanted.to_lowercase()),
        false => exact,
    };
    match indices[..] {
        [] => Ok(None),
        [index] => Ok(Some(index)),
        _ => Err(Diagnostic::new(at, format!("duplicate column {wanted:?}: rename one"))),
    }
}

/// Returns the error for a missing header, which lists the cells of the widest row.
fn missing(widest: &StringRecord, options: &Options) -> Error {
    let names = widest.iter().map(str::trim).filter(|name| !name.is_empty());
    let found: Vec<String> = names.map(sanitize).collect();
    let wanted: Vec<String> =
        options.key_column.iter().chain(&options.value_column).cloned().collect();
    if found.is_empty() {
        Error::Empty
    } else if wanted.is_empty() {
        Error::HeaderNotFound { found }
    } else {
        Error::ColumnNotFound { wanted, found }
    }
}

/// Returns the candidate separators. Some spreadsheets declare theirs in the first line.
pub(crate) fn separators(text: impl Read) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    text.take(6).read_to_end(&mut start)?;
    let start = start.strip_prefix(b"\"").unwrap_or(&start);
    let named = start.split_at_checked(4).filter(|(sep, _)| sep.eq_ignore_ascii_case(b"sep="));
    let named =
        named.and_then(|(_, rest)| rest.first()).filter(|byte| matches!(byte, b'\t' | b' '..=b'~'));
    Ok(named.map_or(SEPARATORS.to_vec(), |separator| vec![*separator]))
}

/// Iterates over the non-empty rows of a text, with their byte offsets.
fn rows(text: &Text, separator: u8) -> Result<impl Iterator<Item = Row> + '_, Diagnostic> {
    let from = text.reader().map_err(|error| Diagnostic::new(0, error.to_string()))?;
    let mut reader = csv::ReaderBuilder::new();
    let reader = reader.has_headers(false).flexible(true).delimiter(separator).from_reader(from);
    let rows = reader.into_records().map(|row| {
        let row = row.map_err(|error| Diagnostic::new(0, error.to_string()))?;
        Ok((row.position().map_or(0, csv::Position::byte), row))
    });
    Ok(rows.filter(|row| match row {
        Ok((_, row)) => row.iter().any(|cell| !cell.trim().is_empty()),
        Err(_) => true,
    }))
}

/// Checks that quotes enclose whole cells. The CSV reader is lenient: it would corrupt text that
/// escapes a quote as `\"`, and swallow the rows after an unclosed quote.
fn check_quotes(text: &Text, header: &Header) -> Result<(), Diagnostic> {
    enum Cell {
        Start,
        Plain,
        Quoted,
        Closed,
    }
    let unread = |error: io::Error| Diagnostic::new(header.at, error.to_string());
    let mut cell = Cell::Start;
    let mut start = header.at;
    let bytes = (0..).zip(text.reader().map_err(unread)?.bytes());
    for (at, byte) in bytes.skip_while(|(at, _)| *at < header.at) {
        let byte = byte.map_err(unread)?;
        let is_end = byte == header.separator || matches!(byte, b'\r' | b'\n');
        cell = match cell {
            Cell::Start if byte == b'"' => {
                start = at;
                Cell::Quoted
            }
            Cell::Quoted if byte == b'"' => Cell::Closed,
            Cell::Closed if byte == b'"' => Cell::Quoted,
            Cell::Quoted => Cell::Quoted,
            Cell::Start | Cell::Plain | Cell::Closed if is_end => Cell::Start,
            Cell::Start | Cell::Plain => Cell::Plain,
            Cell::Closed => {
                let why = "unexpected text after a closing quote; escape a quote in a cell as \"\"";
                return Err(Diagnostic::new(start, why));
            }
        };
    }
    match cell {
        Cell::Quoted => {
            Err(Diagnostic::new(start, "a cell begins with a quote that is never closed"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
