//! Yamux reads until its socket would block, which a peer that floods it can prevent. Tokio's
//! budget ends that loop in a task, but a stream's writer may be on a thread without a runtime.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use futures::{AsyncRead, AsyncWrite};

/// The reads in a row after which a socket yields.
pub(super) const MAX_READS: usize = 512;

/// A socket that asks to be polled again, instead of reading on and on.
pub(super) struct Yielding<S> {
    socket: S,
    /// The reads since the last `Pending`.
    reads: usize,
}

impl<S> Yielding<S> {
    pub(super) const fn new(socket: S) -> Self {
        Self { socket, reads: 0 }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Yielding<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let read = if self.reads < MAX_READS {
            Pin::new(&mut self.socket).poll_read(cx, buffer)
        } else {
            cx.waker().wake_by_ref();
            Poll::Pending
        };
        self.reads = if read.is_ready() { self.reads + 1 } else { 0 };
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Yielding<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_close(cx)
    }
}
