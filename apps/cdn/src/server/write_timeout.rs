//! Disconnects clients that have stopped reading, but not those that read slowly.
//!
//! The kernel reports a full socket as writable only after much of it has drained, for which a slow
//! client may need longer than the timeout. So a blocked write is also retried on a timer.

use std::{
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Sleep, sleep},
};

/// How many times a blocked write is retried within the timeout.
const RETRIES: u32 = 4;

/// A socket whose writes fail after the peer has accepted nothing for the timeout.
pub(super) struct WriteTimeout {
    stream: TcpStream,
    timeout: Duration,
    blocked: Option<Blocked>,
}

/// The state of a write that found the send buffer full.
struct Blocked {
    next_retry: Pin<Box<Sleep>>,
    retries: u32,
}

impl WriteTimeout {
    pub(super) const fn new(stream: TcpStream, timeout: Duration) -> Self {
        Self { stream, timeout, blocked: None }
    }

    /// Retries a blocked write on a timer, without waiting for the socket to become writable.
    fn poll_retry(
        &mut self,
        cx: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let interval = self.timeout / RETRIES;
        let blocked = self
            .blocked
            .get_or_insert_with(|| Blocked { next_retry: Box::pin(sleep(interval)), retries: 0 });
        while blocked.retries < RETRIES {
            ready!(blocked.next_retry.as_mut().poll(cx));
            match SockRef::from(&self.stream).send_vectored(buffers) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return Poll::Ready(result),
            }
            blocked.retries += 1;
            blocked.next_retry.set(sleep(interval));
        }
        let message = format!("the client read nothing for {:?}", self.timeout);
        Poll::Ready(Err(io::Error::new(ErrorKind::TimedOut, message)))
    }
}

impl AsyncWrite for WriteTimeout {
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
        let result = match Pin::new(&mut self.stream).poll_write_vectored(cx, buffers) {
            Poll::Ready(result) => result,
            Poll::Pending => ready!(self.poll_retry(cx, buffers)),
        };
        self.blocked = None;
        Poll::Ready(result)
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

impl AsyncRead for WriteTimeout {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use tokio::{io::AsyncWriteExt as _, net::TcpListener, time::timeout};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    #[tokio::test]
    async fn a_slow_client_stays_connected_until_it_stops_reading() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut server = WriteTimeout::new(listener.accept().await.unwrap().0, TIMEOUT);
        let writing = async {
            let chunk = vec![0; 64 << 10];
            loop {
                if let Err(error) = server.write_all(&chunk).await {
                    break error;
                }
            }
        };
        tokio::pin!(writing);

        // The client and the server's timers run in this task, so a busy machine delays both.
        let mut chunk = vec![0; 128 << 10];
        for _ in 0..12 {
            let ended = timeout(TIMEOUT / RETRIES, &mut writing).await;
            assert!(ended.is_err(), "a reading client was disconnected: {ended:?}");
            client.read_exact(&mut chunk).unwrap();
        }
        assert_eq!(writing.await.kind(), ErrorKind::TimedOut);
    }
}
