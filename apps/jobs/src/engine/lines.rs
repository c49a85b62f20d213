//! Reads and writes lines of bytes. A last line without a line feed gets one.

use std::{
    io::{self, BufWriter, Read, Write},
    ops::Range,
};

use memchr::{memchr, memchr_iter, memrchr};

use super::{BUFFER_BYTES, Result};
use crate::program::TaskError;

/// The maximum length of a line, or of a row of CSV.
pub(super) const MAX_LINE_BYTES: usize = 128 << 20;

pub(super) fn too_long(limit: usize) -> TaskError {
    TaskError::permanent(format!(
        "line too long: the limit is {limit} bytes; is the data binary, or a quote never closed?"
    ))
}

/// Returns a line's key, which ends at the first tab.
pub(super) fn key_of(line: &[u8]) -> &[u8] {
    &line[..memchr(b'\t', line).unwrap_or(line.len())]
}

pub(super) fn count_lines(bytes: &[u8]) -> u64 {
    memchr_iter(b'\n', bytes).count() as u64
}

/// Lends out the lines of a stream, one by one or in blocks.
pub(super) struct LineReader<R> {
    from: R,
    buffer: Vec<u8>,
    /// The current line in the buffer.
    line: Range<usize>,
    /// The bytes in the buffer that haven't been used.
    rest: Range<usize>,
}

impl<R: Read> LineReader<R> {
    pub(super) const fn new(from: R) -> Self {
        Self { from, buffer: Vec::new(), line: 0..0, rest: 0..0 }
    }

    /// Adds to the unused bytes. Returns `false` at the end.
    fn fill(&mut self) -> Result<bool> {
        let kept = self.rest.len();
        if kept > MAX_LINE_BYTES {
            return Err(too_long(MAX_LINE_BYTES));
        }
        self.buffer.copy_within(self.rest.clone(), 0);
        if kept == self.buffer.len() {
            let size = (2 * kept).clamp(BUFFER_BYTES, MAX_LINE_BYTES + 1);
            let mut larger = vec![0; size];
            larger[..kept].copy_from_slice(&self.buffer);
            self.buffer = larger;
        }
        let mut end = kept;
        while end < self.buffer.len() {
            match self.from.read(&mut self.buffer[end..]) {
                Ok(0) => break,
                Ok(count) => end += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        if (1..self.buffer.len()).contains(&end) && self.buffer[end - 1] != b'\n' {
            self.buffer[end] = b'\n';
            end += 1;
        }
        self.rest = 0..end;
        Ok(end > kept)
    }

    /// Moves to the next line. Returns `false` at the end.
    #[inline]
    pub(super) fn advance(&mut self) -> Result<bool> {
        loop {
            if let Some(length) = memchr(b'\n', &self.buffer[self.rest.clone()]) {
                self.line = self.rest.start..self.rest.start + length;
                self.rest.start += length + 1;
                return Ok(true);
            }
            if !self.fill()? {
                return Ok(false);
            }
        }
    }

    /// Returns the current line, without its line feed.
    #[inline]
    pub(super) fn line(&self) -> &[u8] {
        &self.buffer[self.line.clone()]
    }

    /// Passes blocks of whole lines to `each`, which returns how many bytes it has used. The others
    /// start the next block. Returns whether all bytes were used in the end.
    pub(super) fn blocks(mut self, mut each: impl FnMut(&[u8]) -> Result<usize>) -> Result<bool> {
        while self.fill()? {
            if let Some(last) = memrchr(b'\n', &self.buffer[..self.rest.end]) {
                self.rest.start = each(&self.buffer[..=last])?;
            }
        }
        Ok(self.rest.is_empty())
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
