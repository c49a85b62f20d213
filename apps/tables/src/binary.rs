//! Recognizes files that hold tables, but not as text.

use crate::error::Error;

const FORMATS: [(&[u8], &str); 8] = [
    (b"PAR1", "Parquet"),
    (b"ARROW1", "Arrow"),
    (b"ORC", "ORC"),
    (b"Obj\x01", "Avro"),
    (b"SQLite format 3", "SQLite"),
    (b"%PDF-", "PDF"),
    (b"\x1f\x8b", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
];

/// Whether a file's start has control characters that texts don't have.
pub(crate) fn is_likely(start: &[u8]) -> bool {
    start.iter().take(1024).any(|byte| matches!(byte, 0 | 2..=8 | 0x0e..=0x19))
}

/// Returns the name of the binary format with which a file starts, such as `Parquet`.
pub fn binary_format(start: &[u8]) -> Option<&'static str> {
    let (_, name) = FORMATS.iter().find(|(magic, _)| start.starts_with(magic))?;
    // A column may be called PAR1 or ORCID.
    is_likely(start).then_some(name)
}

pub(crate) const fn refuse_workbook(start: &[u8]) -> Result<(), Error> {
    match start {
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => Err(Error::Workbook),
        _ => Ok(()),
    }
}

pub(crate) fn refuse_known(start: &[u8]) -> Result<(), Error> {
    refuse_workbook(start)?;
    binary_format(start).map_or(Ok(()), |name| Err(Error::Binary(name)))
}
