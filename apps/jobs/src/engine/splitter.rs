//! Detects each file's format, cuts large files, and packs small ones together.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Read as _, Seek as _, SeekFrom},
    time::Duration,
};

use aether_tables::{Decimal, Layout};
use memchr::memrchr;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    BUFFER_BYTES, CancellationToken, Result, SourceFile, Split, check_cancel, json,
    piece::{Compression, FINGERPRINT_BYTES, MAX_HEADER_BYTES, Piece, Table, read_start},
    rows,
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
        let Some(whole) = self.describe(&file, Piece::text(&source.name, metadata.len()))? else {
            return Ok(Vec::new());
        };
        let is_growing =
            self.may_grow && !metadata.modified()?.elapsed().is_ok_and(|age| age > QUIET);
        let is_opaque =
            whole.format == Format::Whole || whole.compression.is_some() || whole.needs_decoder;
        if is_opaque || (!is_growing && whole.len() <= self.program.split_size) {
            return Ok(vec![whole]);
        }
        let borders = match &whole.table {
            Some(table) => self.row_borders(&file, &whole, table)?,
            None => self.line_borders(&file, whole.len())?,
        };
        let end = if is_growing { borders.last } else { whole.len() };
        let mut pieces = Vec::new();
        let mut start = 0;
        for cut in borders.cuts.into_iter().filter(|cut| *cut < end) {
            pieces.push(Piece { range: start..cut, ..whole.clone() });
            start = cut;
        }
        pieces.push(Piece { range: start..end, is_unfinished: end < whole.len(), ..whole });
        Ok(pieces)
    }

    /// Fills in what a file's name and first bytes tell. Returns `None` if the file is empty.
    fn describe(&self, mut file: &File, mut piece: Piece) -> Result<Option<Piece>> {
        let start = read_start(file, FINGERPRINT_BYTES.min(piece.file_size))?;
        piece.fingerprint = xxh3_64(&start);
        let format = self.program.format.or_else(|| format_by_name(&piece.name, &self.program.map));
        if format == Some(Format::Whole) {
            return Ok(Some(Piece { format: Format::Whole, ..piece }));
        }
        piece.compression = compression(&start)?;
        if format == Some(Format::Text) {
            return Ok((!start.is_empty()).then_some(piece));
        }
        let mut read_text = |piece: &Piece| -> Result<Vec<u8>> {
            file.rewind()?;
            Ok(read_start(piece.decode(piece.exactly(file), self.cancel)?, MAX_HEADER_BYTES)?)
        };
        let mut text = read_text(&piece)?;
        piece.needs_decoder = aether_tables::needs_decoder(&text).map_err(TaskError::permanent)?;
        if piece.needs_decoder {
            text = read_text(&piece)?;
        }
        let first = json::without_mark(&text).trim_ascii_start().first();
        if first.is_none() && (text.len() as u64) < MAX_HEADER_BYTES {
            return Ok(None);
        }
        piece.format =
            format.unwrap_or(if first == Some(&b'{') { Format::JsonLines } else { Format::Csv });
        if piece.format == Format::Csv {
            piece.table = Some(self.table(&text)?);
        }
        Ok(Some(piece))
    }

    fn table(&self, start: &[u8]) -> Result<Table> {
        let wanted = match &self.program.map {
            Map::Columns(columns) => columns,
            _ => &Default::default(),
        };
        let layout = Layout::detect(start, &wanted.names()).map_err(TaskError::permanent)?;
        if layout.header.end as u64 >= MAX_HEADER_BYTES {
            return Err(TaskError::permanent(format!(
                "header too long: the limit is {MAX_HEADER_BYTES} bytes; is a quote never closed?"
            )));
        }
        let proved = layout.decimal(start, &layout.columns[wanted.by.len()..]);
        let proved = proved.map(|decimal| if decimal == Decimal::Comma { ',' } else { '.' });
        Ok(Table {
            separator: layout.separator,
            header: layout.header.start as u64..layout.header.end as u64,
            title_rows: layout.title_rows as u64,
            width: layout.width,
            columns: layout.columns,
            decimal: wanted.decimal.or(proved),
        })
    }

    /// Reads the whole table: only what comes before a line feed tells whether it is in quotes.
    fn row_borders(&self, mut file: &File, whole: &Piece, table: &Table) -> Result<rows::Borders> {
        file.seek(SeekFrom::Start(table.header.end))?;
        let text = whole.decode(file, self.cancel)?;
        rows::borders(text, table.header.end..whole.len(), table.separator, self.program.split_size)
    }

    /// Reads only around the cuts, and at the end.
    fn line_borders(&self, mut file: &File, size: u64) -> Result<rows::Borders> {
        let mut cuts = Vec::new();
        let mut cut = 0;
        while size - cut > self.program.split_size {
            check_cancel(self.cancel)?;
            check_count(cuts.len())?;
            cut = file.seek(SeekFrom::Start(cut + self.program.split_size - 1))?;
            cut += BufReader::new(file.take(size - cut)).skip_until(b'\n')? as u64;
            cuts.push(cut);
        }
        let mut end = size;
        while end > 0 {
            let start = file.seek(SeekFrom::Start(end.saturating_sub(BUFFER_BYTES as u64)))?;
            if let Some(at) = memrchr(b'\n', &read_start(file, end - start)?) {
                return Ok(rows::Borders { cuts, last: start + at as u64 + 1 });
            }
            end = start;
        }
        Ok(rows::Borders { cuts, last: 0 })
    }
}

/// Returns the format in which a map reads a file, or `None` if the contents decide.
fn format_by_name(name: &str, map: &Map) -> Option<Format> {
    let name = name.to_ascii_lowercase();
    let is_suffix = |part: &str| matches!(part, "gz" | "zst") || part.parse::<u32>().is_ok();
    let extension = name.rsplit('.').find(|part| !is_suffix(part)).unwrap_or_default();
    match (map, extension) {
        (Map::Columns(_) | Map::Command(_), "csv") => Some(Format::Csv),
        (Map::Columns(_), "json" | "jsonl" | "ndjson") => Some(Format::JsonLines),
        (Map::Columns(_), _) => None,
        (Map::Command(_), "parquet") => Some(Format::Whole),
        _ => Some(Format::Text),
    }
}

/// Recognizes compressed files, including those that would otherwise be misread as lines.
fn compression(start: &[u8]) -> Result<Option<Compression>> {
    let unsupported = match start {
        [0x1f, 0x8b, ..] => return Ok(Some(Compression::Gzip)),
        // The second is a skippable frame, with which pzstd starts.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            return Ok(Some(Compression::Zstd));
        }
        [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => "xz",
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => "bzip2",
        [0x04, 0x22, 0x4d, 0x18, ..] => "lz4",
        [b'P', b'K', 3, 4, ..] => "zip or xlsx",
        _ => return Ok(None),
    };
    Err(TaskError::permanent(format!(
        "can't read {unsupported} files: convert it to text, gzip or zstd, or pass it to a \
         command with --format whole"
    )))
}
