//! Finds the rows and cells of CSV without copying them.
//!
//! A quote is special only at the start of a cell, so `5" disk` is ordinary text.

use std::{borrow::Cow, io::Read, ops::Range};

use memchr::{memchr, memchr_iter, memrchr};

use super::{
    Result,
    lines::LineReader,
    scan::{CHUNK, mask, take_lowest},
    splits::check_count,
};
use crate::program::TaskError;

/// The maximum number of cells in a row.
const MAX_CELLS: usize = 1 << 16;

/// A row of CSV.
pub(super) struct Row<'a> {
    block: &'a [u8],
    /// Where each cell starts in the block, and then where the next row does.
    starts: &'a [usize],
}

impl<'a> Row<'a> {
    pub(super) const fn len(&self) -> usize {
        self.starts.len() - 1
    }

    /// Returns the row as it is written, without its line feed.
    pub(super) fn bytes(&self) -> &'a [u8] {
        &self.block[self.starts[0]..self.starts[self.len()] - 1]
    }

    /// Returns a cell without the white space and the quotes around it.
    #[inline]
    pub(super) fn cell(&self, index: usize) -> Cow<'a, [u8]> {
        match self.block[self.starts[index]..self.starts[index + 1] - 1].trim_ascii() {
            [b'"', inner @ .., b'"'] => unescape(inner),
            plain => plain.into(),
        }
    }

    /// Whether all cells from this index on are empty.
    #[inline]
    pub(super) fn is_empty_from(&self, index: usize) -> bool {
        (index..self.len()).all(|index| self.cell(index).is_empty())
    }
}

fn unescape(quoted: &[u8]) -> Cow<'_, [u8]> {
    if !quoted.contains(&b'"') {
        return quoted.into();
    }
    let mut is_first_of_pair = false;
    let is_kept = |byte: &u8| {
        is_first_of_pair = *byte == b'"' && !is_first_of_pair;
        !is_first_of_pair
    };
    quoted.iter().copied().filter(is_kept).collect()
}

/// Passes on each row. `lines` counts the lines of the rows that succeeded.
pub(super) fn read(
    from: impl Read,
    separator: u8,
    lines: &mut u64,
    mut each: impl FnMut(&Row) -> Result<()>,
) -> Result<()> {
    match LineReader::new(from).blocks(|block| parse(block, separator, lines, &mut each))? {
        true => Ok(()),
        false => Err(TaskError::permanent("a cell begins with a quote that is never closed")),
    }
}

/// Passes on the whole rows in a block of lines, and returns their length.
fn parse(
    block: &[u8],
    separator: u8,
    lines: &mut u64,
    each: &mut impl FnMut(&Row) -> Result<()>,
) -> Result<usize> {
    let mut starts = vec![0];
    let mut quotes = Quotes::new(separator);
    let mut line = *lines;
    for (index, chunk) in block.chunks(CHUNK).enumerate() {
        let mut special =
            mask(chunk, |byte| (byte == separator) | (byte == b'\n') | (byte == b'"'));
        while special != 0 {
            let at = index * CHUNK + take_lowest(&mut special);
            match block[at] {
                b'"' => {
                    quotes.see(block, at);
                    quotes.check_end_of_cell(block, at + 1)?;
                }
                byte if quotes.is_open => line += u64::from(byte == b'\n'),
                b'\n' => {
                    starts.push(at + 1);
                    each(&Row { block, starts: &starts })?;
                    starts.clear();
                    starts.push(at + 1);
                    line += 1;
                    *lines = line;
                }
                _ => starts.push(at + 1),
            }
        }
        if starts.len() > MAX_CELLS {
            return Err(TaskError::permanent(format!("too many cells: the limit is {MAX_CELLS}")));
        }
    }
    Ok(starts[0])
}

/// Follows the quotes in a block of whole lines.
struct Quotes {
    separator: u8,
    is_open: bool,
    /// The place after the last closing quote.
    closed: usize,
}

impl Quotes {
    const fn new(separator: u8) -> Self {
        Self { separator, is_open: false, closed: 0 }
    }

    /// Takes in the quote at `at`. A doubled quote closes the cell and opens it again.
    #[inline]
    const fn see(&mut self, block: &[u8], at: usize) {
        if self.is_open {
            self.is_open = false;
            self.closed = at + 1;
        } else {
            self.is_open =
                at == self.closed || block[at - 1] == self.separator || block[at - 1] == b'\n';
        }
    }

    /// Fails if a closing quote is followed by text at `at`.
    #[inline]
    fn check_end_of_cell(&self, block: &[u8], at: usize) -> Result<()> {
        let is_end = |byte: &u8| *byte == self.separator || matches!(byte, b'\r' | b'\n');
        if at != self.closed
            || block[at] == b'"'
            || block[at..].iter().take_while(|byte| !is_end(byte)).all(|byte| *byte == b' ')
        {
            return Ok(());
        }
        let why = "unexpected text after a closing quote; escape a quote in a cell as \"\"";
        Err(TaskError::permanent(why))
    }
}

/// Where rows end in a stream.
pub(super) struct Borders {
    /// Ends of rows that are at least a split's size apart.
    pub(super) cuts: Vec<u64>,
    /// The end of the last row that has its line feed.
    pub(super) last: u64,
}

/// Finds the places at which a `range` of rows may be cut. Only quotes are looked at, so this
/// is much faster than reading the rows.
pub(super) fn borders(
    from: impl Read,
    range: Range<u64>,
    separator: u8,
    size: u64,
) -> Result<Borders> {
    let mut borders = Borders { cuts: Vec::new(), last: range.start };
    let mut quotes = Quotes::new(separator);
    let mut base = range.start;
    let mut target = base.saturating_add(size);
    LineReader::new(from.take(range.end - base)).blocks(|lines| {
        // Leave out a line feed that the reader has added.
        let block = &lines[..(range.end - base).min(lines.len() as u64) as usize];
        quotes.closed = 0;
        let mut start = 0;
        for end in memchr_iter(b'"', block).chain([block.len()]) {
            let outside = if quotes.is_open { &[] } else { &block[start..end] };
            let offset = base + start as u64;
            while let Some(rest) =
                outside.get(target.saturating_sub(offset + 1).min(end as u64) as usize..)
                && let Some(at) = memchr(b'\n', rest)
            {
                let cut = base + (end - rest.len() + at + 1) as u64;
                borders.cuts.push(cut);
                target = cut.saturating_add(size);
            }
            if let Some(at) = memrchr(b'\n', outside) {
                borders.last = offset + at as u64 + 1;
            }
            if end < block.len() {
                quotes.see(block, end);
            }
            start = end + 1;
        }
        check_count(borders.cuts.len())?;
        base += block.len() as u64;
        Ok(lines.len())
    })?;
    Ok(borders)
}
