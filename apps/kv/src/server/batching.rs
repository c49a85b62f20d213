//! Sends the responses that are ready together in one system call.
//!
//! One round of Raft answers many calls at once. Each wakes the task of its connection, which would
//! write that one response before the next call has run.

use std::{
    io::{self, IoSlice},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncWrite, BufWriter},
    task::yield_now,
};

/// A buffered writer whose flush first lets the thread's other tasks run.
pub(super) struct Batching<W> {
    writer: BufWriter<W>,
    is_on: bool,
    has_yielded: bool,
}

impl<W: AsyncWrite> Batching<W> {
    pub(super) fn on(writer: W) -> Self {
        Self { writer: BufWriter::new(writer), is_on: true, has_yielded: false }
    }

    /// Passes all writes through, for HTTP/1, which has one response at a time.
    pub(super) fn off(writer: W) -> Self {
        Self { writer: BufWriter::with_capacity(0, writer), is_on: false, has_yielded: false }
    }
}

impl<W: AsyncWrite + Unpin> AsyncWrite for Batching<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.writer).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.writer).poll_write_vectored(cx, parts)
    }

    /// With vectored writes, HTTP/2 flushes after each frame above 256 bytes. Without them, HTTP/1
    /// copies each body whole.
    fn is_write_vectored(&self) -> bool {
        !self.is_on
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.has_yielded && !self.writer.buffer().is_empty() {
            self.has_yielded = true;
            ready!(pin!(yield_now()).poll(cx));
        }
        let flushed = ready!(Pin::new(&mut self.writer).poll_flush(cx));
        self.has_yielded = false;
        Poll::Ready(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn a_flush_yields_once_and_takes_along_what_was_written_meanwhile() {
        let mut batching = Batching::on(Vec::new());
        assert!(batching.flush().now_or_never().is_some());
        for expected in [&b"ab"[..], b"abab"] {
            batching.write_all(b"a").await.unwrap();
            assert!(batching.flush().now_or_never().is_none());
            batching.write_all(b"b").await.unwrap();
            assert!(batching.flush().now_or_never().is_some());
            assert_eq!(batching.writer.get_ref(), expected);
        }
    }
}
