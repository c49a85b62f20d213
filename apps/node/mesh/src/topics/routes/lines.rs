//! A line reader for request bodies, which buffers one line at a time.

use aether_mesh::MAX_INLINE;
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt as _};

/// Maximum line length: the largest inline message, with every byte escaped as six bytes
/// (`\u0000`), plus two quotes.
const MAX_LINE: usize = 6 * MAX_INLINE + 2;

/// An error reading a line.
#[derive(Debug, thiserror::Error)]
pub(super) enum LineError {
    #[error(
        "line {number} exceeds {MAX_LINE} bytes: POST a larger message alone to \
         /v1/topics/NAME/messages, as text/plain"
    )]
    TooLong { number: u64 },
    #[error("failed to read the request body: {0}")]
    Body(axum::Error),
}

/// A reader that splits a byte stream into lines, skipping blank ones.
pub(super) struct Lines<S> {
    body: S,
    buffer: BytesMut,
    /// Length of the buffer's prefix that is known to contain no newline.
    searched: usize,
    number: u64,
    ended: bool,
}

impl<S: Stream<Item = Result<Bytes, axum::Error>> + Unpin> Lines<S> {
    pub(super) fn new(body: S) -> Self {
        Self { body, buffer: BytesMut::new(), searched: 0, number: 0, ended: false }
    }

    /// Returns the 1-based number of the last line read.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, LineError> {
        loop {
            while let Some(line) = self.take_line() {
                self.number += 1;
                if line.len() > MAX_LINE {
                    return Err(LineError::TooLong { number: self.number });
                }
                if !line.trim_ascii().is_empty() {
                    return Ok(Some(line));
                }
            }
            if self.ended {
                return Ok(None);
            }
            if self.buffer.len() > MAX_LINE {
                return Err(LineError::TooLong { number: self.number + 1 });
            }
            match self.body.next().await {
                Some(bytes) => self.buffer.extend_from_slice(&bytes.map_err(LineError::Body)?),
                None => self.ended = true,
            }
        }
    }

    /// Takes the next complete line, or the remainder at the end of the body.
    fn take_line(&mut self) -> Option<Bytes> {
        let end = self.buffer[self.searched..].iter().position(|byte| *byte == b'\n');
        let line = match end {
            Some(end) => self.buffer.split_to(self.searched + end + 1),
            None if self.ended && !self.buffer.is_empty() => self.buffer.split(),
            None => {
                self.searched = self.buffer.len();
                return None;
            }
        };
        self.searched = 0;
        Some(line.freeze())
    }
}

#[cfg(test)]
mod tests {
    use futures::{executor::block_on, stream};

    use super::*;

    fn lines(chunks: &[&str]) -> Result<Vec<String>, LineError> {
        let chunks: Vec<_> =
            chunks.iter().map(|chunk| Ok(Bytes::copy_from_slice(chunk.as_bytes()))).collect();
        let mut lines = Lines::new(stream::iter(chunks));
        let mut found = Vec::new();
        while let Some(line) = block_on(lines.next())? {
            found.push(String::from_utf8(line.to_vec()).unwrap().trim_end().to_owned());
        }
        Ok(found)
    }

    #[test]
    fn lines_are_whole_however_they_come() {
        let text = "one\ntwo\r\n\n  \nthree";
        for cut in 0..=text.len() {
            let (a, b) = text.split_at(cut);
            assert_eq!(lines(&[a, b]).unwrap(), ["one", "two", "three"], "cut at {cut}");
        }
        let single: Vec<_> = text.split("").collect();
        assert_eq!(lines(&single).unwrap(), ["one", "two", "three"]);
        assert!(lines(&[]).unwrap().is_empty());
    }

    #[test]
    fn a_line_is_bounded() {
        let most = "x".repeat(MAX_LINE - 1);
        assert_eq!(lines(&[&most, "\n"]).unwrap().len(), 1);
        let chunk = "x".repeat(10_000);
        let endless = vec![chunk.as_str(); 100];
        let error = lines(&endless).unwrap_err();
        assert!(matches!(error, LineError::TooLong { number: 1 }));
        let error = lines(&["a\n", &"x".repeat(MAX_LINE), "x\n"]).unwrap_err();
        assert!(matches!(error, LineError::TooLong { number: 2 }));
    }
}
