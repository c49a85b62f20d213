//! Links: one stream between two nodes, for all spaces that they share.
//!
//! Each frame is prefixed with its length in four bytes, big endian:
//!
//! | first byte | rest | meaning |
//! |---|---|---|
//! | 0 | tag (32) | the sender has this space and starts a session in it |
//! | 1 | the tag's first 8 bytes | the sender has closed that session |
//! | 2 | the tag's first 8 bytes, message | a session [message](crate::proto::sync::Message) |
//!
//! A tag is BLAKE3, context `aether 2026-11 space tag v1`, of the space's id, the sender's key and
//! the receiver's key. Without the id, a node can neither compute a tag nor learn anything from
//! one, and a tag made for one node is useless to another. This matters because anyone who learns
//! the id of an open space can join it.

use aether_core::{Domain, PublicKey};
use aether_mesh::{PeerId, Stream};
use tokio::sync::mpsc;
use tokio_util::bytes::Bytes;

use super::proto::sync::MAX_MESSAGE;
use crate::log::proto::id::SpaceId;

const TAG: Domain = Domain::new("aether 2026-11 space tag v1");

/// Maximum frame length.
const MAX_FRAME: usize = 1 + 8 + MAX_MESSAGE;

/// Maximum number of frames queued for writing.
const MAX_UNSENT: usize = 4096;

/// A hash that identifies a space in one direction of a link.
pub(crate) type Tag = [u8; 32];

/// The first bytes of a tag, which identify the session in later frames.
pub(crate) type TagPrefix = [u8; 8];

pub(crate) fn tag(space: &SpaceId, from: &PublicKey, to: &PublicKey) -> Tag {
    let mut hasher = TAG.hasher();
    hasher.update(space.as_hash().as_bytes()).update(from.as_bytes()).update(to.as_bytes());
    *hasher.finish().as_bytes()
}

pub(super) fn tag_prefix(tag: &Tag) -> TagPrefix {
    *tag.first_chunk().expect("a tag has 32 bytes")
}

/// A frame on a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Offer(Tag),
    End(TagPrefix),
    Message(TagPrefix, Bytes),
}

impl Frame {
    fn encode(&self) -> Bytes {
        match self {
            Self::Offer(tag) => [&[0][..], tag].concat().into(),
            Self::End(front) => [&[1][..], front].concat().into(),
            Self::Message(front, bytes) => [&[2][..], front, bytes].concat().into(),
        }
    }

    fn decode(bytes: Bytes) -> Option<Self> {
        let (kind, rest) = bytes.split_first()?;
        match kind {
            0 => Some(Self::Offer(rest.try_into().ok()?)),
            1 => Some(Self::End(rest.try_into().ok()?)),
            2 => Some(Self::Message(*rest.first_chunk()?, bytes.slice(9..))),
            _ => None,
        }
    }
}

/// An event from a link to the driver.
#[derive(Debug)]
pub(crate) enum Event {
    Up { peer: PeerId, number: u64, frames: mpsc::Sender<Frame> },
    Frame { peer: PeerId, number: u64, frame: Frame },
    Down { peer: PeerId, number: u64 },
}

/// Forwards frames both ways until the driver drops its sender or the peer disconnects.
pub(super) async fn run(stream: Stream, number: u64, events: mpsc::Sender<Event>) {
    let peer = stream.peer();
    let (writer, mut reader) = stream.into_frames(MAX_FRAME);
    let (frames, unsent) = mpsc::channel::<Frame>(MAX_UNSENT);
    if events.send(Event::Up { peer, number, frames }).await.is_err() {
        return;
    }
    let writing = writer.forward(unsent, |frame| frame.encode());
    let reading = async {
        while let Ok(Some(bytes)) = reader.next().await {
            let Some(frame) = Frame::decode(bytes) else { return };
            // Backpressure: nothing is read while the driver is busy.
            if events.send(Event::Frame { peer, number, frame }).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        result = writing => if let Err(error) = result {
            tracing::debug!(%peer, %error, "replication stream failed");
        },
        () = reading => {}
    }
    let _ = events.send(Event::Down { peer, number }).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_read_as_they_were_written() {
        let frames = [
            Frame::Offer([7; 32]),
            Frame::End([8; 8]),
            Frame::Message([9; 8], Bytes::from_static(b"hello")),
        ];
        for frame in frames {
            assert_eq!(Frame::decode(frame.encode()), Some(frame));
        }
        for torn in [&[][..], &[0, 1], &[1], &[2, 1, 2], &[3]] {
            assert_eq!(Frame::decode(torn.into()), None);
        }
    }

    #[test]
    fn a_tag_is_of_one_space_and_one_direction() {
        let keys = [1, 2].map(|byte| PublicKey::from_bytes([byte; 32]));
        let space = |byte| SpaceId::from_hash(aether_core::Hash::from_bytes([byte; 32]));
        let one = tag(&space(1), &keys[0], &keys[1]);
        assert_ne!(one, tag(&space(1), &keys[1], &keys[0]));
        assert_ne!(one, tag(&space(2), &keys[0], &keys[1]));
    }
}
