//! Framing over a byte stream.

use std::{
    collections::VecDeque,
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf as _, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Size of the first read. The read buffer must be zeroed first, and zeroing a large one would be
/// wasteful for the small messages that most streams carry.
const SMALL_READ: usize = 1024;

/// Size of the later reads, when more data keeps arriving.
const LARGE_READ: usize = 16 * 1024;

/// After this many bytes, reading pauses to decode frames, even if more data is available.
const READ_BUDGET: usize = 64 * 1024;

/// Timeout for writing queued frames when a stream is finished.
const LINGER: Duration = Duration::from_secs(5);

/// Maximum bytes of small frames coalesced into one write.
const MAX_COALESCED: usize = 64 * 1024;

/// A byte stream that carries frames.
pub(crate) trait Pipe: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Pipe for T {}

/// A frame with a wire encoding.
pub(crate) trait Frame: Sized {
    /// The decoding error.
    type Error;

    /// Appends the frame's bytes.
    fn encode(&self, out: &mut Vec<u8>);

    /// Removes the next complete frame from `buffer`. Returns `None` if more bytes are needed.
    fn decode(buffer: &mut BytesMut) -> Result<Option<Self>, Self::Error>;

    /// Returns how many bytes the frame counts against the send buffer until it is written.
    fn weight(&self) -> usize;
}

/// A bidirectional stream of frames. Outgoing frames are buffered in memory, and the caller must
/// bound them.
pub(crate) struct Framed {
    pipe: Box<dyn Pipe>,
    received: BytesMut,
    /// Chunks to write, in order. Small frames are coalesced in `gathered`, which is written after
    /// these chunks.
    unsent: VecDeque<Bytes>,
    gathered: BytesMut,
    /// Remaining length and weight of each frame that isn't fully written.
    pending: VecDeque<(usize, usize)>,
    encoded: Vec<u8>,
    is_flushed: bool,
    /// Whether `received` may hold a complete frame.
    has_more: bool,
}

/// An I/O event on a framed stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IoEvent {
    /// Bytes arrived or remain buffered; see [`Framed::next`].
    Received,
    /// Frames were written. Holds the sum of their `weight()`.
    Sent(usize),
    /// The stream ended or failed.
    Closed,
}

impl Framed {
    pub(crate) fn new(pipe: Box<dyn Pipe>) -> Self {
        Self {
            pipe,
            received: BytesMut::new(),
            unsent: VecDeque::new(),
            gathered: BytesMut::new(),
            pending: VecDeque::new(),
            encoded: Vec::new(),
            is_flushed: true,
            has_more: false,
        }
    }

    /// Queues a frame.
    pub(crate) fn push<F: Frame>(&mut self, frame: &F) {
        self.encoded.clear();
        frame.encode(&mut self.encoded);
        if self.gathered.len() + self.encoded.len() > MAX_COALESCED {
            self.gather();
        }
        self.gathered.extend_from_slice(&self.encoded);
        self.pending.push_back((self.encoded.len(), frame.weight()));
        self.is_flushed = false;
    }

    /// Queues an encoded frame without copying it.
    pub(crate) fn push_encoded(&mut self, frame: Bytes, weight: usize) {
        self.pending.push_back((frame.len(), weight));
        self.gather();
        self.unsent.push_back(frame);
        self.is_flushed = false;
    }

    /// Decodes the next received frame. If the caller leaves frames unread, it gets another
    /// `Received` event for them, so it can send replies to earlier frames in between.
    pub(crate) fn next<F: Frame>(&mut self) -> Result<Option<F>, F::Error> {
        let frame = F::decode(&mut self.received);
        self.has_more = matches!(frame, Ok(Some(_)));
        frame
    }

    /// Writes queued frames and, if `is_reading`, reads. Cancel safe.
    pub(crate) async fn run(&mut self, is_reading: bool) -> IoEvent {
        poll_fn(|cx| self.poll(cx, is_reading)).await
    }

    /// Flushes queued frames and closes the write half. Times out if the peer doesn't read.
    pub(crate) async fn finish(&mut self) {
        if tokio::time::timeout(LINGER, self.write_all()).await.is_err() {
            tracing::debug!(
                "timed out flushing a stream before closing it: the peer is not reading"
            );
        }
    }

    /// Discards what arrives until the peer closes its write half.
    pub(crate) async fn read_to_end(&mut self) {
        let _ = tokio::io::copy(&mut self.pipe, &mut tokio::io::sink()).await;
    }

    async fn write_all(&mut self) {
        while !self.is_flushed {
            if poll_fn(|cx| self.poll_finish(cx)).await == IoEvent::Closed {
                return;
            }
        }
        let _ = poll_fn(|cx| Pin::new(&mut self.pipe).poll_shutdown(cx)).await;
    }

    fn gather(&mut self) {
        if !self.gathered.is_empty() {
            self.unsent.push_back(self.gathered.split().freeze());
        }
    }

    fn poll_finish(&mut self, cx: &mut Context<'_>) -> Poll<IoEvent> {
        match self.poll_write(cx) {
            Err(_) => Poll::Ready(IoEvent::Closed),
            Ok(weight) if weight > 0 || self.is_flushed => Poll::Ready(IoEvent::Sent(weight)),
            Ok(_) => Poll::Pending,
        }
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, is_reading: bool) -> Poll<IoEvent> {
        match self.poll_write(cx) {
            Ok(0) => {}
            Ok(weight) => return Poll::Ready(IoEvent::Sent(weight)),
            Err(_) => return Poll::Ready(IoEvent::Closed),
        }
        if !is_reading {
            return Poll::Pending;
        }
        if self.has_more {
            return Poll::Ready(IoEvent::Received);
        }
        match ready!(self.poll_read(cx)) {
            Ok(0) | Err(_) => Poll::Ready(IoEvent::Closed),
            Ok(_) => Poll::Ready(IoEvent::Received),
        }
    }

    /// Writes queued bytes and returns the weight of the completed frames.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> io::Result<usize> {
        let mut weight = 0;
        loop {
            if self.unsent.is_empty() {
                self.gather();
            }
            let Some(front) = self.unsent.front_mut() else { break };
            if front.is_empty() {
                self.unsent.pop_front();
                continue;
            }
            match Pin::new(&mut self.pipe).poll_write(cx, front) {
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(written)) => {
                    front.advance(written);
                    weight += self.on_written(written);
                }
                Poll::Ready(Err(error)) => return Err(error),
                Poll::Pending => return Ok(weight),
            }
        }
        if !self.is_flushed {
            self.is_flushed = match Pin::new(&mut self.pipe).poll_flush(cx) {
                Poll::Ready(flushed) => flushed.map(|()| true)?,
                Poll::Pending => false,
            };
        }
        Ok(weight)
    }

    fn on_written(&mut self, mut written: usize) -> usize {
        let mut weight = 0;
        while let Some((len, of_frame)) = self.pending.front_mut() {
            if *len > written {
                *len -= written;
                break;
            }
            written -= *len;
            weight += *of_frame;
            self.pending.pop_front();
        }
        weight
    }

    /// Returns the number of bytes read, or 0 at the end of the stream.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut received = 0;
        while received < READ_BUDGET {
            let read = match self.received.capacity() - self.received.len() >= LARGE_READ {
                true => self.poll_read_in_place(cx),
                // Growing a large buffer would copy it, so let the decoder empty it first.
                false if received > 0 && self.received.len() >= READ_BUDGET => break,
                false => self.poll_read_small(cx),
            };
            match read {
                Poll::Ready(Ok(0)) => break,
                Poll::Ready(Ok(read)) => received += read,
                // Return the received bytes first. The next read will hit the same error or
                // `Pending`.
                Poll::Ready(Err(_)) | Poll::Pending if received > 0 => break,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {
                    if self.received.is_empty() {
                        // An idle stream holds no buffer.
                        self.received = BytesMut::new();
                    }
                    return Poll::Pending;
                }
            }
        }
        Poll::Ready(Ok(received))
    }

    /// Reads directly into the receive buffer's spare capacity. There is some after a large read,
    /// and while a large frame is arriving, because the decoder reserves space for the whole frame.
    fn poll_read_in_place(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let len = self.received.len();
        self.received.resize(len + LARGE_READ, 0);
        let mut read = ReadBuf::new(&mut self.received[len..]);
        let polled = Pin::new(&mut self.pipe).poll_read(cx, &mut read);
        let filled = read.filled().len();
        self.received.truncate(len + filled);
        polled.map_ok(|()| filled)
    }

    fn poll_read_small(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut bytes = [0; SMALL_READ];
        let mut read = ReadBuf::new(&mut bytes);
        ready!(Pin::new(&mut self.pipe).poll_read(cx, &mut read))?;
        self.received.extend_from_slice(read.filled());
        if read.remaining() == 0 {
            self.received.reserve(LARGE_READ);
        }
        Poll::Ready(Ok(read.filled().len()))
    }
}

#[cfg(test)]
mod tests;
