//! Connections take turns at sending, so that large responses progress evenly.
//!
//! Left alone, a connection writes until its socket holds megabytes, and each acknowledgement from
//! a fast client releases more of them. A busy client or proxy that reads a socket until it is
//! empty then spends its time on the connections with large receive windows. A connection whose
//! window is still small gets one window per round, too little for the window to grow, and its
//! response takes ten times as long as the others.
//!
//! So a connection yields after [`TURN`] bytes, and its socket holds little that isn't sent yet.
//! Both are needed: without turns, the server refills whichever socket is being read.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    task::coop,
};

/// The number of bytes after which a connection yields to the others.
const TURN: usize = 64 << 10;
/// More than the operations that tokio allows a task before it must yield.
const MAX_BUDGET: usize = 256;

/// Limits the bytes that wait in a socket to two turns, where the system can. Bytes in flight don't
/// count, so distant clients are not slowed down.
pub(super) fn limit_unsent(stream: &TcpStream) {
    // Without the limit the connection still works.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(2 * TURN as u32);
    #[cfg(not(target_os = "linux"))]
    let _ = stream;
}

/// A stream whose task yields whenever it has written for a turn.
pub(super) struct Turns<S> {
    stream: S,
    /// The bytes written since the last request arrived, or the task last waited.
    written: usize,
}

impl<S> Turns<S> {
    pub(super) const fn new(stream: S) -> Self {
        Self { stream, written: 0 }
    }
}

/// Uses up the task's budget. Returning `Pending` once wouldn't end the turn, since hyper tries a
/// blocked write again before it yields.
fn end_turn(cx: &mut Context<'_>) -> Poll<()> {
    for _ in 0..MAX_BUDGET {
        ready!(coop::poll_proceed(cx)).made_progress();
    }
    Poll::Ready(())
}

/// Returns the buffers for one write, unless that is all of them. The buffer that completes a turn
/// may add a whole turn, so that a response's head doesn't split a body of that size.
fn shorten<'a>(buffers: &'a [IoSlice<'_>]) -> Option<Vec<IoSlice<'a>>> {
    let mut total = 0;
    let last = buffers.iter().position(|buffer| {
        total += buffer.len();
        total >= TURN
    })?;
    let is_too_much = last + 1 < buffers.len() || buffers[last].len() > TURN;
    let cut = |buffer: &'a IoSlice<'_>| IoSlice::new(&buffer[..buffer.len().min(TURN)]);
    is_too_much.then(|| buffers[..=last].iter().map(cut).collect())
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Turns<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut written = std::mem::take(&mut self.written);
        if written >= TURN {
            ready!(end_turn(cx));
            written = 0;
        }
        let shortened = shorten(buffers);
        let buffers = shortened.as_deref().unwrap_or(buffers);
        let count = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, buffers))?;
        self.written = written + count;
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Turns<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
        self.written = 0;
        Poll::Ready(read)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    use bytes::Buf as _;
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn every_byte_is_written_in_order_and_the_task_yields_after_each_turn() {
        let sizes = [0, 1, 200, TURN - 1, TURN, TURN + 1, 5 * TURN + 7];
        for (head, body) in sizes.into_iter().flat_map(|head| sizes.map(|body| (head, body))) {
            let bytes: Vec<u8> = (0..head + body).map(|at| (at % 251) as u8).collect();
            let expected = bytes.clone();
            let polls = Arc::new(AtomicUsize::new(0));
            let counted = polls.clone();
            let mut writing = Box::pin(async move {
                let mut stream = Turns::new(Vec::new());
                let mut left = bytes[..head].chain(&bytes[head..]);
                let mut in_poll = [0; 16];
                while left.has_remaining() {
                    let count = stream.write_buf(&mut left).await.unwrap();
                    in_poll[polls.load(Ordering::Relaxed)] += count;
                }
                (stream.stream, in_poll)
            });
            let (written, in_poll) = std::future::poll_fn(|cx| {
                counted.fetch_add(1, Ordering::Relaxed);
                writing.as_mut().poll(cx)
            })
            .await;
            assert!(written == expected, "{head} and {body} bytes");
            assert!(in_poll.iter().all(|count| *count < 2 * TURN), "{head}, {body}: {in_poll:?}");
            if head < TURN && body <= TURN {
                assert_eq!(in_poll[1], head + body, "a small response takes one turn");
            }
        }
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: TCP_NOTSENT_LOWAT")]
    async fn a_socket_holds_little_for_a_client_that_does_not_read() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = tokio::net::TcpSocket::new_v4().unwrap();
        client.set_recv_buffer_size(TURN as u32).unwrap();
        let _client = client.connect(listener.local_addr().unwrap()).await.unwrap();
        let server = listener.accept().await.unwrap().0;
        limit_unsent(&server);
        server.writable().await.unwrap();
        let chunk = vec![0; TURN];
        let held: usize = std::iter::from_fn(|| server.try_write(&chunk).ok()).sum();
        assert!(held <= 6 * TURN, "{held} bytes");
    }
}
