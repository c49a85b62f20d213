//! Cuts large files, and packs small ones together.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Read as _, Seek as _, SeekFrom},
    time::Duration,
};

use aether_tables::{Dialect, MAX_FOOTNOTE_BYTES, Quoting, starts_with_rule};
use memchr::{memchr_iter, memrchr};

use super::{
    BUFFER_BYTES, CancellationToken, Result, SourceFile, Split, check_cancel,
    piece::{Piece, read_start},
    sniff::Sniffer,
    splits::check_count,
};
use crate::program::{Format, Map, Program, TaskError};

/// The maximum number of files in a split.
const MAX_PIECES: usize = 256;
/// The maximum total length of the names in a split.
const MAX_NAME_BYTES: usize = 16 << 10;
/// The assumed ratio of compression, for packing files together.
const COMPRESSION_RATIO: u64 = 4;
/// A file that hasn't changed for this long counts as finished.
const QUIET: Duration = Duration::from_secs(10);

/// Freezes the files' current lengths, and divides them into splits, in order.
///
/// With `may_grow`, a last line without a line feed is left out if its file changed in the last 10
/// seconds. The map reports that, and counts it as `unfinished lines`.
///
/// # Errors
/// A file can't be read or lacks a column, or there would be too many splits.
pub fn split(
    program: &Program,
    files: &[SourceFile],
    may_grow: bool,
    cancel: &CancellationToken,
) -> Result<Vec<Split>> {
    program.check().map_err(TaskError::permanent)?;
    let splitter = Splitter { program, may_grow, cancel };
    let mut splits: Vec<Split> = Vec::new();
    for file in files {
        check_cancel(cancel)?;
        for piece in splitter.pieces(file).map_err(|error| error.at(&file.name))? {
            match splits.last_mut() {
                Some(last) if splitter.has_room(last, &piece) => last.pieces.push(piece),
                _ => splits.push(Split { pieces: vec![piece] }),
            }
        }
        check_count(splits.len())?;
    }
    Ok(splits)
}

/// Where rows end in a file.
struct Borders {
    /// Ends of rows that are at least a split's size apart, and the lines from the header to each.
    cuts: Vec<(u64, Option<u64>)>,
    /// The end of the last row that has its line feed.
    last: u64,
}

struct Splitter<'a> {
    program: &'a Program,
    may_grow: bool,
    cancel: &'a CancellationToken,
}

impl Splitter<'_> {
    fn has_room(&self, split: &Split, piece: &Piece) -> bool {
        let pieces = split.pieces.iter().chain([piece]);
        let weight =
            |piece: &Piece| piece.len() * piece.compression.map_or(1, |_| COMPRESSION_RATIO);
        piece.format != Format::Whole
            && split.pieces[0].format != Format::Whole
            && split.pieces.len() < MAX_PIECES
            && pieces.clone().map(weight).sum::<u64>() <= self.program.split_size
            && pieces.map(|piece| piece.name.len()).sum::<usize>() <= MAX_NAME_BYTES
    }

    fn pieces(&self, source: &SourceFile) -> Result<Vec<Piece>> {
        let file = File::open(&source.path)?;
        let metadata = file.metadata()?;
        let sniffer = Sniffer { program: self.program, file: &file, cancel: self.cancel };
        let Some(mut whole) = sniffer.describe(Piece::text(&source.name, metadata.len()))? else {
            return Ok(Vec::new());
        };
        let is_growing =
            self.may_grow && !metadata.modified()?.elapsed().is_ok_and(|age| age > QUIET);
        let is_opaque =
            whole.format == Format::Whole || whole.compression.is_some() || whole.needs_decoder;
        if is_opaque || (!is_growing && (whole.is_alone || whole.len() <= self.program.split_size))
        {
            return Ok(vec![whole]);
        }
        let borders = match &whole.table {
            Some(table) => self.row_borders(&file, &whole, table.dialect(), table.header.end)?,
            // Reading all of it costs little beside parsing it, and gives the lines their numbers.
            None if matches!(self.program.map, Map::Columns(_)) => {
                self.row_borders(&file, &whole, Dialect::new(b',', Quoting::None), 0)?
            }
            None => self.line_borders(&file, whole.len())?,
        };
        let end = if is_growing { borders.last } else { whole.len() };
        let last_cut = self.last_cut(&file, &whole, end)?;
        let mut pieces = Vec::new();
        let mut start = 0;
        for (cut, lines) in
            borders.cuts.into_iter().filter(|(cut, _)| *cut < end && *cut <= last_cut)
        {
            pieces.push(Piece { range: start..cut, ..whole.clone() });
            start = cut;
            whole.lines_before = lines;
            whole.note = None;
        }
        pieces.push(Piece { range: start..end, is_unfinished: end < whole.len(), ..whole });
        Ok(pieces)
    }

    /// Returns the last place where a file may be cut. Only the piece in which a table ends can
    /// tell that the rows after that are footnotes.
    fn last_cut(&self, mut file: &File, whole: &Piece, end: u64) -> Result<u64> {
        if whole.is_alone || self.program.query.hints.end_at.is_some() {
            return Ok(0);
        } else if whole.table.is_none() || !matches!(self.program.map, Map::Columns(_)) {
            return Ok(end);
        }
        // The line endings before and after the footnotes don't count as theirs.
        let start =
            file.seek(SeekFrom::Start(end.saturating_sub(MAX_FOOTNOTE_BYTES as u64 + 2)))?;
        let tail = read_start(file, end - start)?;
        let rule = memchr_iter(b'\n', &tail).find(|at| starts_with_rule(&tail[at + 1..]));
        Ok(rule.map_or(end, |at| start + at as u64 + 1))
    }

    /// Reads the whole table: only what comes before a line feed tells whether it is in quotes.
    fn row_borders(
        &self,
        mut file: &File,
        whole: &Piece,
        dialect: Dialect,
        top: u64,
    ) -> Result<Borders> {
        file.seek(SeekFrom::Start(top))?;
        let text = whole.decode(file, self.cancel)?;
        let mut cuts = Vec::new();
        let last =
            dialect.cuts(text, whole.len() - top, self.program.split_size, |cut, lines| {
                cuts.push((top + cut, Some(lines)));
                check_count(cuts.len())
            })?;
        Ok(Borders { cuts, last: top + last })
    }

    /// Reads only around the cuts, and at the end.
    fn line_borders(&self, mut file: &File, size: u64) -> Result<Borders> {
        let mut cuts = Vec::new();
        let mut cut = 0;
        while size - cut > self.program.split_size {
            check_cancel(self.cancel)?;
            check_count(cuts.len())?;
            cut = file.seek(SeekFrom::Start(cut + self.program.split_size - 1))?;
            cut += BufReader::new(file.take(size - cut)).skip_until(b'\n')? as u64;
            cuts.push((cut, None));
        }
        let mut end = size;
        while end > 0 {
            let start = file.seek(SeekFrom::Start(end.saturating_sub(BUFFER_BYTES as u64)))?;
            if let Some(at) = memrchr(b'\n', &read_start(file, end - start)?) {
                return Ok(Borders { cuts, last: start + at as u64 + 1 });
            }
            end = start;
        }
        Ok(Borders { cuts, last: 0 })
    }
}
