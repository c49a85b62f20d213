//! Detection of a table's form from its first rows alone.

use std::{cmp::Reverse, ops::Range};

use csv::{ByteRecord, StringRecord};

use crate::{
    column::{Decimal, number},
    error::{Error, sanitize},
    table::{HEADER_SEARCH_ROWS, column_index, separators},
    text::windows_1252,
};

/// The number of leading rows that are searched for a decimal separator.
const SAMPLE_ROWS: usize = 200;

/// The form of a table, for a program that reads the rows itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Layout {
    /// The separator of cells.
    pub separator: u8,
    /// The bytes of the header row, with its line ending.
    pub header: Range<usize>,
    /// The number of non-empty rows above the header.
    pub title_rows: usize,
    /// The number of columns, up to the last that has a name.
    pub width: usize,
    /// The index of each wanted column.
    pub columns: Vec<usize>,
}

struct Row {
    bytes: Range<usize>,
    cells: StringRecord,
    /// The number of cells, up to the last that isn't empty.
    width: usize,
}

impl Layout {
    /// Finds the header in the `start` of a text that [needs no decoder](crate::needs_decoder).
    /// It is the first row that has the `wanted` columns. If none are wanted, it is the first row
    /// with several cells, or the very first if most rows have one.
    ///
    /// # Errors
    /// There are no rows, or a wanted column is missing or appears twice.
    pub fn detect(start: &[u8], wanted: &[&str]) -> Result<Self, Error> {
        let mut candidates: Vec<(u8, Vec<Row>)> = separators(&start[mark_length(start)..])?
            .into_iter()
            .map(|separator| (separator, rows(start, separator).take(HEADER_SEARCH_ROWS).collect()))
            .collect();
        candidates.sort_by_key(|(_, rows)| Reverse(usual_width(rows)));
        let mut found = Vec::new();
        for (separator, rows) in &candidates {
            let is_title = |row: &Row| wanted.is_empty() && row.width == 1 && usual_width(rows) > 1;
            for (title_rows, row) in rows.iter().enumerate().filter(|(_, row)| !is_title(row)) {
                let Some(columns) = row.find(wanted, start)? else { continue };
                let header = row.bytes.clone();
                let layout =
                    Self { separator: *separator, header, title_rows, width: row.width, columns };
                // A wrong separator may find the columns too, or split only the rows with numbers.
                found.push(((row.width == 1, title_rows), layout));
                break;
            }
        }
        if let Some((_, layout)) = found.into_iter().min_by_key(|(rank, _)| *rank) {
            return Ok(layout);
        }
        let widest = candidates[0].1.iter().min_by_key(|row| Reverse(row.width));
        let widest = &widest.ok_or(Error::Empty)?.cells;
        let missing =
            wanted.iter().filter(|name| matches!(column_index(0, widest, name), Ok(None)));
        Err(Error::ColumnNotFound {
            wanted: missing.map(|name| sanitize(name)).collect(),
            found: widest
                .iter()
                .take(100)
                .map(|name| sanitize(&format!("{:.40}", name.trim())))
                .collect(),
        })
    }

    /// Returns the decimal separator that these columns prove in the first rows, if any.
    pub fn decimal(&self, start: &[u8], columns: &[usize]) -> Option<Decimal> {
        // The last row may be cut off inside a number.
        let whole = &start[..start.iter().rposition(|byte| *byte == b'\n')?];
        let proof = |cell| match (number(cell, Decimal::Point), number(cell, Decimal::Comma)) {
            (Some(_), None) => Some(Decimal::Point),
            (None, Some(_)) => Some(Decimal::Comma),
            _ => None,
        };
        let rows: Vec<Row> =
            rows(whole.get(self.header.end..)?, self.separator).take(SAMPLE_ROWS).collect();
        rows.iter()
            .flat_map(|row| columns.iter().filter_map(|at| row.cells.get(*at)))
            .find_map(proof)
    }
}

impl Row {
    /// Returns the index of each wanted column, if this row of `text` has all of them.
    fn find(&self, wanted: &[&str], text: &[u8]) -> Result<Option<Vec<usize>>, Error> {
        let columns: Result<_, _> =
            wanted.iter().map(|name| column_index(0, &self.cells, name)).collect();
        columns.map_err(|problem| Error::InvalidLine {
            line: text[..self.bytes.start].split(|byte| *byte == b'\n').count() as u64,
            message: problem.why,
        })
    }
}

/// Returns the length of the byte-order mark.
fn mark_length(text: &[u8]) -> usize {
    if text.starts_with(b"\xef\xbb\xbf") { 3 } else { 0 }
}

/// Returns the median of the rows' widths.
fn usual_width(rows: &[Row]) -> usize {
    let mut widths: Vec<usize> = rows.iter().map(|row| row.width).collect();
    widths.sort_unstable();
    widths.get(widths.len() / 2).copied().unwrap_or(0)
}

/// Iterates over the non-empty rows. Cells that aren't UTF-8 are read as Windows-1252.
fn rows(text: &[u8], separator: u8) -> impl Iterator<Item = Row> {
    let mut builder = csv::ReaderBuilder::new();
    let mut reader =
        builder.has_headers(false).flexible(true).delimiter(separator).from_reader(text);
    let mut record = ByteRecord::new();
    let mut end = mark_length(text);
    let decode = |cell: &[u8]| {
        String::from_utf8(cell.to_vec())
            .unwrap_or_else(|_| cell.iter().copied().map(windows_1252).collect())
    };
    let rows = std::iter::from_fn(move || {
        reader.read_byte_record(&mut record).ok()?.then_some(())?;
        let start = end + text[end..].iter().take_while(|byte| b"\r\n".contains(byte)).count();
        end = reader.position().byte() as usize;
        // The reader stops between the two bytes of a CRLF.
        end += usize::from(text[end - 1..].starts_with(b"\r\n"));
        let empty = record.iter().rev().take_while(|cell| cell.trim_ascii().is_empty()).count();
        Some(Row {
            bytes: start..end,
            cells: record.iter().map(decode).collect(),
            width: record.len() - empty,
        })
    });
    rows.filter(|row| row.width > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_found_with_and_without_wanted_columns() {
        for (text, separator, header) in [
            ("a,b\n1,2\n", b',', "a,b\n"),
            ("\u{feff}a;b\r\n1,5;2,5\r\n3,5;4,5\r\n", b';', "a;b\r\n"),
            ("Prices\t\n\n\"a\"\t\"b\nc\"\n1\t2\n", b'\t', "\"a\"\t\"b\nc\"\n"),
            ("sep=:\na:b\n1:2\n", b':', "a:b\n"),
            ("a\nx;y\nz\n", b',', "a\n"),
            (",a", b',', ",a"),
        ] {
            for wanted in [&[][..], &["A"]] {
                let layout = Layout::detect(text.as_bytes(), wanted).unwrap();
                assert_eq!((layout.separator, &text[layout.header]), (separator, header));
            }
        }
    }

    #[test]
    fn missing_and_duplicate_columns_are_named() {
        let error =
            |text: &str| Layout::detect(text.as_bytes(), &["a", "c"]).unwrap_err().to_string();
        assert_eq!(error("a;b\n1;2\n"), "column c not found; the columns are: a, b");
        assert_eq!(error("\na,c,c\n"), "line 2: duplicate column \"c\": rename one");
        assert_eq!(error("\u{feff}\n"), "the table is empty");
    }
}
