//! CSV output that every spreadsheet interprets as intended.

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

/// Unwraps the underlying I/O error, so that a broken pipe is recognized as such.
fn io_error(error: csv::Error) -> io::Error {
    match error.into_kind() {
        csv::ErrorKind::Io(error) => error,
        other => io::Error::other(format!("{other:?}")),
    }
}
