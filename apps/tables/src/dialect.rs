//! Finds the rows and cells of a text without copying them.
//!
//! A quote is special only at the start of a cell, so `5" disk` is ordinary text.

use std::{io::Read, iter};

use memchr::{memchr, memchr_iter, memrchr};
use minicbor::{Decode, Encode};

use crate::{
    error::Error,
    row::{Flaw, MAX_CELLS, OwnedRow, Place, Row},
    scan::{CHUNK, LineReader, count_lines, mask, take_lowest},
};

/// What a quote at the start of a cell means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Quoting {
    /// It encloses the cell, in which a quote is doubled, as in RFC 4180.
    #[default]
    #[n(0)] Double,
    /// It is ordinary text, as in plain TSV.
    #[n(1)] None,
}

/// How a text is divided into rows and cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Dialect {
    /// The separator of cells.
    pub separator: u8,
    /// The meaning of quotes.
    pub quoting: Quoting,
    /// Whether a carriage return ends a row even without a line feed.
    pub ends_at_cr: bool,
}

impl Dialect {
    /// Returns a dialect whose rows end at line feeds.
    pub const fn new(separator: u8, quoting: Quoting) -> Self {
        Self { separator, quoting, ends_at_cr: false }
    }

    /// Passes on each row of a stream, also empty and [flawed](Row::flaw) ones.
    ///
    /// # Errors
    /// Reading or `each` fails, or a row is too long.
    pub fn read<E: From<Error>>(
        self,
        from: impl Read,
        mut each: impl FnMut(&Row) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut lines = LineReader::new(from);
        let mut place = Place::default();
        loop {
            let is_last = !lines.fill()?;
            let used = self.scan(lines.block(), is_last, &mut place, &mut each)?;
            if is_last {
                return Ok(());
            }
            lines.consume(used);
        }
    }

    /// Iterates over copies of the rows of a text in memory.
    pub fn rows(self, text: &[u8]) -> impl Iterator<Item = OwnedRow> {
        let mut place = Place::default();
        iter::from_fn(move || self.first(text.get(place.offset as usize..)?, true, &mut place))
    }

    /// Iterates over copies of the rows of a stream.
    pub(crate) fn stream(self, from: impl Read) -> impl Iterator<Item = Result<OwnedRow, Error>> {
        let mut lines = LineReader::new(from);
        let mut place = Place::default();
        let mut is_last = false;
        let mut next = move || loop {
            let row = self.first(lines.block(), is_last, &mut place);
            if row.is_some() || is_last {
                return Ok(row.inspect(|row| lines.consume(row.size())));
            }
            is_last = !lines.fill()?;
        };
        iter::from_fn(move || next().transpose())
    }

    fn first(self, block: &[u8], is_last: bool, place: &mut Place) -> Option<OwnedRow> {
        let mut first = None;
        let _stopped = self.scan(block, is_last, place, &mut |row| {
            first = Some(row.into());
            Err(())
        });
        first
    }

    /// Passes on the whole rows in a block, and returns their length. `next` is the place of the
    /// first row that hasn't been passed on.
    pub(crate) fn scan<E>(
        self,
        block: &[u8],
        is_last: bool,
        next: &mut Place,
        each: &mut impl FnMut(&Row) -> Result<(), E>,
    ) -> Result<usize, E> {
        let separator = self.separator;
        let quote = if self.quoting == Quoting::Double { b'"' } else { b'\n' };
        let cr = if self.ends_at_cr { b'\r' } else { b'\n' };
        let mut starts = vec![0];
        let mut quotes = Quotes::new(self);
        let mut place = *next;
        for (index, chunk) in block.chunks(CHUNK).enumerate() {
            let mut special = mask(chunk, |byte| {
                (byte == separator) | (byte == b'\n') | (byte == quote) | (byte == cr)
            });
            while special != 0 {
                let at = index * CHUNK + take_lowest(&mut special);
                match block[at] {
                    byte if byte == separator && !quotes.is_open => starts.push(at + 1),
                    b'"' => {
                        quotes.see(block, at);
                        if quotes.is_followed_by_text(block, at + 1) {
                            place.flaw = Some(Flaw::TextAfterQuote);
                        }
                    }
                    byte if quotes.is_open => place.breaks += u64::from(byte == b'\n'),
                    b'\r' if block.get(at + 1) == Some(&b'\n') => {}
                    _ => {
                        starts.push(at + 1);
                        next.offset += (at + 1 - starts[0]) as u64;
                        next.lines_before += place.breaks + 1;
                        each(&Row { block, starts: &starts, place: &place, dialect: self })?;
                        starts.clear();
                        starts.push(at + 1);
                        place = *next;
                    }
                }
            }
            if starts.len() > MAX_CELLS {
                starts.truncate(MAX_CELLS);
                place.flaw = Some(Flaw::TooManyCells);
            }
        }
        if !is_last || starts[0] == block.len() {
            return Ok(starts[0]);
        }
        if quotes.is_open {
            place.flaw = place.flaw.or(Some(Flaw::UnclosedQuote));
        }
        starts.push(block.len() + 1);
        next.offset += (block.len() - starts[0]) as u64;
        each(&Row { block, starts: &starts, place: &place, dialect: self })?;
        Ok(block.len())
    }

    /// Finds ends of rows that are at least `size` bytes apart, in the first `length` bytes of a
    /// stream. `cut` gets the offset of each, and the number of lines before it. Returns the end of
    /// the last row that has its line feed. This is much faster than reading the rows.
    ///
    /// # Errors
    /// Reading or `cut` fails, or a line is too long.
    pub fn cuts<E: From<Error>>(
        self,
        from: impl Read,
        length: u64,
        size: u64,
        mut cut: impl FnMut(u64, u64) -> Result<(), E>,
    ) -> Result<u64, E> {
        let mut quotes = Quotes::new(self);
        let mut base = 0;
        let mut lines_before = 0;
        let mut last = 0;
        let mut target = size;
        LineReader::new(from.take(length)).blocks(|lines| -> Result<usize, E> {
            // Leave out a line feed that the reader has added.
            let block = &lines[..(length - base).min(lines.len() as u64) as usize];
            let quoted = if self.quoting == Quoting::Double { block } else { &[] };
            quotes.closed = 0;
            let mut start = 0;
            for end in memchr_iter(b'"', quoted).chain([block.len()]) {
                let outside = if quotes.is_open { &[] } else { &block[start..end] };
                let offset = base + start as u64;
                while let Some(rest) =
                    outside.get(target.saturating_sub(offset + 1).min(end as u64) as usize..)
                    && let Some(at) = memchr(b'\n', rest)
                {
                    let before = &block[..=end - rest.len() + at];
                    let border = base + before.len() as u64;
                    cut(border, lines_before + count_lines(before))?;
                    target = border.saturating_add(size.max(1));
                }
                if let Some(at) = memrchr(b'\n', outside) {
                    last = offset + at as u64 + 1;
                }
                if end < block.len() {
                    quotes.see(block, end);
                }
                start = end + 1;
            }
            base += block.len() as u64;
            lines_before += count_lines(block);
            Ok(lines.len())
        })?;
        Ok(last)
    }
}

/// Follows the quotes in a block of whole lines.
struct Quotes {
    dialect: Dialect,
    is_open: bool,
    /// The place after the last closing quote.
    closed: usize,
}

impl Quotes {
    const fn new(dialect: Dialect) -> Self {
        Self { dialect, is_open: false, closed: 0 }
    }

    #[inline]
    const fn ends_cell(&self, byte: u8) -> bool {
        byte == self.dialect.separator
            || byte == b'\n'
            || (byte == b'\r' && self.dialect.ends_at_cr)
    }

    /// Takes in the quote at `at`. A doubled quote closes the cell and opens it again.
    #[inline]
    const fn see(&mut self, block: &[u8], at: usize) {
        if self.is_open {
            self.is_open = false;
            self.closed = at + 1;
        } else {
            self.is_open = at == self.closed || self.ends_cell(block[at - 1]);
        }
    }

    /// Whether a closing quote comes before `at`, and its cell goes on.
    #[inline]
    fn is_followed_by_text(&self, block: &[u8], at: usize) -> bool {
        let mut rest = block[at..].iter().take_while(|byte| !self.ends_cell(**byte));
        at == self.closed
            && block.get(at) != Some(&b'"')
            && rest.any(|byte| !matches!(byte, b' ' | b'\r'))
    }
}
