//! Decoding of text files: as their byte order mark says, else as the user says, else as UTF-8.

use std::{
    fmt,
    fs::File,
    io::{self, BufReader, Cursor, Read, Seek as _, Write as _},
};

use encoding_rs::{DecoderResult, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use minicbor::{Decode, Encode};

use crate::{
    binary,
    error::{Error, sanitize},
    scan::count_lines,
};

/// The number of bytes per read.
const CHUNK: u64 = 64 << 10;

/// The encoding of a text without a byte order mark, if it isn't UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Encoding {
    /// The Windows "ANSI" code page of Western Europe and America; a superset of Latin-1.
    #[n(0)] Windows1252,
    /// UTF-16, little endian.
    #[n(1)] Utf16Le,
    /// UTF-16, big endian.
    #[n(2)] Utf16Be,
}

/// An error or warning about a text, at or after the byte offset `at`.
#[derive(Debug)]
pub(crate) struct Diagnostic {
    at: u64,
    pub(crate) why: String,
}

impl Diagnostic {
    pub(crate) fn new(at: u64, why: impl Into<String>) -> Self {
        Self { at, why: why.into() }
    }
}

/// A temporary copy of a text, in UTF-8 without a byte-order mark. The text is read several times
/// and fully validated before the import, so it must not change in between.
#[derive(Debug)]
pub struct Text(File);

impl Text {
    /// Copies a text, through a [`Decoder`].
    ///
    /// # Errors
    /// The input can't be read or copied, or is not text in that encoding.
    pub fn copy(from: impl Read, given: Option<Encoding>) -> Result<Self, Error> {
        let mut file = tempfile::tempfile().map_err(Error::TempFile)?;
        let mut decoder = Decoder::new(from, given);
        while let Some(text) = decoder.next_chunk()? {
            file.write_all(text.as_bytes())?;
        }
        Ok(Self(file))
    }

    /// Returns the size of the decoded text, in bytes.
    ///
    /// # Errors
    /// The temporary copy can't be accessed.
    pub fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    /// Returns a reader from the start. Readers share the file position, so use one at a time.
    ///
    /// # Errors
    /// The temporary copy can't be accessed.
    pub fn reader(&self) -> io::Result<BufReader<&File>> {
        (&self.0).rewind()?;
        Ok(BufReader::new(&self.0))
    }

    /// Returns an [`Error::InvalidLine`] for the line at a byte offset, such as an
    /// [entry's](crate::Entry::offset). Moves the file position, so discard any reader afterwards.
    pub fn error_at(&self, offset: u64, message: &str) -> Error {
        match self.line(offset) {
            Ok(line) => Error::InvalidLine { line, message: sanitize(message) },
            Err(error) => error.into(),
        }
    }

    /// Converts a diagnostic to an error.
    pub(crate) fn error(&self, Diagnostic { at, why }: &Diagnostic) -> Error {
        self.error_at(*at, why)
    }

    /// Formats a diagnostic as a warning, with its line number.
    pub(crate) fn warning(&self, Diagnostic { at, why }: &Diagnostic) -> io::Result<String> {
        Ok(format!("line {}: {}", self.line(*at)?, sanitize(why)))
    }

    /// Returns the number of the line at a byte offset, skipping any empty lines there.
    fn line(&self, at: u64) -> io::Result<u64> {
        let mut line = 1;
        for (place, byte) in (0_u64..).zip(self.reader()?.bytes()) {
            match byte? {
                b'\n' => line += 1,
                b'\r' => {}
                _ if place >= at => break,
                _ => {}
            }
        }
        Ok(line)
    }
}

/// Reads a text as UTF-8 without a byte-order mark, and with line feeds if it has only carriage
/// returns.
pub struct Decoder<R> {
    from: R,
    /// `None` after the end of the text.
    decoder: Option<encoding_rs::Decoder>,
    is_at_start: bool,
    has_mark: bool,
    /// Whether all bytes so far are ASCII.
    is_ascii: bool,
    decoded: Cursor<String>,
    line: u64,
    has_only_cr: bool,
}

impl<R> fmt::Debug for Decoder<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder").field("line", &self.line).finish_non_exhaustive()
    }
}

impl<R: Read> Decoder<R> {
    /// Decodes as the text's byte order mark says, or else with the `given` encoding, or as UTF-8.
    pub fn new(from: R, given: Option<Encoding>) -> Self {
        let encoding = match given {
            None => UTF_8,
            Some(Encoding::Windows1252) => WINDOWS_1252,
            Some(Encoding::Utf16Le) => UTF_16LE,
            Some(Encoding::Utf16Be) => UTF_16BE,
        };
        Self {
            from,
            decoder: Some(encoding.new_decoder()),
            is_at_start: true,
            has_mark: false,
            is_ascii: true,
            decoded: Cursor::default(),
            line: 1,
            has_only_cr: false,
        }
    }

    fn next_chunk(&mut self) -> Result<Option<String>, Error> {
        let Some(decoder) = &mut self.decoder else { return Ok(None) };
        let mut bytes = Vec::new();
        let is_last = self.from.by_ref().take(CHUNK).read_to_end(&mut bytes)? == 0;
        let room = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
        let mut text = String::with_capacity(room.expect("a chunk is small"));
        let (result, read) =
            decoder.decode_to_string_without_replacement(&bytes, &mut text, is_last);
        if std::mem::take(&mut self.is_at_start) {
            binary::refuse_known(&bytes)?;
            if starts_with_nul(text.as_bytes()) {
                return Err(Error::UnmarkedUtf16);
            }
            self.has_only_cr = has_only_cr(text.as_bytes());
            self.has_mark = encoding_rs::Encoding::for_bom(&bytes).is_some();
        }
        if self.is_ascii && !bytes.is_ascii() {
            self.is_ascii = false;
            if decoder.encoding() == WINDOWS_1252 && has_utf8_letters(&bytes) {
                return Err(Error::NotWindows1252);
            }
        }
        if self.has_only_cr {
            text = text.replace('\r', "\n");
        }
        self.line += count_lines(text.as_bytes());
        if result != DecoderResult::InputEmpty {
            let line = self.line;
            return Err(if decoder.encoding() != UTF_8 {
                Error::InvalidUtf16 { line }
            } else if self.has_mark {
                Error::InvalidMarkedUtf8 { line }
            } else {
                Error::InvalidUtf8 { line, excerpt: excerpt(&bytes, read.saturating_sub(1)) }
            });
        }
        if is_last {
            self.decoder = None;
        }
        Ok(Some(text))
    }
}

impl<R: Read> Read for Decoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.position() == self.decoded.get_ref().len() as u64 {
            match self.next_chunk() {
                Ok(Some(text)) => self.decoded = Cursor::new(text),
                Ok(None) => break,
                Err(Error::Io(error)) => return Err(error),
                Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
            }
        }
        self.decoded.read(buffer)
    }
}

/// Whether a text that starts with these bytes needs a [`Decoder`] before it can be cut at line
/// feeds.
///
/// # Errors
/// The file is a workbook.
pub fn needs_decoder(start: &[u8]) -> Result<bool, Error> {
    binary::refuse_workbook(start)?;
    let is_utf8 = encoding_rs::Encoding::for_bom(start).is_none_or(|(marked, _)| marked == UTF_8);
    Ok(!is_utf8 || starts_with_nul(start) || has_only_cr(start))
}

/// Whether a chunk is UTF-8 beyond ASCII, up to a letter that its end may cut. Windows-1252 would
/// read that without an error, and garble it.
fn has_utf8_letters(chunk: &[u8]) -> bool {
    let valid = match str::from_utf8(chunk) {
        Ok(_) => chunk.len(),
        Err(error) if error.error_len().is_none() => error.valid_up_to(),
        Err(_) => 0,
    };
    !chunk[..valid].is_ascii()
}

/// Whether a text begins as UTF-16 without a byte order mark does. That is valid UTF-8, but has a
/// NUL beside each ASCII letter.
pub fn starts_with_nul(text: &[u8]) -> bool {
    matches!(text, [0, 1..=u8::MAX, ..] | [1..=u8::MAX, 0, ..])
}

/// Old Mac programs end lines with a lone CR; elsewhere CR is part of CRLF.
fn has_only_cr(start: &[u8]) -> bool {
    start.contains(&b'\r') && !start.contains(&b'\n')
}

/// Returns the text around the invalid UTF-8 at offset `at`, as Windows-1252.
fn excerpt(bytes: &[u8], at: usize) -> String {
    let (before, after) = bytes.split_at(at.min(bytes.len()));
    let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r' | 0);
    let begin = before.iter().rposition(is_end).map_or(0, |end| end + 1).max(at.max(20) - 20);
    let end = at + after.iter().take(20).position(is_end).unwrap_or(after.len().min(20));
    sanitize(&WINDOWS_1252.decode_without_bom_handling(&bytes[begin..end]).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied(bytes: &[u8], given: Option<Encoding>) -> Result<String, String> {
        let text = Text::copy(bytes, given).map_err(|error| error.to_string())?;
        let mut found = String::new();
        text.reader().unwrap().read_to_string(&mut found).unwrap();
        Ok(found)
    }

    #[test]
    fn a_text_is_the_same_in_every_encoding() {
        let text = "key;value\nZoë 👩‍🔬;36\n".repeat(10_000);
        let wide: Vec<u16> = text.encode_utf16().collect();
        let little: Vec<u8> = wide.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<u8> = wide.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        for (mark, bytes, encoding) in [
            (&[0xef, 0xbb, 0xbf][..], text.as_bytes(), None),
            (&[0xff, 0xfe], &little, Some(Encoding::Utf16Le)),
            (&[0xfe, 0xff], &big, Some(Encoding::Utf16Be)),
        ] {
            assert!(copied(bytes, encoding).unwrap() == text, "{encoding:?}");
            for given in [None, Some(Encoding::Windows1252)] {
                assert!(copied(&[mark, bytes].concat(), given).unwrap() == text, "{mark:?}");
            }
        }
        for unmarked in [little, big] {
            assert!(copied(&unmarked, None).unwrap_err().contains("--encoding utf-16le"));
        }
        assert_eq!(copied(b"a\rb\r", None).unwrap(), "a\nb\n");
        assert_eq!(copied(b"a\r\n\"b\rc\"\r\n", None).unwrap(), "a\r\n\"b\rc\"\r\n");
        assert_eq!(copied(b"", None).unwrap(), "");
    }

    #[test]
    fn invalid_utf_8_is_refused_with_its_line() {
        let bytes = b"key,value\nada,36\nZo\xeb,\x80 12\n";
        let wrong = copied(bytes, None).unwrap_err();
        assert!(wrong.contains("line 3") && wrong.contains("if `Zoë,€ 12` looks right"), "{wrong}");
        let found = copied(bytes, Some(Encoding::Windows1252)).unwrap();
        assert_eq!(found, "key,value\nada,36\nZoë,€ 12\n");
        let late = format!("{}Zoë", "x".repeat(CHUNK as usize - 3));
        assert!(copied(late.as_bytes(), None).unwrap() == late);
        assert!(copied(b"PK\x03\x04", None).unwrap_err().contains("save the sheet"));
        assert!(copied(b"cut off \xc3", None).is_err());
        assert!(copied(b"\xff\xfea\0\n\0b", None).is_err());
    }

    #[test]
    fn a_flag_that_contradicts_the_text_is_refused() {
        let given = Some(Encoding::Windows1252);
        for lines in [0, CHUNK as usize] {
            let text = format!("{}Köln", "\n".repeat(lines));
            assert!(copied(text.as_bytes(), given).unwrap_err().contains("leave out --encoding"));
        }
        assert_eq!(copied(b"Zo\xeb", given).unwrap(), "Zoë");
        let mixed = copied(b"\xef\xbb\xbfa\nK\xf6ln", given).unwrap_err();
        assert!(mixed.contains("line 2") && mixed.contains("byte order mark"), "{mixed}");
    }

    #[test]
    fn a_line_is_found_by_its_place() {
        let text = Text::copy(&b"a\r\nb\n\n\r\nc"[..], None).unwrap();
        let lines = [0, 1, 2, 3, 5, 6, 8].map(|at| text.line(at).unwrap());
        assert_eq!(lines, [1, 2, 2, 2, 5, 5, 5]);
    }
}
