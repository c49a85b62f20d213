//! Links: one stream between two nodes, for all spaces that they share.
//!
//! Each frame is prefixed with its length in four bytes, big endian:
//!
//! | first byte | rest | meaning |
//! |---|---|---|
//! | 0 | tag (32) | the sender [offers](super::proto::offers) one session in this space |
//! | 1 | the tag's first 8 bytes | the sender has closed that session |
//! | 2 | the tag's first 8 bytes, message | a session [message](crate::proto::sync::Message) |
//!
//! Any other first byte closes the link. The remaining frames are *extensions*: messages of the
//! session of eight zeros, of which unknown ones are ignored:
//!
//! | first byte of the message | rest | meaning |
//! |---|---|---|
//! | 0 | version (1) | the first frame; a peer with a lower version gets no session |
//! | 1 | tag (32) | the sender offers this space next, and may have forgotten an offer of it |
//! | 2 | tag (32) | the answer: a copy of the offer that waits, if there is one |
//! | 3 | the tag's first 8 bytes, message | presence |
//! | 4 | another frame, [deflated](super::deflate) | that frame |
//! | 5 | the tag's first 8 bytes, a [pack](super::pack) | entries |
//!
//! A tag is BLAKE3, context `aether 2026-11 space tag v1`, of the space's id, the sender's key and
//! the receiver's key. Without the id, a node can neither compute a tag nor learn anything from
//! one, and a tag made for one node is useless to another. This matters because anyone who learns
//! the id of an open space can join it. An outsider of a private mesh isn't even sent the tags of
//! spaces that it has no part in, so it can't count them.

use aether_core::{Domain, PublicKey};
use aether_mesh::{Clock, PeerId, Stream};
use tokio::sync::mpsc;
use tokio_util::bytes::Bytes;

use super::{
    deflate::{Deflater, inflate},
    outbox::MAX_UNSENT,
    pack::Pack,
    proto::{
        offers::{Tag, TagPrefix},
        sync::MAX_MESSAGE,
    },
};
use crate::log::proto::id::SpaceId;

const TAG: Domain = Domain::new("aether 2026-11 space tag v1");

/// Maximum frame length.
const MAX_FRAME: usize = 1 + 8 + MAX_MESSAGE;

/// The version of the link protocol.
pub(super) const VERSION: u8 = 3;

/// The start of every extension frame.
const EXTENSION: &[u8] = &[2, 0, 0, 0, 0, 0, 0, 0, 0];
/// The byte after that in a compressed frame.
const DEFLATED: u8 = 4;

pub(crate) fn tag(space: &SpaceId, from: &PublicKey, to: &PublicKey) -> Tag {
    let mut hasher = TAG.hasher();
    hasher.update(space.as_hash().as_bytes()).update(from.as_bytes()).update(to.as_bytes());
    *hasher.finish().as_bytes()
}

/// A frame on a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Offer(Tag),
    End(TagPrefix),
    Message(TagPrefix, Bytes),
    Version(u8),
    Recall(Tag),
    Reminder(Tag),
    Presence(TagPrefix, Bytes),
    Entries(TagPrefix, Pack),
}

impl Frame {
    /// Returns the size of the frame's variable part.
    pub(super) fn content_len(&self) -> usize {
        match self {
            Self::Message(_, bytes) | Self::Presence(_, bytes) => bytes.len(),
            Self::Entries(_, pack) => pack.content_len(),
            _ => 0,
        }
    }

    fn encode(&self) -> Bytes {
        match self {
            Self::Offer(tag) => [&[0][..], tag].concat().into(),
            Self::End(front) => [&[1][..], front].concat().into(),
            Self::Message(front, bytes) => [&[2][..], front, bytes].concat().into(),
            Self::Version(version) => [EXTENSION, &[0, *version]].concat().into(),
            Self::Recall(tag) => [EXTENSION, &[1], tag].concat().into(),
            Self::Reminder(tag) => [EXTENSION, &[2], tag].concat().into(),
            Self::Presence(front, bytes) => [EXTENSION, &[3], front, bytes].concat().into(),
            Self::Entries(front, pack) => [EXTENSION, &[5], front, &pack.encode()].concat().into(),
        }
    }

    fn decode(bytes: Bytes) -> Option<Self> {
        match bytes.strip_prefix(EXTENSION) {
            Some([DEFLATED, rest @ ..]) => Self::decode_plain(inflate(rest, MAX_FRAME)?.into()),
            _ => Self::decode_plain(bytes),
        }
    }

    fn decode_plain(bytes: Bytes) -> Option<Self> {
        match bytes.strip_prefix(EXTENSION) {
            Some([0, version, ..]) => return Some(Self::Version(*version)),
            Some([1, tag @ ..]) => return Some(Self::Recall(*tag.first_chunk()?)),
            Some([2, tag @ ..]) => return Some(Self::Reminder(*tag.first_chunk()?)),
            Some([3, rest @ ..]) => {
                let (front, message) = rest.split_first_chunk()?;
                return Some(Self::Presence(*front, bytes.slice_ref(message)));
            }
            Some([5, rest @ ..]) => {
                let (front, pack) = rest.split_first_chunk()?;
                return Some(Self::Entries(*front, Pack::decode(pack)?));
            }
            _ => {}
        }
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
    let clock = Clock::start();
    let mut deflater = Deflater::new();
    let writing = writer.forward(unsent, |frame| {
        let plain = frame.encode();
        if !matches!(frame, Frame::Entries(..))
            && let Some(deflated) = deflater.deflate(clock.now(), &plain)
        {
            return [EXTENSION, &[DEFLATED], &deflated].concat().into();
        }
        plain
    });
    let reading = async {
        while let Ok(Some(bytes)) = reader.next().await {
            let Some(mut frame) = Frame::decode(bytes) else { return };
            if let Frame::Entries(_, pack) = &mut frame {
                pack.verify().await;
            }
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
    fn extensions_round_trip_as_messages_of_the_zero_session() {
        let presence = |bytes: &'static [u8]| Frame::Presence([9; 8], bytes.into());
        let extensions = [
            Frame::Version(VERSION),
            Frame::Recall([7; 32]),
            Frame::Reminder([7; 32]),
            presence(b""),
            presence(b"here"),
            Frame::Message([0; 8], Bytes::from_static(b"a kind of the future")),
        ];
        for frame in extensions {
            let bytes = frame.encode();
            assert!(bytes.starts_with(&Frame::Message([0; 8], Bytes::new()).encode()));
            for len in 0..bytes.len() {
                assert_ne!(Frame::decode(bytes.slice(..len)).as_ref(), Some(&frame));
            }
            assert_eq!(Frame::decode(bytes), Some(frame));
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
