//! What a link carries.
//!
//! Each end of the main stream first sends a greeting: the nonce of its current run (8), the latest
//! [`Mark`] that it has seen from the other end, if any, and a byte 1. After that, only the node
//! that opened the stream sends. Each frame has the sender's [`Mark`] and a series of envelopes. An
//! envelope has the group's secret (16), the incarnations of sender and recipient (8 each; 0 is any
//! recipient), and a [`Message`]. The frame ends with the sender's monotonic time in microseconds
//! (8).
//!
//! A frame of the second stream has one large envelope and a number (8). Its placeholder is an
//! envelope from incarnation 0 to that number. The receiver sends empty frames while bytes arrive.

use aether_core::{
    Time,
    wire::{Reader, WireError, Writer},
};
use aether_mesh::FrameReader;
use tokio_util::bytes::Bytes;

use crate::raft::{
    proto::{Body, Mark, Message},
    storage::encode,
    ticket::Secret,
};

/// A message with its group, sender and recipient.
#[derive(Debug)]
pub(in crate::raft) struct Envelope {
    pub(in crate::raft) group: Secret,
    pub(in crate::raft) from: u64,
    pub(in crate::raft) to: u64,
    pub(in crate::raft) message: Message,
}

impl Envelope {
    pub(super) const fn placeholder(group: Secret, number: u64) -> Self {
        Self { group, from: 0, to: number, message: Message { term: 0, body: Body::Stale } }
    }

    pub(super) fn placeholder_number(&self) -> Option<u64> {
        (self.from == 0).then_some(self.to)
    }

    /// Returns the recipient of an append that has only the heads of an incarnation's own batches.
    /// No incarnation has the highest bit set.
    pub(in crate::raft) const fn abridged_to(incarnation: u64) -> u64 {
        incarnation | 1 << 63
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        self.message.write(writer.array(&self.group.0).u64(self.from).u64(self.to));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let group = Secret(reader.array()?);
        Ok(Self { group, from: reader.u64()?, to: reader.u64()?, message: Message::read(reader)? })
    }

    /// Decodes a frame of the second stream.
    pub(super) fn decode_large(bytes: &[u8]) -> Result<(u64, Self), WireError> {
        let mut reader = Reader::new(bytes);
        let envelope = Self::read(&mut reader)?;
        Ok((reader.u64()?, envelope))
    }
}

/// A frame after the greeting.
#[derive(Debug)]
pub(in crate::raft) struct Frame {
    pub(in crate::raft) mark: Mark,
    pub(in crate::raft) envelopes: Vec<Envelope>,
    /// The sender's time.
    pub(in crate::raft) sent: Time,
    /// Whether a large message is still on its way after this frame.
    pub(in crate::raft) awaits_large: bool,
}

impl Frame {
    /// Decodes a frame, up to the first envelope of a kind that this release doesn't know.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (bytes, sent) = bytes.split_last_chunk()?;
        let mut reader = Reader::new(bytes);
        let mark = Mark::read(&mut reader).ok()?;
        let envelopes = std::iter::from_fn(|| Envelope::read(&mut reader).ok()).collect();
        let sent = Time::from_micros(u64::from_be_bytes(*sent));
        Some(Self { mark, envelopes, sent, awaits_large: false })
    }
}

/// The first frame that each end of a link sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) struct Greeting {
    pub(in crate::raft) nonce: u64,
    pub(in crate::raft) seen: Option<Mark>,
}

impl Greeting {
    pub(in crate::raft) const fn new(nonce: u64, seen: Option<Mark>) -> Self {
        Self { nonce, seen }
    }

    pub(super) fn encode(&self) -> Bytes {
        let write = |writer: &mut Writer| {
            writer.u64(self.nonce);
            self.seen.iter().for_each(|mark| mark.write(writer));
            writer.u8(1);
        };
        encode(write).into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let nonce = reader.u64().ok()?;
        let has_mark = reader.clone().rest().len() >= size_of::<Mark>();
        let seen = if has_mark { Mark::read(&mut reader).ok() } else { None };
        (reader.u8().ok()? == 1).then_some(Self { nonce, seen })
    }

    pub(super) async fn receive(reader: &mut FrameReader) -> Option<Self> {
        Self::decode(&reader.next().await.ok()??)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greeting_round_trips_and_needs_its_last_byte() {
        for seen in [None, Some(Mark { run: 1, nonce: 2, synced: 1 })] {
            let bytes = Greeting::new(1, seen).encode();
            assert_eq!(Greeting::decode(&bytes), Some(Greeting { nonce: 1, seen }));
            assert_eq!(Greeting::decode(&bytes[..bytes.len() - 1]), None);
        }
    }
}
