//! Artificial latency on TCP connections, for testnets.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::{AsyncRead, AsyncWrite};
use tokio::{
    runtime::Handle,
    time::{Sleep, sleep},
};

/// The maximum size of one read, and the maximum number of reads that a connection holds back.
const CHUNK: usize = 16 * 1024;
const MAX_CHUNKS: usize = 256;

/// How late a node receives what its peers send.
#[derive(Clone, Debug, Default)]
pub(crate) struct Delay {
    /// The latency that all TCP connections add, in milliseconds.
    millis: Arc<AtomicU64>,
}

impl Delay {
    pub(crate) fn set(&self, delay: Duration) {
        self.millis.store(delay.as_millis().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn get(&self) -> Duration {
        Duration::from_millis(self.millis.load(Ordering::Relaxed))
    }

    pub(super) fn wrap<S>(&self, socket: S) -> Delayed<S> {
        Delayed { socket, delay: self.clone(), runtime: Handle::current(), held: VecDeque::new() }
    }
}

/// A socket whose incoming bytes arrive late, and in order.
pub(super) struct Delayed<S> {
    socket: S,
    delay: Delay,
    /// The runtime for the timers. A stream's writer reads the socket too, on any thread.
    runtime: Handle,
    /// What was read, and when it is due. An empty read is the end of the stream.
    held: VecDeque<(Pin<Box<Sleep>>, Vec<u8>)>,
}

impl<S: AsyncRead + Unpin> Delayed<S> {
    /// Takes what has arrived, so that delays overlap instead of adding up.
    fn fill(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let _entered = self.runtime.enter();
        let mut chunk = [0; CHUNK];
        while self.held.len() < MAX_CHUNKS
            && self.held.back().is_none_or(|(_, bytes)| !bytes.is_empty())
            && let Poll::Ready(len) = Pin::new(&mut self.socket).poll_read(cx, &mut chunk)?
        {
            self.held.push_back((Box::pin(sleep(self.delay.get())), chunk[..len].to_vec()));
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Delayed<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if !self.delay.get().is_zero() {
            self.fill(cx)?;
        } else if self.held.is_empty() {
            return Pin::new(&mut self.socket).poll_read(cx, buffer);
        }
        let Some((due, bytes)) = self.held.front_mut() else { return Poll::Pending };
        ready!(due.as_mut().poll(cx));
        let len = bytes.len().min(buffer.len());
        buffer[..len].copy_from_slice(&bytes[..len]);
        bytes.drain(..len);
        if bytes.is_empty() {
            self.held.pop_front();
        }
        Poll::Ready(Ok(len))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Delayed<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncReadExt as _, FutureExt as _, io::Cursor};

    use super::*;

    #[tokio::test]
    async fn bytes_are_held_back_and_keep_their_order_when_the_delay_ends() {
        let sent: Vec<u8> = (0..=250).cycle().take(2 * CHUNK * MAX_CHUNKS).collect();
        let delay = Delay::default();
        let mut socket = delay.wrap(Cursor::new(sent.clone()));
        let mut received = vec![0; 1];
        assert!(socket.read_exact(&mut received).now_or_never().is_some());
        delay.set(Duration::from_millis(500));
        assert!(socket.read(&mut [0]).now_or_never().is_none());
        assert_eq!(socket.held.len(), MAX_CHUNKS);
        delay.set(Duration::ZERO);
        socket.read_to_end(&mut received).await.unwrap();
        assert!(received == sent);
    }
}
