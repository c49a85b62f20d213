//! Interim responses, such as `103 Early Hints`, for HTTP/1.1 clients.
//!
//! hyper can't send interim responses. However, it flushes its connection whenever its task is
//! woken, and only after writing all buffered data, so [`InterimStream`] inserts them during a
//! flush.

use std::{
    io,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker, ready},
};

use http::{HeaderMap, StatusCode};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::rules::fields::remove_hops;

/// Maximum queued bytes. Further interim responses are dropped.
const MAX_QUEUED: usize = 16 << 10;

/// The interim responses that a connection has yet to write.
#[derive(Clone, Debug, Default)]
pub(crate) struct InterimQueue(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The number of requests that have had their final response.
    answered: u64,
    bytes: Vec<u8>,
    /// Whether an interim response is partly written, which blocks all other writes.
    is_started: bool,
    connection: Option<Waker>,
}

impl InterimQueue {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a sender for the current request.
    pub(crate) fn sender(&self) -> InterimSender {
        InterimSender { queue: self.clone(), request: self.state().answered }
    }

    /// Closes the current request's sender, and waits until the final response may be written. Must
    /// run on the connection's task.
    pub(crate) async fn finish(&self) {
        self.state().answered += 1;
        let is_written = || self.state().bytes.is_empty();
        std::future::poll_fn(|_| if is_written() { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    pub(crate) fn wrap<S>(&self, stream: S) -> InterimStream<S> {
        InterimStream { stream, queue: self.clone() }
    }
}

/// A sender of interim responses to one request. It does nothing after the final response.
#[derive(Clone, Debug)]
pub(crate) struct InterimSender {
    queue: InterimQueue,
    request: u64,
}

impl InterimSender {
    pub(crate) fn send(&self, status: StatusCode, fields: &HeaderMap) {
        let mut state = self.queue.state();
        let mut fields = fields.clone();
        if state.answered != self.request || state.bytes.len() > MAX_QUEUED {
            return;
        }
        remove_hops(&mut fields);
        let reason = status.canonical_reason().unwrap_or_default();
        state.bytes.extend(format!("HTTP/1.1 {} {reason}\r\n", status.as_u16()).as_bytes());
        for (name, value) in &fields {
            state.bytes.extend([name.as_ref(), &b": "[..], value.as_bytes(), b"\r\n"].concat());
        }
        state.bytes.extend(b"\r\n");
        state.connection.iter().for_each(Waker::wake_by_ref);
    }
}

/// A client's connection, which also writes the responses of an [`InterimQueue`].
pub(crate) struct InterimStream<S> {
    stream: S,
    queue: InterimQueue,
}

impl<S: AsyncWrite + Unpin> InterimStream<S> {
    /// Writes the queue if this is a flush, or if a response is partly written.
    fn poll_queue(&mut self, cx: &mut Context<'_>, is_flush: bool) -> Poll<io::Result<()>> {
        let mut state = self.queue.state();
        if !state.connection.as_ref().is_some_and(|known| known.will_wake(cx.waker())) {
            state.connection = Some(cx.waker().clone());
        }
        while !state.bytes.is_empty() && (is_flush || state.is_started) {
            let written = ready!(Pin::new(&mut self.stream).poll_write(cx, &state.bytes))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            state.bytes.drain(..written);
            state.is_started = !state.bytes.is_empty();
            // The final response may be waiting.
            cx.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for InterimStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_queue(cx, false))?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_queue(cx, false))?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_queue(cx, true))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for InterimStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}
