//! Reads and writes lines of bytes. A last line without a line feed gets one.

use std::io::{self, BufWriter, Write};

pub(super) use aether_tables::scan::{LineReader, MAX_LINE_BYTES, count_lines};
use memchr::memchr;

use super::BUFFER_BYTES;
use crate::program::TaskError;

pub(super) fn too_long(limit: usize) -> TaskError {
    TaskError::permanent(format!(
        "line too long: the limit is {limit} bytes; is the data binary, or a quote never closed?"
    ))
}

/// Returns a line's key, which ends at the first tab.
pub(super) fn key_of(line: &[u8]) -> &[u8] {
    &line[..memchr(b'\t', line).unwrap_or(line.len())]
}

/// Appends a cell as one field of a line.
#[inline]
pub(super) fn push_escaped(line: &mut Vec<u8>, cell: &[u8]) {
    for byte in cell {
        match byte {
            b'\t' | b'\n' | b'\r' | b'\\' => line.extend(byte.escape_ascii()),
            _ => line.push(*byte),
        }
    }
}

/// Writes and counts lines.
pub(super) struct LineWriter<'a> {
    out: BufWriter<&'a mut dyn Write>,
    lines: u64,
}

impl<'a> LineWriter<'a> {
    pub(super) fn new(out: &'a mut dyn Write) -> Self {
        Self { out: BufWriter::with_capacity(BUFFER_BYTES, out), lines: 0 }
    }

    #[inline]
    pub(super) fn write(&mut self, line: &[u8]) -> io::Result<()> {
        self.lines += 1;
        self.out.write_all(line)?;
        self.out.write_all(b"\n")
    }

    /// Flushes, and returns the number of lines.
    pub(super) fn finish(mut self) -> io::Result<u64> {
        self.out.flush()?;
        Ok(self.lines)
    }
}
