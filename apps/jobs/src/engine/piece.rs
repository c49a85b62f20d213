//! A frozen range of one file, and how to turn its bytes into text.

use std::{
    fmt,
    fs::File,
    io::{self, Read, Seek as _, SeekFrom},
    ops::Range,
    path::Path,
};

use aether_tables::{Dialect, Encoding, Form, Hints, Quoting};
use flate2::read::MultiGzDecoder;
use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::xxh3_64;

use super::{CancellationToken, Result, check_cancel};
use crate::program::{Format, TaskError};

/// The number of leading bytes by which a file is recognized.
pub(super) const FINGERPRINT_BYTES: u64 = 4096;
/// A table's header must end within this number of bytes.
pub(super) const MAX_HEADER_BYTES: u64 = aether_tables::SAMPLE_BYTES as u64;

/// A range of a file. Its bytes are the file's up to the end of its header, and then the range's,
/// so each piece reads like a whole file.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Piece {
    #[n(0)] pub(super) name: String,
    #[n(1)] pub(super) range: Range<u64>,
    /// The size of the file when it was split.
    #[n(2)] pub(super) file_size: u64,
    #[n(3)] pub(super) fingerprint: u64,
    #[n(4)] pub(super) format: Format,
    #[n(5)] pub(super) compression: Option<Compression>,
    /// Whether the text isn't UTF-8, or ends its lines with carriage returns.
    #[n(6)] pub(super) needs_decoder: bool,
    #[n(7)] pub(super) table: Option<Table>,
    /// Whether a line that is still being written follows the range, and is left out.
    #[n(8)] pub(super) is_unfinished: bool,
    #[n(9)] pub(super) encoding: Option<Encoding>,
    /// The number of lines between the header and the range, if they were counted.
    #[n(10)] pub(super) lines_before: Option<u64>,
    /// Whether a command gets the file uncut and on its own, since it may have a header.
    #[cbor(n(11), default)] pub(super) is_alone: bool,
    /// What was assumed about the file. Only its first piece has this.
    #[n(12)] pub(super) note: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub(super) enum Compression {
    #[n(0)] Gzip,
    #[n(1)] Zstd,
}

/// The [`Form`] of a CSV file, which is detected once for all its pieces.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Table {
    #[n(0)] pub(super) separator: u8,
    /// The header row in the decoded text.
    #[n(1)] pub(super) header: Range<u64>,
    #[n(2)] pub(super) title_rows: u64,
    #[n(3)] pub(super) width: usize,
    /// The indices of the wanted columns.
    #[n(4)] pub(super) columns: Vec<usize>,
    #[n(5)] pub(super) decimal: Option<char>,
    #[cbor(n(6), default)] pub(super) quoting: Quoting,
    #[cbor(n(7), default)] pub(super) ends_at_cr: bool,
    /// Whether the mark is open, and a column that isn't read has a decimal comma.
    #[cbor(n(8), default)] pub(super) doubts_point: bool,
}

impl Table {
    pub(super) const fn dialect(&self) -> Dialect {
        let mut dialect = Dialect::new(self.separator, self.quoting);
        dialect.ends_at_cr = self.ends_at_cr;
        dialect
    }

    /// Returns the form, given the text up to the end of the header.
    pub(super) fn form(&self, top: &[u8], hints: &Hints) -> Form {
        Form::new(top, self.dialect(), self.header.start as usize..top.len(), hints)
    }
}

pub(super) fn read_start(from: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    from.take(limit).read_to_end(&mut start)?;
    Ok(start)
}

impl Piece {
    /// Returns the piece for all of a plain text.
    pub(super) fn text(name: &str, size: u64) -> Self {
        Self {
            name: name.to_owned(),
            range: 0..size,
            file_size: size,
            fingerprint: 0,
            format: Format::Text,
            compression: None,
            needs_decoder: false,
            table: None,
            is_unfinished: false,
            encoding: None,
            lines_before: None,
            is_alone: false,
            note: None,
        }
    }

    /// Whether the piece needs version 2 of the format of splits.
    pub(super) fn needs_version_2(&self) -> bool {
        self.table.as_ref().is_some_and(|table| {
            table.quoting != Quoting::Double || table.ends_at_cr || table.doubts_point
        })
    }

    /// Returns the number of the first line below the `top`, if it is known.
    pub(super) fn first_line(&self, top: &[u8]) -> Option<u64> {
        let before = self.lines_before.or((self.range.start == 0).then_some(0))?;
        before.checked_add(super::lines::count_lines(top) + 1).filter(|line| *line < 1 << 62)
    }

    pub(super) fn is_whole_file(&self) -> bool {
        self.range == (0..self.file_size)
    }

    pub(super) const fn len(&self) -> u64 {
        self.range.end.saturating_sub(self.range.start)
    }

    /// Returns the number of the file's first bytes that come before the range.
    pub(super) fn preamble(&self) -> u64 {
        self.table.as_ref().map_or(0, |table| table.header.end.min(self.range.start))
    }

    /// Opens the piece's bytes, unless the file has become another one.
    pub(super) fn open(&self, path: &Path) -> Result<impl Read + use<>> {
        let mut file = File::open(path)?;
        let start = read_start(&file, FINGERPRINT_BYTES.min(self.file_size))?;
        if xxh3_64(&start) != self.fingerprint || file.metadata()?.len() < self.range.end {
            let why = "file was rotated or rewritten during the job: run the job again";
            return Err(TaskError::permanent(why));
        }
        file.rewind()?;
        let preamble = read_start(&file, self.preamble().min(MAX_HEADER_BYTES))?;
        file.seek(SeekFrom::Start(self.range.start))?;
        Ok(io::Cursor::new(preamble).chain(file))
    }

    /// Limits a stream to the piece's bytes.
    pub(super) fn exactly<R: Read>(&self, from: R) -> Exact<R> {
        Exact(from.take(self.preamble().saturating_add(self.len())))
    }

    /// Decompresses and decodes the piece's bytes.
    pub(super) fn decode<'a>(
        &self,
        bytes: impl Read + 'a,
        cancel: &'a CancellationToken,
    ) -> Result<Decoded<'a>> {
        let mut text: Box<dyn Read> = match self.compression {
            None => Box::new(bytes),
            Some(Compression::Gzip) => Box::new(MultiGzDecoder::new(bytes)),
            Some(Compression::Zstd) => Box::new(zstd::Decoder::new(bytes)?),
        };
        if self.needs_decoder {
            text = Box::new(aether_tables::Decoder::new(text, self.encoding));
        }
        Ok(Decoded { text, cancel })
    }
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_whole_file() {
            true => f.write_str(&self.name),
            false => write!(f, "{} (bytes {} to {})", self.name, self.range.start, self.range.end),
        }
    }
}

/// A stream that fails if it ends early. Its errors aren't permanent.
pub(super) struct Exact<R>(io::Take<R>);

impl<R: Read> Read for Exact<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer) {
            Ok(0) if self.0.limit() > 0 && !buffer.is_empty() => {
                let why = format!("input was truncated: {} bytes are missing", self.0.limit());
                Err(io::Error::other(TaskError::new(why)))
            }
            read => read.map_err(|error| io::Error::new(error.kind(), TaskError::from(error))),
        }
    }
}

/// The text of a piece, which fails once the task is cancelled.
pub(super) struct Decoded<'a> {
    text: Box<dyn Read + 'a>,
    cancel: &'a CancellationToken,
}

impl Read for Decoded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        check_cancel(self.cancel).map_err(io::Error::other)?;
        self.text.read(buffer).map_err(|error| {
            let malformed = |error| TaskError::permanent(format!("can't decode the file: {error}"));
            io::Error::new(error.kind(), error.downcast().unwrap_or_else(malformed))
        })
    }
}
