//! Works around HTTP/2 requests with an invalid `:authority` header.
//!
//! Up to version 3.4, etcd's Go client sends `http://HOST:PORT` as the authority of maintenance
//! calls. In 3.5.0, it sends `#initially=[...]` for all calls. etcd ignores the header, but `h2`
//! resets such streams. So the header is renamed before `h2` sees it. The new name has the same
//! length, which keeps the HPACK tables of both sides in sync. Go sends `:authority` as the last
//! pseudo-header, so a regular header is valid in its place.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, ReadBuf};

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The size of a frame header.
const HEAD: usize = 9;
/// The largest frame payload that is buffered for rewriting.
const MAX_FRAME: usize = 16 << 10;
/// The frame type `HEADERS`.
const HEADERS: u8 = 1;
/// The flags of a `HEADERS` frame that put extra fields before the header block.
const PADDED_OR_PRIORITY: u8 = 0x28;
/// The first byte of an HPACK literal with incremental indexing that is named `:authority`.
const AUTHORITY: u8 = 0x41;
/// The first byte of an HPACK literal with incremental indexing that is named `set-cookie`, a
/// header that the server ignores.
const IGNORED: u8 = 0x77;

/// Consumes an HPACK integer that starts in the low `bits` of the first byte.
fn integer(bytes: &mut &[u8], bits: u32) -> Option<usize> {
    let max = (1 << bits) - 1;
    let mut value = usize::from(bytes.try_get_u8().ok()?) & max;
    if value < max {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = bytes.try_get_u8().ok()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Consumes an HPACK string, and returns whether it starts with `http://` or `#`.
fn string(bytes: &mut &[u8]) -> Option<bool> {
    let is_huffman = *bytes.first()? >= 0x80;
    let len = integer(bytes, 7)?;
    let (text, rest) = bytes.split_at_checked(len)?;
    *bytes = rest;
    Some(match is_huffman {
        true => matches!(text, [0x9d, 0x29, 0xae, 0xe3, 0x0c, ..] | [0xff, 0xa0..=0xaf, ..]),
        false => text.starts_with(b"http://") || text.starts_with(b"#"),
    })
}

/// Returns the offset of an invalid `:authority` field in a header block.
fn find(block: &[u8]) -> Option<usize> {
    let mut rest = block;
    loop {
        let position = block.len() - rest.len();
        let first = *rest.first()?;
        // RFC 7541, section 6: indexed field, indexed literal, table size update, other literal.
        let (bits, has_value) = match first {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        if integer(&mut rest, bits)? == 0 && has_value {
            string(&mut rest)?;
        }
        if has_value && string(&mut rest)? && first == AUTHORITY {
            return Some(position);
        }
    }
}

/// A reader that renames invalid `:authority` headers in a client's byte stream.
pub(super) struct FixAuthority<R> {
    inner: R,
    held: BytesMut,
    /// How many of the next bytes can pass through unchanged, including bytes not yet received.
    cleared: usize,
    is_http2: bool,
}

impl<R> FixAuthority<R> {
    pub(super) fn new(inner: R) -> Self {
        Self { inner, held: BytesMut::new(), cleared: 0, is_http2: false }
    }

    /// Rewrites the next frame if needed, and returns its size. Returns `None` if more bytes are
    /// needed.
    fn clear(&mut self) -> Option<usize> {
        if !self.is_http2 {
            self.is_http2 = self.held.starts_with(PREFACE);
            let is_other = !PREFACE.starts_with(&self.held);
            return self.is_http2.then_some(PREFACE.len()).or(is_other.then_some(usize::MAX));
        }
        let [a, b, c, kind, flags] = *self.held.first_chunk()?;
        let end = HEAD + u32::from_be_bytes([0, a, b, c]) as usize;
        if kind == HEADERS && flags & PADDED_OR_PRIORITY == 0 && end <= HEAD + MAX_FRAME {
            let block = self.held.get_mut(HEAD..end)?;
            if let Some(byte) = find(block).and_then(|position| block.get_mut(position)) {
                *byte = IGNORED;
            }
        }
        Some(end)
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for FixAuthority<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let start = out.filled().len();
        loop {
            if this.cleared == 0 {
                this.cleared = this.clear().unwrap_or(0);
            }
            let len = this.cleared.min(this.held.len()).min(out.remaining());
            if len > 0 || out.remaining() == 0 {
                out.put_slice(&this.held.split_to(len));
                this.cleared -= len;
                return Poll::Ready(Ok(()));
            }
            ready!(Pin::new(&mut this.inner).poll_read(context, out))?;
            let new = out.filled().get(start..).unwrap_or_default();
            if new.len() <= this.cleared {
                this.cleared -= new.len();
                return Poll::Ready(Ok(()));
            }
            this.held.extend_from_slice(new);
            out.set_filled(start);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, payload.len() as u8, kind, 4, 0, 0, 0, 1][..], payload].concat()
    }

    #[tokio::test]
    async fn only_an_invalid_authority_is_rewritten_for_any_chunking() {
        let field = |name: u8, value: &[u8]| [&[0x83, name, value.len() as u8], value].concat();
        let wrong = field(AUTHORITY, b"http://a:1");
        let right = frame(HEADERS, &field(AUTHORITY, b"a:1"));
        let stream =
            |first: &[u8]| [PREFACE, &frame(HEADERS, first), &frame(0, &wrong), &right].concat();
        let plain = [b"POST / HTTP/1.1\r\n", &stream(&wrong)[..]].concat();
        for (sent, expected) in
            [(stream(&wrong), stream(&field(IGNORED, b"http://a:1"))), (plain.clone(), plain)]
        {
            for cut in 0..sent.len() {
                let mut read = Vec::new();
                let (front, back) = sent.split_at(cut);
                let pieces = AsyncReadExt::chain(front, back);
                FixAuthority::new(pieces).read_to_end(&mut read).await.unwrap();
                assert_eq!(read, expected, "cut at {cut}");
            }
        }
    }
}
