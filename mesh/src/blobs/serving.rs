//! The task serving one inbound blob stream.

use bytes::Bytes;
use tokio::sync::mpsc;

use super::proto::{
    frame::{Frame, FrameError, MAX_ASKS},
    serve::StreamId,
};
use crate::streams::{
    Stream,
    framed::{self, Framed, IoEvent},
};

/// Capacity of a stream task's queue. It exceeds the protocol's limit on unwritten frames.
pub(super) const QUEUE: usize = 256;

/// Data from the driver to write to the stream.
#[derive(Debug)]
pub(super) enum ToStream {
    Frame(Frame),
    /// The encoded frame of a piece.
    Piece(Bytes),
}

/// An event from a stream task to the driver.
#[derive(Debug)]
pub(super) enum FromStream {
    Frame(Frame),
    Malformed(FrameError),
    /// This many frames were written.
    Written(usize),
    Closed,
}

/// Encodes the header of a piece frame.
pub(super) fn piece_head(ask: u32, len: usize) -> [u8; 9] {
    let mut head = [0; 9];
    let length = u32::try_from(len + 5).expect("a piece's length fits in 32 bits");
    head[..4].copy_from_slice(&length.to_be_bytes());
    head[4] = 5;
    head[5..].copy_from_slice(&ask.to_be_bytes());
    head
}

/// Runs until the driver drops the queue and all frames are written, or the stream closes.
pub(super) async fn run(
    number: StreamId,
    stream: Stream,
    mut queue: mpsc::Receiver<ToStream>,
    events: mpsc::Sender<(StreamId, FromStream)>,
) {
    let mut framed = Framed::new(Box::new(stream));
    let mut is_reading = true;
    let mut unwritten = 0;
    loop {
        let may_read = is_reading && unwritten <= MAX_ASKS;
        let event = tokio::select! {
            happened = framed.run(may_read) => match happened {
                IoEvent::Sent(count) => {
                    unwritten -= count;
                    Some(FromStream::Written(count))
                }
                IoEvent::Closed => Some(FromStream::Closed),
                IoEvent::Received => None,
            },
            message = queue.recv() => {
                match message {
                    None => break,
                    Some(ToStream::Frame(frame)) => framed.push(&frame),
                    Some(ToStream::Piece(frame)) => framed.push_encoded(frame, 1),
                }
                unwritten += 1;
                continue;
            }
        };
        let is_closed = matches!(event, Some(FromStream::Closed));
        if let Some(event) = event
            && events.send((number, event)).await.is_err()
        {
            return;
        }
        if is_closed {
            return;
        }
        while is_reading {
            let event = match framed.next() {
                Ok(None) => break,
                Ok(Some(frame)) => FromStream::Frame(frame),
                Err(error) => {
                    is_reading = false;
                    FromStream::Malformed(error)
                }
            };
            if events.send((number, event)).await.is_err() {
                return;
            }
        }
    }
    framed.finish().await;
}

impl framed::Frame for Frame {
    type Error = FrameError;

    fn encode(&self, out: &mut Vec<u8>) {
        self.encode(out);
    }

    fn decode(buffer: &mut bytes::BytesMut) -> Result<Option<Self>, FrameError> {
        Self::decode(buffer)
    }

    /// Every frame counts as one, regardless of its size.
    fn weight(&self) -> usize {
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_in_parts_is_the_same_frame() {
        let encoding = Bytes::from_static(b"encoding");
        let mut bytes = Vec::new();
        Frame::Piece { ask: 7, encoding: encoding.clone() }.encode(&mut bytes);
        let parts = [&piece_head(7, encoding.len())[..], &encoding].concat();
        assert_eq!(parts, bytes);
    }
}
