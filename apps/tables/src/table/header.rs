//! The columns of keys and values, and which rows can become entries.

use std::io::{Read as _, Seek as _, SeekFrom};

use super::Options;
use crate::{
    csv_writer::needs_escape,
    error::Error,
    form::{Fit, Form, SAMPLE_BYTES},
    row::{Row, end_advice},
    scan::count_lines,
    text::Text,
};

/// The position and contents of a table's header.
#[derive(Debug)]
pub(super) struct Header {
    pub(super) form: Form,
    /// The number of lines up to the header's end.
    pub(super) lines: u64,
    pub(super) key: usize,
    /// The value column; `None` if the value is the whole row.
    pub(super) value: Option<usize>,
    /// Whether the columns are those that `aether map export` writes.
    is_exported: bool,
    /// Whether rows above the header are skipped.
    pub(super) has_title: bool,
    /// Where the footnotes begin.
    pub(super) end: Option<u64>,
    /// Whether the value column may hold numbers, among which an empty cell is a missing value.
    pub(super) may_lack_values: bool,
}

/// What a row below the header is.
pub(super) enum Line {
    /// A cell for each column.
    Data(Vec<String>),
    Empty,
    Header,
    /// It is set aside for this reason.
    Bad(String),
}

impl Header {
    pub(super) fn find(text: &Text, options: &Options) -> Result<Self, Error> {
        let named = (options.key_column.as_deref(), options.value_column.as_deref());
        let is_exported = named == (None, None);
        let wanted = match named {
            (Some(key), None) => vec![key],
            (key, value) => vec![key.unwrap_or("key"), value.unwrap_or("value")],
        };
        let mut start = Vec::new();
        text.reader()?.take(SAMPLE_BYTES as u64).read_to_end(&mut start)?;
        let mut form =
            Form::detect(&start, &wanted, &options.hints).map_err(|error| match error {
                Error::ColumnNotFound { found, .. } if is_exported => {
                    Error::HeaderNotFound { found }
                }
                other => other,
            })?;
        // The text is read in one piece, so any line ending will do.
        form.dialect.ends_at_cr = true;
        let invalid = |why: &str| text.error_at(form.header.start as u64, why);
        form.check_header(&start)?;
        let value = form.columns.get(1).copied();
        let twice = form.names.iter().enumerate().find(|(index, name)| {
            value.is_none() && !name.is_empty() && form.names[..*index].contains(name)
        });
        if let Some((_, name)) = twice {
            return Err(invalid(&format!("duplicate column {name:?}: rename one")));
        }
        if value.is_some() {
            // Columns that aren't imported need no names.
            form.limit = form.limit.max(form.cells.len());
        }
        // A `sep=` line doesn't count as a title.
        let has_title = form.title_rows > usize::from(Form::declared_separator(&start).is_some());
        let lines = count_lines(&start[..form.header.end]);
        let mut rows = text.reader()?;
        let top = rows.seek(SeekFrom::Start(form.header.end as u64))?;
        // An export of texts may end with the key "____" and an empty value.
        let may_have_rule = !(is_exported && options.is_text);
        let footnotes = form.read(rows, &options.hints, may_have_rule, |_| Ok::<_, Error>(()));
        // Reading the rows fails likewise, and names the line.
        let end = footnotes.ok().flatten().map(|footnotes| top + footnotes.offset);
        let key = form.columns[0];
        Ok(Self { key, form, lines, value, is_exported, has_title, end, may_lack_values: true })
    }

    /// Unescapes a cell that `aether map export` has [escaped](crate::csv_writer::escape).
    pub(super) fn unescape<'a>(&self, cell: &'a str) -> Option<&'a str> {
        cell.strip_prefix('\'').filter(|text| self.is_exported && needs_escape(text))
    }

    pub(super) fn judge(&self, row: &Row, options: &Options) -> Result<Line, String> {
        let bad = |why| match options.skips_bad_lines {
            true => Ok(Line::Bad(why)),
            false => Err(format!("{why}; --skip-bad-lines sets such lines aside")),
        };
        let cell = |index| String::from_utf8_lossy(&row.untrimmed(index)).into_owned();
        let mut cells: Vec<String> = (0..row.len()).map(cell).collect();
        // An export of texts may have the key "key" with the value "value".
        let is_verbatim = self.is_exported && options.is_text;
        match self.form.fit(row) {
            _ if cells.iter().all(|cell| cell.trim().is_empty()) => return Ok(Line::Empty),
            Ok(Fit::Header) | Err(crate::Flaw::OtherHeader) if is_verbatim => {}
            Ok(Fit::Data) => {}
            Ok(Fit::Empty) => return Ok(Line::Empty),
            Ok(Fit::Header) => return Ok(Line::Header),
            Err(flaw) if self.form.can_skip(row, flaw) => return bad(row.explain(flaw)),
            Err(flaw) => return Err(row.explain(flaw)),
        }
        cells.truncate(self.form.names.len());
        let mut columns = self.form.names.iter().zip(&cells);
        let nameless = columns.find(|(name, cell)| name.is_empty() && !cell.trim().is_empty());
        if let Some((_, cell)) = nameless.filter(|_| self.value.is_none()) {
            return bad(format!("{cell:?} has no column in the header: give the column a name"));
        }
        match self.key_of(&cells, options) {
            Err(why) if options.skips_bad_lines => Ok(Line::Bad(why)),
            _ => Ok(Line::Data(cells)),
        }
    }

    /// Returns a row's key. Fails if the key or the value is missing.
    pub(super) fn key_of<'a>(
        &self,
        row: &'a [String],
        options: &Options,
    ) -> Result<&'a str, String> {
        let key = match (self.unescape(&row[self.key]), row[self.key].trim()) {
            (Some(key), _) => key,
            (None, "") => {
                return Err("missing key; for an empty key, write a single ' in the cell".into());
            }
            (None, key) => key,
        };
        if !self.may_lack_values && self.lacks_value(row, options) {
            let advice = footnote_advice(key);
            return Err(format!(
                "{key:?} has no value: write null, or pass --text for an empty string{advice}"
            ));
        }
        Ok(key)
    }

    pub(super) fn lacks_value(&self, row: &[String], options: &Options) -> bool {
        !options.is_text && self.value.is_some_and(|index| row[index].trim().is_empty())
    }
}

/// Returns the advice for a row without a value. One word is far more often a key than a footnote.
pub(super) fn footnote_advice(key: &str) -> String {
    if key.contains([' ', ':']) { end_advice(key) } else { String::new() }
}
