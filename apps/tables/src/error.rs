//! Errors, and the escaping of input that their messages quote.

use std::io;

/// An error reading a text or a table. Control characters in quoted input are escaped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Reading the input, or accessing its temporary copy, failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The temporary copy can't be created.
    #[error("failed to create a temporary copy")]
    TempFile(#[source] io::Error),
    /// The input is a binary spreadsheet file, such as `.xlsx`.
    #[error("the file is a spreadsheet workbook, not text: save the sheet as \"CSV UTF-8\"")]
    Workbook,
    /// The input is not valid UTF-8, and no other encoding was marked or given.
    #[error(
        "line {line}: invalid UTF-8: save the file as \"CSV UTF-8\", or pass --encoding \
         windows-1252 if `{excerpt}` looks right"
    )]
    #[non_exhaustive]
    InvalidUtf8 {
        /// The line number, from 1.
        line: u64,
        /// The text around the invalid bytes, decoded as Windows-1252.
        excerpt: String,
    },
    /// The input has the byte order mark of UTF-8, but is not valid UTF-8.
    #[error(
        "line {line}: invalid UTF-8 in a file whose byte order mark says UTF-8: save all of it in \
         one encoding"
    )]
    #[non_exhaustive]
    InvalidMarkedUtf8 {
        /// The line number, from 1.
        line: u64,
    },
    /// The input is UTF-8, but Windows-1252 was given.
    #[error(
        "the text is UTF-8, which --encoding windows-1252 would garble: leave out --encoding, or \
         save the text with a byte order mark"
    )]
    NotWindows1252,
    /// The input has NUL bytes at its start, as UTF-16 without a byte order mark has.
    #[error(
        "the file has NUL bytes, as UTF-32 does, or UTF-16 without a byte order mark: save it as \
         \"CSV UTF-8\", or pass --encoding utf-16le or utf-16be"
    )]
    UnmarkedUtf16,
    /// The input starts as UTF-16, but is not valid UTF-16.
    #[error("invalid UTF-16 at or after line {line}: the file may be truncated")]
    #[non_exhaustive]
    InvalidUtf16 {
        /// The first line that may be affected, from 1.
        line: u64,
    },
    /// The table has no rows, not even a header.
    #[error("the table is empty")]
    Empty,
    /// No row has the columns that the options name.
    #[error("column {} not found; the columns are: {}", wanted.join(" or "), listed(found))]
    #[non_exhaustive]
    ColumnNotFound {
        /// The columns that the options name.
        wanted: Vec<String>,
        /// The cells of the row that is most likely the header.
        found: Vec<String>,
    },
    /// The options name no columns, and no row has the columns `key` and `value`.
    #[error(
        "expected the columns key and value, found {}: select the key column, as in \
         --key-column {}; the value is then the whole row, or the cell in --value-column. If the \
         table has no header row, add one, or pass --columns",
        found.join(", "),
        first_as_argument(found)
    )]
    #[non_exhaustive]
    HeaderNotFound {
        /// The cells of the row that is most likely the header.
        found: Vec<String>,
    },
    /// A line is malformed or ambiguous.
    #[error("line {line}: {message}")]
    #[non_exhaustive]
    InvalidLine {
        /// The line number, from 1.
        line: u64,
        /// What is wrong, and how to fix it.
        message: String,
    },
    /// The input is in this binary format.
    #[error("the file is {0}, not text: convert it to CSV or JSON Lines")]
    Binary(&'static str),
    /// A line or a row is too long.
    #[error(
        "line too long: the limit is {} bytes; is the data binary, or a quote never closed?",
        crate::scan::MAX_LINE_BYTES
    )]
    LineTooLong,
    /// One of the [hints](crate::Hints) is invalid, or doesn't fit the table.
    #[error("{0}")]
    InvalidHint(String),
}

/// Returns the first name, in quotes if a shell needs them.
fn first_as_argument(names: &[String]) -> String {
    let first = names.first().map_or("", String::as_str);
    match first.contains(|c: char| !c.is_alphanumeric() && !"_-.".contains(c)) {
        true => format!("'{first}'"),
        false => first.to_owned(),
    }
}

/// Lists the names of columns, and the cause if one of them is garbled.
fn listed(names: &[String]) -> String {
    let names = names.join(", ");
    if names.contains(char::REPLACEMENT_CHARACTER) {
        return format!("{names}; the header is not UTF-8, so pass --encoding");
    }
    names
}

/// Escapes control characters other than tabs, so that input can't break a line or drive a
/// terminal.
pub(crate) fn sanitize(text: &str) -> String {
    let escape = |c: char| match c.is_control() && c != '\t' {
        true => c.escape_default().to_string(),
        false => c.to_string(),
    };
    text.chars().map(escape).collect()
}
