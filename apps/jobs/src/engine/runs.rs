//! Sorted lines in front coding, which leaves out what a line shares with the one before.
//!
//! A line is the number of shared bytes (1 byte), the number of its other bytes, and those. The
//! second number is one byte, or else [`LONG`] and four bytes, little-endian. The first is as high
//! as possible, up to [`MAX_SHARED`], so equal lines have one encoding and a merge can rely on it.

use std::io::{self, BufRead as _, BufReader, Read};

use super::{BUFFER_BYTES, Result, excerpt};
use crate::program::TaskError;

pub(super) const MAX_SHARED: usize = u8::MAX as usize;
const LONG: u8 = u8::MAX;

pub(super) fn malformed(why: impl std::fmt::Display) -> TaskError {
    TaskError::new(format!("malformed output of a map: {why}"))
}

/// Returns the length of the common prefix.
#[inline]
pub(super) fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    let mut shared = 0;
    for (one, other) in one.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0) {
        match u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other) {
            0 => shared += 8,
            bits => return shared + bits.trailing_zeros() as usize / 8,
        }
    }
    shared
        + one[shared..].iter().zip(&other[shared..]).take_while(|(one, other)| one == other).count()
}

/// Encodes lines that come in order.
#[derive(Default)]
pub(super) struct RunWriter {
    /// The start of the line before.
    previous: Vec<u8>,
}

impl RunWriter {
    /// Writes a line, and returns the size of its encoding.
    #[inline]
    pub(super) fn write(&mut self, line: &[u8], out: &mut impl io::Write) -> io::Result<usize> {
        let shared = shared_bytes(&self.previous, line);
        self.previous.clear();
        self.previous.extend_from_slice(&line[..line.len().min(MAX_SHARED)]);
        let rest = &line[shared..];
        let is_long = rest.len() >= LONG.into();
        out.write_all(&[shared as u8, rest.len().min(LONG.into()) as u8])?;
        if is_long {
            out.write_all(&(rest.len() as u32).to_le_bytes())?;
        }
        out.write_all(rest)?;
        Ok(2 + 4 * usize::from(is_long) + rest.len())
    }
}

/// Decodes lines, and checks their order as far as [`MAX_SHARED`] bytes tell it.
pub(super) struct RunReader<R> {
    from: BufReader<R>,
    line: Vec<u8>,
    longest: usize,
}

impl<R: Read> RunReader<R> {
    /// Returns a reader that fails at a line of more than `longest` bytes.
    pub(super) fn new(from: R, longest: usize) -> Self {
        Self { from: BufReader::with_capacity(BUFFER_BYTES, from), line: Vec::new(), longest }
    }

    #[inline]
    pub(super) fn line(&self) -> &[u8] {
        &self.line
    }

    /// Moves to the next line, and returns how many bytes it shares with the one before.
    #[inline]
    pub(super) fn advance(&mut self) -> Result<Option<usize>> {
        if self.from.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let (shared, rest) = match self.read_array()? {
            [shared, LONG] => (shared as usize, u32::from_le_bytes(self.read_array()?) as usize),
            [shared, rest] => (shared as usize, rest as usize),
        };
        if shared > self.line.len() || rest > self.longest.saturating_sub(shared) {
            return Err(malformed("a line has an invalid length"));
        }
        let replaced = self.line.get(shared).copied();
        self.line.truncate(shared);
        match self.from.buffer().get(..rest) {
            Some(bytes) => {
                self.line.extend_from_slice(bytes);
                self.from.consume(rest);
            }
            None => self.read_rest(rest)?,
        }
        if shared < MAX_SHARED && replaced.is_some() && self.line.get(shared).copied() <= replaced {
            return Err(out_of_order(&self.line));
        }
        Ok(Some(shared))
    }

    #[inline]
    fn read_array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.from.read_exact(&mut bytes).map_err(cut_short)?;
        Ok(bytes)
    }

    #[cold]
    fn read_rest(&mut self, length: usize) -> Result<()> {
        let start = self.line.len();
        self.line.reserve_exact(length);
        self.line.resize(start + length, 0);
        self.from.read_exact(&mut self.line[start..]).map_err(cut_short)
    }
}

#[cold]
pub(super) fn out_of_order(line: &[u8]) -> TaskError {
    malformed(format!("line {} is out of order", excerpt(line)))
}

#[cold]
fn cut_short(error: io::Error) -> TaskError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => malformed("its last line is cut short"),
        _ => error.into(),
    }
}
