//! CSV output that every spreadsheet interprets as intended.
//!
//! Text that a spreadsheet would evaluate gets an apostrophe in front. So do empty keys, and
//! texts with leading or trailing whitespace.

use std::{
    fmt,
    io::{self, Write},
};

/// A writer of CSV tables.
pub struct CsvWriter(Box<csv::Writer<Box<dyn Write + Send>>>);

impl CsvWriter {
    /// Starts a table by writing its header.
    ///
    /// # Errors
    /// Writing to the output failed.
    pub fn new(out: Box<dyn Write + Send>, header: &[&str]) -> io::Result<Self> {
        let mut writer = Self(Box::new(csv::Writer::from_writer(out)));
        writer.write(header)?;
        Ok(writer)
    }

    /// Writes a row. User-supplied text must first go through [escape].
    ///
    /// # Errors
    /// Writing to the output failed, or the row's length differs from the header's.
    pub fn write<T: AsRef<[u8]>>(&mut self, cells: impl IntoIterator<Item = T>) -> io::Result<()> {
        self.0.write_record(cells).map_err(io_error)
    }

    /// Flushes the buffered rows.
    ///
    /// # Errors
    /// Writing to the output failed.
    pub fn finish(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl fmt::Debug for CsvWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CsvWriter").finish_non_exhaustive()
    }
}

/// Escapes a cell so that spreadsheets treat it as text and an import restores it exactly. Prefixes
/// an apostrophe to text that a spreadsheet would evaluate or an import would trim.
pub fn escape(text: &str) -> String {
    if needs_escape(text) { format!("'{text}") } else { text.to_owned() }
}

pub(crate) fn needs_escape(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    text.is_empty() || text != text.trim() || text.starts_with(['=', '+', '-', '@'])
}

/// Writes a row of numbers and texts. A text that a spreadsheet would evaluate gets an apostrophe.
///
/// # Errors
/// Writing to the output failed.
pub fn write_safe_row(out: &mut impl Write, cells: &[impl AsRef<[u8]>]) -> io::Result<()> {
    let mut line = Vec::new();
    for cell in cells.iter().map(AsRef::as_ref) {
        let text = String::from_utf8_lossy(cell);
        let is_number =
            || text.ends_with(|c: char| c.is_ascii_digit()) && text.parse::<f64>().is_ok();
        let is_formula = text.starts_with(['\t', '\r', '+'])
            || (text.trim_start().starts_with(['=', '+', '-', '@']) && !is_number());
        // A spreadsheet may expect another separator, and an empty line would be no row.
        let needs_quotes = text.contains([',', ';', '\t', '"', '\r', '\n'])
            || text != text.trim()
            || (text.is_empty() && cells.len() == 1);
        let quote = needs_quotes.then_some(b'"');
        line.extend(quote.into_iter().chain(is_formula.then_some(b'\'')));
        for byte in cell {
            line.extend(quote.filter(|quote| quote == byte).into_iter().chain([*byte]));
        }
        line.extend(quote.into_iter().chain([b',']));
    }
    line.pop();
    line.push(b'\n');
    out.write_all(&line)
}

/// Unwraps the underlying I/O error, so that a broken pipe is recognized as such.
fn io_error(error: csv::Error) -> io::Error {
    match error.into_kind() {
        csv::ErrorKind::Io(error) => error,
        other => io::Error::other(format!("{other:?}")),
    }
}
