//! Sends the responses that are ready together in one system call.
//!
//! One round of Raft answers many calls at once. Each wakes the task of its connection, which would
//! write that one response before the next call has run.

use std::{
    io,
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
    has_yielded: bool,
}

impl<W: AsyncWrite> Batching<W> {
    pub(super) fn new(writer: W) -> Self {
        Self { writer: BufWriter::new(writer), has_yielded: false }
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
        let mut batching = Batching::new(Vec::new());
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
