//! Turns the outputs of a job's last phase into one text.

use std::{
    cmp::Ordering,
    collections::{BinaryHeap, binary_heap::PeekMut},
    io::{self, BufReader, Write},
};

use super::{
    BUFFER_BYTES, CancellationToken, ReadAt, Result,
    lines::{LineReader, LineWriter},
    merging::{Merger, open_runs},
    partitions::Run,
};
use crate::program::Layout;

impl Layout {
    /// Writes some parts as one text.
    pub(crate) fn write(self, parts: &[&dyn ReadAt], out: &mut dyn Write) -> io::Result<()> {
        let cancel = &CancellationToken::new();
        let mut texts = parts.iter().map(|part| Run::whole(*part, cancel));
        match self {
            Self::Pieces => texts.try_for_each(|text| {
                io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, text), out).map(drop)
            })?,
            Self::Partitions => merge_texts(texts, out).map_err(io::Error::other)?,
            Self::Runs => merge_runs(parts, cancel, out).map_err(io::Error::other)?,
        }
        out.flush()
    }
}

fn merge_runs(
    parts: &[&dyn ReadAt],
    cancel: &CancellationToken,
    out: &mut dyn Write,
) -> Result<()> {
    let mut out = LineWriter::new(out);
    Merger::new(&open_runs(parts, 0, 1, cancel)?)?.for_each(|line| Ok(out.write(line)?))?;
    Ok(out.finish().map(drop)?)
}

fn merge_texts<'a>(texts: impl Iterator<Item = Run<'a>>, out: &mut dyn Write) -> Result<()> {
    let mut heap = BinaryHeap::new();
    for mut lines in texts.map(LineReader::new) {
        if lines.advance()? {
            heap.push(Text(Box::new(lines)));
        }
    }
    let mut out = LineWriter::new(out);
    while let Some(mut least) = heap.peek_mut() {
        out.write(least.0.line())?;
        if !least.0.advance()? {
            PeekMut::pop(least);
        }
    }
    Ok(out.finish().map(drop)?)
}

/// A text that is being merged. The one with the least line is the greatest.
struct Text<'a>(Box<LineReader<Run<'a>>>);

impl Ord for Text<'_> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        other.0.line().cmp(self.0.line())
    }
}

impl PartialOrd for Text<'_> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Text<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Text<'_> {}
