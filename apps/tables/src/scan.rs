//! Finds lines in a stream, and bytes that are so close that a `memchr` for each is too slow.
//!
//! A last line without a line feed gets one.

use std::{
    io::{self, Read},
    ops::Range,
};

use memchr::{memchr, memchr_iter, memrchr};

use crate::error::Error;

/// The maximum length of a line, or of a row.
pub const MAX_LINE_BYTES: usize = 128 << 20;
/// The number of bytes that one mask covers.
pub const CHUNK: usize = 64;
const BUFFER_BYTES: usize = 128 << 10;

/// Returns the number of line feeds.
pub fn count_lines(bytes: &[u8]) -> u64 {
    memchr_iter(b'\n', bytes).count() as u64
}

/// Strips a byte-order mark, with which Windows programs start a file.
#[inline]
pub fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)
}

/// Returns a bit for each of up to 64 bytes, set if the byte is wanted. The compiler turns this
/// into vector instructions if `is_wanted` has no branches.
#[inline]
pub fn mask(chunk: &[u8], is_wanted: impl Fn(u8) -> bool) -> u64 {
    /// Multiplying by this gathers the lowest bits of eight bytes in the highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    let mut flags = [0; CHUNK];
    for (flag, byte) in flags.iter_mut().zip(chunk) {
        *flag = u8::from(is_wanted(*byte));
    }
    let groups = flags.as_chunks::<8>().0;
    let gather =
        |group: usize| (u64::from_le_bytes(groups[group]).wrapping_mul(GATHER) >> 56) as u8;
    u64::from_le_bytes(std::array::from_fn(gather))
}

/// Clears the lowest bit that is set, and returns its place.
#[inline]
pub const fn take_lowest(mask: &mut u64) -> usize {
    let place = mask.trailing_zeros() as usize;
    *mask &= mask.wrapping_sub(1);
    place
}

/// Lends out the lines of a stream, one by one or in blocks.
#[derive(Debug)]
pub struct LineReader<R> {
    from: R,
    buffer: Vec<u8>,
    /// The current line in the buffer.
    line: Range<usize>,
    /// The bytes in the buffer that haven't been used.
    rest: Range<usize>,
}

impl<R: Read> LineReader<R> {
    /// Reads from a stream, which needs no buffer of its own.
    pub const fn new(from: R) -> Self {
        Self { from, buffer: Vec::new(), line: 0..0, rest: 0..0 }
    }

    /// Adds to the unused bytes. Returns `false` at the end.
    pub(crate) fn fill(&mut self) -> Result<bool, Error> {
        let kept = self.rest.len();
        if kept > MAX_LINE_BYTES {
            return Err(Error::LineTooLong);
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
    ///
    /// # Errors
    /// Reading fails, or the line is too long.
    #[inline]
    pub fn advance(&mut self) -> Result<bool, Error> {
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
    pub fn line(&self) -> &[u8] {
        &self.buffer[self.line.clone()]
    }

    /// Returns the whole lines that have been read but not used.
    pub(crate) fn block(&self) -> &[u8] {
        let rest = &self.buffer[self.rest.clone()];
        &rest[..memrchr(b'\n', rest).map_or(0, |last| last + 1)]
    }

    pub(crate) fn consume(&mut self, length: usize) {
        self.rest.start = self.rest.end.min(self.rest.start + length);
    }

    /// Passes blocks of whole lines to `each`, which returns how many bytes it has used. The others
    /// start the next block.
    ///
    /// # Errors
    /// Reading or `each` fails, or a line is too long.
    pub fn blocks<E: From<Error>>(
        &mut self,
        mut each: impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<(), E> {
        while self.fill()? {
            if let block @ [_, ..] = self.block() {
                let used = each(block)?;
                self.consume(used);
            }
        }
        Ok(())
    }
}
