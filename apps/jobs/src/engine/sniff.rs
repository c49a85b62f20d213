//! Decides each file's format and form, once for all its pieces.
//!
//! A job can't know whether a command expects a header. If a `.csv` starts with numbers, or a table
//! of another name starts with words, the command gets that file uncut and on its own, which is
//! right in both cases.
//!
//! Lines of CSV end in LF, CRLF or CR. Files with CR, in UTF-16 or read with `--encoding` are not
//! cut. For a command, the header is the first row with several cells.

use std::{fs::File, io::Seek as _};

use aether_tables::{
    Decimal, Evidence, FirstRow, Form, Hints, binary_format, needs_decoder, scan::without_mark,
};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    CancellationToken, Result,
    piece::{Compression, FINGERPRINT_BYTES, MAX_HEADER_BYTES, Piece, Table, read_start},
    selector::numeric_columns,
};
use crate::{
    json,
    program::{Format, Map, Program, TaskError},
};

/// How much of a command's text is looked at, to see whether it is a table.
const GLANCE_BYTES: u64 = 32 << 10;
const UNCUT: &str = "not cut, since its first row may be a header: pass --format csv to give each \
                     split that row, or --format text if it is data";
const CUT_AS_LINES: &str = "assumed --format text: the first row is data, and no header";

pub(super) struct Sniffer<'a> {
    pub(super) program: &'a Program,
    pub(super) file: &'a File,
    pub(super) cancel: &'a CancellationToken,
}

impl Sniffer<'_> {
    /// Fills in what a file's name and first bytes tell. Returns `None` if the file is empty.
    pub(super) fn describe(&self, mut piece: Piece) -> Result<Option<Piece>> {
        let start = read_start(self.file, FINGERPRINT_BYTES.min(piece.file_size))?;
        piece.fingerprint = xxh3_64(&start);
        let format = self.format(&piece.name, &start)?;
        if format == Some(Format::Whole) {
            return Ok(Some(Piece { format: Format::Whole, ..piece }));
        }
        piece.compression = compression(&start)?;
        piece.encoding = self.program.query.hints.encoding;
        piece.needs_decoder = piece.encoding.is_some();
        if format == Some(Format::Text) {
            self.look_for_header(&mut piece);
            return Ok((!start.is_empty()).then_some(piece));
        }
        let mut text = self.text(&piece, MAX_HEADER_BYTES)?;
        if !piece.needs_decoder && binary_format(&text).is_none() && needs_decoder(&text)? {
            piece.needs_decoder = true;
            text = self.text(&piece, MAX_HEADER_BYTES)?;
        }
        if without_mark(&text).trim_ascii().is_empty() && (text.len() as u64) < MAX_HEADER_BYTES {
            return Ok(None);
        }
        let may_be_json =
            matches!(self.program.map, Map::Columns(_)) && format != Some(Format::Csv);
        if may_be_json && json::is_array(without_mark(&text)) {
            let why = "the file is one JSON array: make lines of it, as by jq -c '.[]'";
            return Err(TaskError::permanent(why));
        }
        piece.format = format.unwrap_or_else(|| self.format_by_content(&piece.name, &text));
        if piece.format == Format::Csv {
            self.describe_table(&mut piece, &text)?;
        }
        Ok(Some(piece))
    }

    fn text(&self, piece: &Piece, limit: u64) -> Result<Vec<u8>> {
        let mut file = self.file;
        file.rewind()?;
        Ok(read_start(piece.decode(piece.exactly(file), self.cancel)?, limit)?)
    }

    /// Returns the format in which the map reads a file, or `None` if its text decides.
    fn format(&self, name: &str, start: &[u8]) -> Result<Option<Format>> {
        let is_parquet = binary_format(start) == Some("Parquet");
        Ok(match (&self.program.map, &*extension(name)) {
            _ if self.program.format.is_some() => self.program.format,
            (Map::Command(_), ending) if is_parquet || ending == "parquet" => Some(Format::Whole),
            _ if is_parquet => {
                let why = "the file is Parquet, not text: read it with a --map such as duckdb";
                return Err(TaskError::permanent(why));
            }
            (Map::Columns(_), _) => None,
            (Map::Command(_), "csv") => Some(Format::Csv),
            _ if self.program.query.hints.describes_rows() => Some(Format::Csv),
            _ => Some(Format::Text),
        })
    }

    fn detect(&self, text: &[u8]) -> Result<Form> {
        Ok(Form::detect(text, &self.program.wanted_columns(), &self.program.query.hints)?)
    }

    /// Tells CSV from JSON Lines, which may begin with lines that aren't JSON.
    fn format_by_content(&self, name: &str, text: &[u8]) -> Format {
        let lines = without_mark(text).split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        let lines: Vec<_> = lines.filter(|line| !line.is_empty()).take(100).collect();
        let objects = lines.iter().filter(|line| matches!(line, [b'{', .., b'}'])).count();
        let ending = extension(name);
        let may_be_json = objects > 0
            || matches!(lines[..], [[b'{', ..], ..])
            || matches!(&*ending, "json" | "jsonl" | "ndjson");
        // An array of strings in an object can pass for a header.
        let is_header =
            |form: Form| !matches!(text[form.header].trim_ascii(), [b'{' | b'[', .., b'}' | b']']);
        let is_json =
            may_be_json && (objects == lines.len() || !self.detect(text).is_ok_and(is_header));
        if is_json { Format::JsonLines } else { Format::Csv }
    }

    /// Whether a command reads the file, and nobody has said if it has a header.
    fn guesses_header(&self) -> bool {
        matches!(self.program.map, Map::Command(_))
            && self.program.format.is_none()
            && self.program.query.hints.header_line.is_none()
    }

    fn is_large(&self, piece: &Piece) -> bool {
        piece.len() > self.program.split_size && piece.compression.is_none() && !piece.needs_decoder
    }

    /// Lets a command read the file as it would without a job, which is right with or without a
    /// header.
    fn leave_alone(&self, piece: &mut Piece) {
        piece.is_alone = true;
        piece.note = self.is_large(piece).then(|| UNCUT.into());
    }

    /// Checks whether a command's text is a table after all.
    fn look_for_header(&self, piece: &mut Piece) {
        if !self.guesses_header() {
            return;
        }
        // The map reports a file that can't be read.
        let mut text = self.text(piece, GLANCE_BYTES).unwrap_or_default();
        if text.len() as u64 == GLANCE_BYTES {
            text.truncate(memchr::memrchr(b'\n', &text).unwrap_or(0));
        }
        let Ok(form) = Form::detect(&text, &[], &Hints::NONE) else { return };
        let is_named = matches!(&*extension(&piece.name), "tsv" | "tab" | "psv");
        match form.first_row() {
            _ if !is_named && !form.is_regular(&text) => {}
            FirstRow::Names => self.leave_alone(piece),
            FirstRow::Other if !is_named => {}
            _ => piece.note = self.is_large(piece).then(|| CUT_AS_LINES.into()),
        }
    }

    fn describe_table(&self, piece: &mut Piece, text: &[u8]) -> Result<()> {
        let form = self.detect(text)?;
        let has_columns = matches!(self.program.map, Map::Columns(_));
        // A command may have its own idea of quotes.
        if has_columns || form.header.end as u64 >= MAX_HEADER_BYTES {
            form.check_header(text)?;
        }
        let times = self.program.query.times().map_err(TaskError::permanent)?;
        for condition in &self.program.query.conditions {
            condition.test(&times).check_header(&form.names).map_err(TaskError::permanent)?;
        }
        let mut guesses = form.guesses(&self.program.query.hints);
        let mut decimal = self.program.decimal();
        let mut doubts_point = false;
        if decimal.is_none() {
            let numeric = numeric_columns(self.program)?.into_iter().map(|at| form.columns[at]);
            match form.evidence(text, &Vec::from_iter(numeric)) {
                Evidence::Proves(mark) => decimal = Some(mark),
                Evidence::Ambiguous => doubts_point = form.has_decimal_comma(text),
                Evidence::None => {}
            }
            guesses.extend((decimal == Some(Decimal::Comma)).then(|| "--decimal comma".into()));
        }
        if self.guesses_header() && form.first_row() != FirstRow::Names {
            self.leave_alone(piece);
        }
        if !guesses.is_empty() {
            piece.note.get_or_insert(format!("assumed {}", guesses.join(" ")));
        }
        piece.table = Some(Table {
            separator: form.dialect.separator,
            header: form.header.start as u64..form.header.end as u64,
            title_rows: form.title_rows as u64,
            width: form.names.len(),
            columns: form.columns,
            decimal: decimal.map(|mark| if mark == Decimal::Comma { ',' } else { '.' }),
            quoting: form.dialect.quoting,
            ends_at_cr: form.dialect.ends_at_cr,
            doubts_point,
        });
        Ok(())
    }
}

/// Returns a name's ending in lower case, before those of compression and rotation.
fn extension(name: &str) -> String {
    let name = name.to_ascii_lowercase();
    let is_suffix = |part: &str| matches!(part, "gz" | "zst") || part.parse::<u32>().is_ok();
    name.rsplit('.').find(|part| !is_suffix(part)).unwrap_or_default().to_owned()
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
