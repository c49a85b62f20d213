//! Yamux writes a frame's header and its body in two calls. This joins them without a copy, so that
//! they leave in one system call. The body is passed on in [pieces](copy), which rustls copies.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use aether_core::copy;
use futures::{AsyncRead, AsyncWrite};

use crate::net::transport::multiplexer::{HEADER, MAX_FRAME};

/// A socket that holds a short write back until the next write or flush.
pub(in crate::net::transport) struct WholeFrames<S> {
    pub(super) socket: S,
    held: Vec<u8>,
}

impl<S: AsyncWrite + Unpin> WholeFrames<S> {
    pub(super) const fn new(socket: S) -> Self {
        Self { socket, held: Vec::new() }
    }

    /// Writes what is held, and returns how many bytes of `body` went with it.
    fn poll_release(&mut self, cx: &mut Context<'_>, body: &[u8]) -> Poll<io::Result<usize>> {
        let mut of_body = 0;
        while !self.held.is_empty() {
            let mut parts = [IoSlice::new(&self.held); 1 + MAX_FRAME / copy::PIECE];
            let mut count = 1;
            for (part, piece) in parts[1..].iter_mut().zip(copy::pieces(body)) {
                *part = IoSlice::new(piece);
                count += 1;
            }
            let socket = Pin::new(&mut self.socket);
            let written = ready!(socket.poll_write_vectored(cx, &parts[..count]))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            of_body = written.saturating_sub(self.held.len());
            self.held.drain(..written - of_body);
        }
        Poll::Ready(Ok(of_body))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WholeFrames<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WholeFrames<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.held.is_empty() && bytes.len() <= HEADER {
            // Frames that piled up in TLS's buffer would delay those of all other streams.
            ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
            self.held.extend_from_slice(bytes);
            return Poll::Ready(Ok(bytes.len()));
        }
        match ready!(self.poll_release(cx, bytes))? {
            0 => Pin::new(&mut self.socket).poll_write(cx, bytes),
            written => Poll::Ready(Ok(written)),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_release(cx, &[]))?;
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_release(cx, &[]))?;
        Pin::new(&mut self.socket).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncWriteExt as _, executor::block_on};

    use super::*;

    /// Records each call, and takes a limited number of bytes in it.
    struct Calls(Vec<Vec<u8>>, usize);

    impl AsyncWrite for Calls {
        fn poll_write(
            self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
        }

        fn poll_write_vectored(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            parts: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let taken: Vec<u8> = parts.iter().flat_map(|part| part.to_vec()).take(self.1).collect();
            let len = taken.len();
            self.0.push(taken);
            Poll::Ready(Ok(len))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[test]
    fn a_header_leaves_with_its_body_and_partial_writes_lose_nothing() {
        let bytes: Vec<u8> = (0..54).collect();
        for limit in 1..=bytes.len() {
            let mut socket = WholeFrames::new(Calls(Vec::new(), limit));
            for part in [&bytes[..HEADER], &bytes[HEADER..42], &bytes[42..]] {
                block_on(socket.write_all(part)).unwrap();
            }
            block_on(socket.flush()).unwrap();
            assert_eq!(socket.socket.0.concat(), bytes, "{limit} bytes a call");
            assert_eq!(socket.socket.0[0].len(), limit.min(42));
        }
    }

    #[test]
    fn a_full_frame_leaves_in_one_call_and_a_longer_write_is_whole() {
        for (len, calls) in [(MAX_FRAME, 1), (2 * MAX_FRAME, 2)] {
            let bytes: Vec<u8> = (0..251).cycle().take(len).collect();
            let mut socket = WholeFrames::new(Calls(Vec::new(), usize::MAX));
            for part in [&bytes[..HEADER], &bytes[HEADER..]] {
                block_on(socket.write_all(part)).unwrap();
            }
            assert_eq!(socket.socket.0.len(), calls);
            assert_eq!(socket.socket.0.concat(), bytes);
        }
    }
}
