//! Decoding of text files, whichever program saved them.

use std::{
    fs::File,
    io::{self, BufReader, Cursor, Read, Seek as _, Write as _},
    str::from_utf8,
};

use minicbor::{Decode, Encode};

use crate::{
    binary,
    error::{Error, sanitize},
    scan::count_lines,
};

/// The number of bytes per read.
const CHUNK: u64 = 64 << 10;

/// A text encoding that can't be detected from the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum Encoding {
    /// The Windows "ANSI" code page of Western Europe and America; a superset of Latin-1.
    #[n(0)] Windows1252,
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
    /// Copies a text, decoding it with the detected encoding or else the `given` one.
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
#[derive(Debug)]
pub struct Decoder<R> {
    from: R,
    given: Option<Encoding>,
    charset: Option<Charset>,
    undecoded: Vec<u8>,
    decoded: Cursor<String>,
    line: u64,
    has_only_cr: bool,
}

impl<R: Read> Decoder<R> {
    /// Decodes with the detected encoding, or else the `given` one.
    pub const fn new(from: R, given: Option<Encoding>) -> Self {
        Self {
            from,
            given,
            charset: None,
            undecoded: Vec::new(),
            decoded: Cursor::new(String::new()),
            line: 1,
            has_only_cr: false,
        }
    }

    fn next_chunk(&mut self) -> Result<Option<String>, Error> {
        let bytes = &mut self.undecoded;
        let is_last = self.from.by_ref().take(CHUNK).read_to_end(bytes)? == 0;
        if bytes.is_empty() {
            return Ok(None);
        }
        let charset = match self.charset {
            Some(charset) => charset,
            None => Charset::detect(bytes, self.given)?,
        };
        let charset = *self.charset.insert(charset.settle(bytes, is_last));
        let mut text = String::new();
        let Some(used) = charset.decode(bytes, is_last, &mut text) else {
            let line = self.line + count_lines(text.as_bytes());
            if let Charset::Utf16 { .. } = charset {
                return Err(Error::InvalidUtf16 { line });
            }
            return Err(invalid_utf8(bytes, line, text.len()));
        };
        self.has_only_cr |= self.line == 1 && has_only_cr(text.as_bytes());
        if self.has_only_cr {
            text = text.replace('\r', "\n");
        }
        self.line += count_lines(text.as_bytes());
        bytes.drain(..used);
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
    let charset = Charset::detect(&mut start[..start.len().min(4)].to_vec(), None)?;
    Ok(charset != Charset::Utf8 || has_only_cr(start))
}

/// Old Mac programs end lines with a lone CR; elsewhere CR is part of CRLF.
fn has_only_cr(start: &[u8]) -> bool {
    start.contains(&b'\r') && !start.contains(&b'\n')
}

/// A character encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Charset {
    Utf8,
    Utf16 {
        is_big: bool,
    },
    /// Windows-1252 was given, but all text so far is ASCII, so it may yet turn out to be UTF-8.
    Ascii,
    Windows1252,
}

impl Charset {
    /// Detects the encoding from the first bytes, and strips the byte-order mark, if any.
    fn detect(bytes: &mut Vec<u8>, given: Option<Encoding>) -> Result<Self, Error> {
        binary::refuse_known(bytes)?;
        let (charset, mark) = match bytes[..] {
            [0xef, 0xbb, 0xbf, ..] => (Self::Utf8, 3),
            [0xff, 0xfe, ..] => (Self::Utf16 { is_big: false }, 2),
            [0xfe, 0xff, ..] => (Self::Utf16 { is_big: true }, 2),
            // UTF-16 without a byte-order mark: the text never starts with NUL, and usually starts
            // with an ASCII letter.
            [1..=u8::MAX, 0, ..] => (Self::Utf16 { is_big: false }, 0),
            [0, 1..=u8::MAX, ..] => (Self::Utf16 { is_big: true }, 0),
            [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
                return Err(Error::Workbook);
            }
            _ if given == Some(Encoding::Windows1252) => (Self::Ascii, 0),
            _ => (Self::Utf8, 0),
        };
        bytes.drain(..mark);
        Ok(charset)
    }

    /// Chooses between UTF-8 and Windows-1252 at the first bytes that differ in them.
    fn settle(self, bytes: &[u8], is_last: bool) -> Self {
        if self != Self::Ascii {
            return self;
        }
        match self.decode(bytes, is_last, &mut String::new()) {
            Some(used) if bytes[..used].is_ascii() => self,
            Some(_) => Self::Utf8,
            None => Self::Windows1252,
        }
    }

    /// Decodes `bytes` into `text` and returns the number consumed: the last character may be
    /// incomplete. Returns `None` if the bytes are invalid in this encoding.
    fn decode(self, bytes: &[u8], is_last: bool, text: &mut String) -> Option<usize> {
        match self {
            Self::Utf8 | Self::Ascii => {
                let (used, is_whole) = match from_utf8(bytes) {
                    Ok(all) => (all.len(), true),
                    Err(error) => (error.valid_up_to(), error.error_len().is_none() && !is_last),
                };
                text.push_str(from_utf8(&bytes[..used]).unwrap_or_default());
                is_whole.then_some(used)
            }
            Self::Utf16 { is_big } => {
                let read = if is_big { u16::from_be_bytes } else { u16::from_le_bytes };
                let (pairs, rest) = bytes.as_chunks::<2>();
                let mut units: Vec<u16> = pairs.iter().map(|pair| read(*pair)).collect();
                if !is_last && units.last().is_some_and(|last| (0xd800..0xdc00).contains(last)) {
                    units.pop();
                }
                text.push_str(&String::from_utf16(&units).ok()?);
                (!is_last || rest.is_empty()).then_some(2 * units.len())
            }
            Self::Windows1252 => {
                text.extend(bytes.iter().copied().map(windows_1252));
                Some(bytes.len())
            }
        }
    }
}

/// Decodes a byte of Windows-1252, which equals Latin-1 except for 0x80 to 0x9f.
pub(crate) fn windows_1252(byte: u8) -> char {
    const OTHERS: [char; 32] = [
        '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž',
        '\u{8f}', '\u{90}', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}',
        'ž', 'Ÿ',
    ];
    match byte {
        0x80..=0x9f => OTHERS[usize::from(byte - 0x80)],
        _ => char::from(byte),
    }
}

/// Returns an error that shows the text around the invalid UTF-8 at offset `at`.
fn invalid_utf8(bytes: &[u8], line: u64, at: usize) -> Error {
    let (before, after) = bytes.split_at(at.min(bytes.len()));
    let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r' | 0);
    let begin = before.iter().rposition(is_end).map_or(0, |end| end + 1).max(at.max(20) - 20);
    let end = at + after.iter().take(20).position(is_end).unwrap_or(after.len().min(20));
    let shown: String = bytes[begin..end].iter().copied().map(windows_1252).collect();
    Error::InvalidUtf8 { line, excerpt: sanitize(&shown) }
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
        for (mark, bytes) in [
            (&[][..], text.as_bytes()),
            (&[0xef, 0xbb, 0xbf], text.as_bytes()),
            (&[], &little),
            (&[0xff, 0xfe], &little),
            (&[], &big),
            (&[0xfe, 0xff], &big),
        ] {
            assert!(copied(&[mark, bytes].concat(), None).unwrap() == text, "{mark:?}");
        }
        assert_eq!(copied(b"a\rb\r", None).unwrap(), "a\nb\n");
        assert_eq!(copied(b"a\r\n\"b\rc\"\r\n", None).unwrap(), "a\r\n\"b\rc\"\r\n");
        assert_eq!(copied(b"", None).unwrap(), "");
    }

    #[test]
    fn what_is_no_utf_8_is_not_guessed_but_asked_for() {
        let bytes = b"key,value\nada,36\nZo\xeb,\x80 12\n";
        let wrong = copied(bytes, None).unwrap_err();
        assert!(wrong.contains("line 3") && wrong.contains("if `Zoë,€ 12` looks right"), "{wrong}");
        let found = copied(bytes, Some(Encoding::Windows1252)).unwrap();
        assert_eq!(found, "key,value\nada,36\nZoë,€ 12\n");
        let late = format!("{}Zoë", "x".repeat(CHUNK as usize - 3));
        assert!(copied(late.as_bytes(), Some(Encoding::Windows1252)).unwrap() == late);
        assert!(copied(b"PK\x03\x04", None).unwrap_err().contains("save the sheet"));
        assert!(copied(b"cut off \xc3", None).is_err());
        assert!(copied(b"\xff\xfea\0\n\0b", None).is_err());
    }

    #[test]
    fn a_line_is_found_by_its_place() {
        let text = Text::copy(&b"a\r\nb\n\n\r\nc"[..], None).unwrap();
        let lines = [0, 1, 2, 3, 5, 6, 8].map(|at| text.line(at).unwrap());
        assert_eq!(lines, [1, 2, 2, 2, 5, 5, 5]);
    }
}
