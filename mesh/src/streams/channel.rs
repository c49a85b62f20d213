//! A message channel over a stream. Replicated spaces and consensus groups use one per peer.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use aether_core::copy;
use bytes::{BufMut as _, Bytes, BytesMut};
use futures::{
    SinkExt as _, StreamExt as _,
    stream::{SplitSink, SplitStream},
};
use tokio::{sync::mpsc, time::timeout};
use tokio_util::codec::{Decoder, Encoder, Framed, LengthDelimitedCodec};

use super::Stream;

type Frames = Framed<Stream, Codec>;

/// Tokio's codec, except that it [copies](copy) a frame in pieces, and counts what arrives.
#[derive(Debug)]
struct Codec {
    inner: LengthDelimitedCodec,
    received: ByteCount,
    /// The bytes that the last decoding has left in the buffer.
    buffered: usize,
}

impl Decoder for Codec {
    type Item = BytesMut;
    type Error = io::Error;

    fn decode(&mut self, received: &mut BytesMut) -> io::Result<Option<BytesMut>> {
        self.received.0.fetch_add((received.len() - self.buffered) as u64, Relaxed);
        let frame = self.inner.decode(received);
        self.buffered = received.len();
        frame
    }
}

impl Encoder<Bytes> for Codec {
    type Error = io::Error;

    fn encode(&mut self, frame: Bytes, out: &mut BytesMut) -> io::Result<()> {
        let len = frame.len();
        let max = self.inner.max_frame_length();
        let Some(prefix) = u32::try_from(len).ok().filter(|_| len <= max) else {
            let message = format!("frame too large: {len} bytes, the limit is {max}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        };
        out.reserve(size_of_val(&prefix) + len);
        out.put_u32(prefix);
        copy::pieces(&frame).for_each(|piece| out.extend_from_slice(piece));
        Ok(())
    }
}

impl Stream {
    /// Splits the stream into halves that carry frames of up to `max_frame` bytes, each prefixed
    /// with its length in four bytes, big endian. The stream closes when both are dropped.
    pub fn into_frames(self, max_frame: usize) -> (FrameWriter, FrameReader) {
        let inner = LengthDelimitedCodec::builder().max_frame_length(max_frame).new_codec();
        let received = ByteCount::default();
        let codec = Codec { inner, received: received.clone(), buffered: 0 };
        let (writer, frames) = Framed::new(self, codec).split();
        (FrameWriter(writer), FrameReader { frames, received })
    }
}

/// The writing half of [`Stream::into_frames`].
#[derive(Debug)]
pub struct FrameWriter(SplitSink<Frames, Bytes>);

impl FrameWriter {
    /// Writes one frame, and flushes it.
    ///
    /// # Errors
    ///
    /// If the stream breaks or the frame is too long.
    pub async fn send(&mut self, frame: Bytes) -> io::Result<()> {
        self.0.send(frame).await
    }

    /// Writes each item of `queue` as a frame, and closes this half when all senders are dropped.
    /// Items that are queued together share one flush.
    ///
    /// # Errors
    ///
    /// If the stream breaks or a frame is too long.
    pub async fn forward<T>(
        mut self,
        mut queue: mpsc::Receiver<T>,
        mut encode: impl FnMut(T) -> Bytes,
    ) -> io::Result<()> {
        while let Some(item) = queue.recv().await {
            self.0.feed(encode(item)).await?;
            while let Ok(item) = queue.try_recv() {
                self.0.feed(encode(item)).await?;
            }
            self.0.flush().await?;
        }
        self.0.close().await
    }
}

/// The reading half of [`Stream::into_frames`].
#[derive(Debug)]
pub struct FrameReader {
    frames: SplitStream<Frames>,
    received: ByteCount,
}

impl FrameReader {
    /// Returns the next frame, or `None` at the end of the stream. Cancel safe.
    ///
    /// # Errors
    ///
    /// If the stream breaks or ends within a frame, or a frame is too long.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        Ok(self.frames.next().await.transpose()?.map(Bytes::from))
    }

    /// Like [`next`](Self::next), but fails once a whole period of `stall` has brought no byte. So
    /// a frame may take as long as a slow link needs.
    ///
    /// # Errors
    ///
    /// As for `next`, or [`TimedOut`](io::ErrorKind::TimedOut).
    pub async fn next_unless_stalled(&mut self, stall: Duration) -> io::Result<Option<Bytes>> {
        loop {
            let before = self.received.get();
            match timeout(stall, self.next()).await {
                Err(_) if self.received.get() > before => {}
                result => return result?,
            }
        }
    }

    /// Returns the running count of the bytes that this reader has read, which includes those of
    /// an unfinished frame. It tells another task whether the link is slow or silent.
    pub fn received(&self) -> ByteCount {
        self.received.clone()
    }
}

/// A count of bytes that keeps growing; see [`FrameReader::received`].
#[derive(Clone, Debug, Default)]
pub struct ByteCount(Arc<AtomicU64>);

impl ByteCount {
    /// Returns the current count.
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
