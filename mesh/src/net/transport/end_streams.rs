//! Ending a connection's streams with the connection.
//!
//! When this side closes a connection, Yamux never wakes those who wait on its streams. A link that
//! only listens would seem open for ever, and never be dialed again.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use futures::{AsyncRead, AsyncWrite, task::AtomicWaker};
use libp2p::core::{StreamMuxer, muxing::StreamMuxerEvent};

/// Tells one stream that its connection is gone.
#[derive(Default)]
struct Signal {
    is_closed: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl Signal {
    /// Fails an operation that would wait on a closed connection.
    fn guard<T>(
        &self,
        waker: &AtomicWaker,
        cx: &Context<'_>,
        poll: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if poll.is_pending() {
            waker.register(cx.waker());
            if self.is_closed.load(Ordering::SeqCst) {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
        }
        poll
    }
}

/// A muxer whose streams fail once it is dropped.
pub(super) struct EndStreams<M> {
    inner: M,
    streams: Vec<Weak<Signal>>,
}

impl<M> EndStreams<M> {
    pub(super) const fn new(inner: M) -> Self {
        Self { inner, streams: Vec::new() }
    }

    fn track<S>(&mut self, inner: S) -> Substream<S> {
        if self.streams.len() == self.streams.capacity() {
            self.streams.retain(|signal| signal.strong_count() > 0);
        }
        let signal = Arc::default();
        self.streams.push(Arc::downgrade(&signal));
        Substream { inner, signal }
    }
}

impl<M> Drop for EndStreams<M> {
    fn drop(&mut self) {
        for signal in self.streams.iter().filter_map(Weak::upgrade) {
            signal.is_closed.store(true, Ordering::SeqCst);
            signal.reader.wake();
            signal.writer.wake();
        }
    }
}

impl<M: StreamMuxer<Substream: Unpin> + Unpin> StreamMuxer for EndStreams<M> {
    type Substream = Substream<M::Substream>;
    type Error = M::Error;

    fn poll_inbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Self::Substream, M::Error>> {
        Pin::new(&mut self.inner).poll_inbound(cx).map_ok(|stream| self.track(stream))
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Self::Substream, M::Error>> {
        Pin::new(&mut self.inner).poll_outbound(cx).map_ok(|stream| self.track(stream))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), M::Error>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<StreamMuxerEvent, M::Error>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

pub(super) struct Substream<S> {
    inner: S,
    signal: Arc<Signal>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Substream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.inner).poll_read(cx, buffer);
        self.signal.guard(&self.signal.reader, cx, poll)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Substream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.inner).poll_write(cx, bytes);
        self.signal.guard(&self.signal.writer, cx, poll)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.inner).poll_flush(cx);
        self.signal.guard(&self.signal.writer, cx, poll)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.inner).poll_close(cx);
        self.signal.guard(&self.signal.writer, cx, poll)
    }
}
