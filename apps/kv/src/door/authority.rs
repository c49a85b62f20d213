//! Mends requests whose `:authority` is no authority.
//!
//! etcd's Go client sends `http://HOST:PORT` there for maintenance calls until 3.4, and
//! `#initially=[...]` for all calls in 3.5.0. etcd doesn't look, but `h2` resets such streams. So
//! the field is renamed before `h2` sees it, to a name of the same length, which keeps both sides'
//! HPACK tables alike. It is Go's last pseudo-header, so a regular header may take its place.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncRead, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The size of a frame's head, and of the largest frame that is held back to be mended.
const HEAD: usize = 9;
const MAX_FRAME: usize = 16 << 10;
/// The type of a frame with headers, and its flags that put other things before them.
const HEADERS: u8 = 1;
const PADDED_OR_PRIORITY: u8 = 0x28;
/// HPACK's first byte of a new table entry named `:authority`, and of one named `set-cookie`.
const AUTHORITY: u8 = 0x41;
const IGNORED: u8 = 0x77;

/// Takes an HPACK integer that starts in the low `bits` of the first byte.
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

/// Takes an HPACK string. Returns whether it starts with `http://` or `#`.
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

/// Returns the position of a wrong authority in a block of headers.
fn find(block: &[u8]) -> Option<usize> {
    let mut rest = block;
    loop {
        let (position, first) = (block.len() - rest.len(), *rest.first()?);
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

/// What a client sends, mended.
pub(super) struct Mended<R> {
    inner: R,
    held: BytesMut,
    /// The number of bytes that may pass as they are, whether they have arrived or not.
    cleared: usize,
    is_http2: bool,
}

impl<R> Mended<R> {
    pub(super) fn new(inner: R) -> Self {
        Self { inner, held: BytesMut::new(), cleared: 0, is_http2: false }
    }

    /// Mends the next frame and returns its size, unless too little of it has arrived.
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

impl<R: AsyncRead + Unpin> AsyncRead for Mended<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (this, start) = (self.get_mut(), out.filled().len());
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
    async fn only_a_wrong_authority_changes_however_the_bytes_arrive() {
        let field = |name: u8, value: &[u8]| [&[0x83, name, value.len() as u8], value].concat();
        let (wrong, right) =
            (field(AUTHORITY, b"http://a:1"), frame(HEADERS, &field(AUTHORITY, b"a:1")));
        let stream =
            |first: &[u8]| [PREFACE, &frame(HEADERS, first), &frame(0, &wrong), &right].concat();
        let plain = [b"POST / HTTP/1.1\r\n", &stream(&wrong)[..]].concat();
        for (sent, expected) in
            [(stream(&wrong), stream(&field(IGNORED, b"http://a:1"))), (plain.clone(), plain)]
        {
            for cut in 0..sent.len() {
                let (mut read, (front, back)) = (Vec::new(), sent.split_at(cut));
                let pieces = AsyncReadExt::chain(front, back);
                Mended::new(pieces).read_to_end(&mut read).await.unwrap();
                assert_eq!(read, expected, "cut at {cut}");
            }
        }
    }
}
