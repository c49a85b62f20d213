//! The link: small datagrams between two connected nodes, outside gossip.
//!
//! Frames are delivered at most once and unordered; a protocol that needs a response retries.
//! Frames are CBOR (RFC 8949): an array of a kind and a map with integer keys. Unknown keys and
//! kinds are ignored, so that later releases can add more.
//!
//! | kind | frame | content |
//! |---|---|---|
//! | 0 | [`Tips`] | the sender has everything below `next` of these streams |
//! | 1 | [`Want`] | a request for envelopes |
//! | 2 | [`Have`] | the requested envelopes |
//! | 3 | roster | see [`roster::Message`] |
//! | 4 | services | see [`directory::Message`] |
//! | 5 | access | see [`access::Message`] |
//! | 6 | blobs | see [`QueryReply`] |
//! | 7 | exchange | see [`roster::Exchange`] |
//! | 8 | carry | a topic's id, which the receiver is asked to join for a minute |
//! | 23 | [`PROBE`] | none: this kind is never assigned |

use aether_core::{
    Hash, PublicKey,
    wire::{WireError, from_cbor},
};
use minicbor::{
    Decode, Encode,
    bytes::{ByteArray, ByteVec},
};

use crate::{
    access::proto as access,
    blobs::proto::finder::QueryReply,
    common::proto::{frame_kind, gossip::TopicId},
    membership::proto as roster,
    services::proto::directory,
};

/// Maximum frame size in bytes. The transport rejects larger frames before allocating.
pub const MAX_FRAME: usize = 256 * 1024;

/// A frame that every release acknowledges and ignores, used to test a connection.
pub const PROBE: [u8; 3] = [0x82, 23, 0xa0];

/// Maximum entries in one [`Tips`] or [`Want`].
pub const MAX_ENTRIES: usize = 64;

/// A message between two neighbours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// The sender's position in each author's sequence of envelopes.
    Tips(Tips),
    /// A request for missing envelopes.
    Want(Want),
    /// A response with requested envelopes.
    Have(Have),
    /// A membership message.
    Roster(roster::Message),
    /// A digest of the roster, a request for cards, or news.
    Exchange(roster::Exchange),
    /// A service discovery message.
    Services(directory::Message),
    /// An access control message.
    Access(access::Message),
    /// A blob provider announcement.
    Blobs(QueryReply),
}

/// The sender's position in each author's sequence of envelopes on a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tips {
    /// The topic.
    pub topic: TopicId,
    /// At most [`MAX_ENTRIES`] streams.
    pub tips: Vec<Tip>,
}

/// A position in one author's sequence of envelopes. All envelopes numbered below `next` were
/// received, or skipped as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tip {
    /// The stream's author.
    pub author: PublicKey,
    /// The author's incarnation.
    pub incarnation: u64,
    /// The sequence number of the first envelope that is neither received nor skipped.
    pub next: u64,
}

/// A request for envelopes from the receiver's cache of recent envelopes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Want {
    /// The topic.
    pub topic: TopicId,
    /// The stream's author.
    pub author: PublicKey,
    /// The author's incarnation.
    pub incarnation: u64,
    /// The sequence numbers of the requested envelopes: ascending, and at most [`MAX_ENTRIES`].
    pub numbers: Vec<u64>,
}

/// A response with complete envelopes, which the receiver validates like any others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Have {
    /// The topic.
    pub topic: TopicId,
    /// The requested envelopes that were cached and fit in the frame.
    pub envelopes: Vec<Vec<u8>>,
}

/// An error decoding a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The kind is from a later release. The frame is ignored without a penalty.
    #[error("unknown frame kind {kind}")]
    UnknownKind {
        /// Kind found.
        kind: u64,
    },
    /// The bytes are not a valid frame.
    #[error("the frame is malformed")]
    Malformed(#[from] WireError),
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct TipsBody {
    #[n(0)]
    topic: ByteArray<32>,
    #[n(1)]
    tips: Vec<TipBody>,
}

#[derive(Encode, Decode)]
struct TipBody {
    #[n(0)]
    author: ByteArray<32>,
    #[n(1)]
    incarnation: u64,
    #[n(2)]
    next: u64,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct WantBody {
    #[n(0)]
    topic: ByteArray<32>,
    #[n(1)]
    author: ByteArray<32>,
    #[n(2)]
    incarnation: u64,
    #[n(3)]
    numbers: Vec<u64>,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct HaveBody {
    #[n(0)]
    topic: ByteArray<32>,
    #[n(1)]
    envelopes: Vec<ByteVec>,
}

impl Frame {
    /// Encodes the frame.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Tips(tips) => frame_kind::encode(frame_kind::TIPS, &TipsBody::from(tips)),
            Self::Want(want) => frame_kind::encode(frame_kind::WANT, &WantBody::from(want)),
            Self::Have(have) => frame_kind::encode(frame_kind::HAVE, &HaveBody::from(have)),
            Self::Roster(message) => frame_kind::encode(frame_kind::ROSTER, message),
            Self::Exchange(exchange) => frame_kind::encode(frame_kind::EXCHANGE, exchange),
            Self::Services(message) => frame_kind::encode(frame_kind::SERVICES, message),
            Self::Access(message) => frame_kind::encode(frame_kind::ACCESS, message),
            Self::Blobs(here) => frame_kind::encode(frame_kind::BLOBS, here),
        }
    }

    /// Decodes a frame. The transport has already bounded the input by [`MAX_FRAME`].
    pub fn decode(bytes: &[u8]) -> Result<Self, FrameError> {
        let (kind, body) = frame_kind::split(bytes)?;
        let frame = match kind {
            frame_kind::TIPS => Self::Tips(from_cbor::<TipsBody>(body)?.into()),
            frame_kind::WANT => Self::Want(from_cbor::<WantBody>(body)?.into()),
            frame_kind::HAVE => Self::Have(from_cbor::<HaveBody>(body)?.into()),
            frame_kind::ROSTER => Self::Roster(from_cbor(body)?),
            frame_kind::EXCHANGE => Self::Exchange(from_cbor(body)?),
            frame_kind::SERVICES => Self::Services(from_cbor(body)?),
            frame_kind::ACCESS => match access::Message::decode(body)? {
                Some(message) => Self::Access(message),
                None => return Err(FrameError::UnknownKind { kind }),
            },
            frame_kind::BLOBS => Self::Blobs(from_cbor(body)?),
            kind => return Err(FrameError::UnknownKind { kind }),
        };
        match &frame {
            Self::Tips(tips) if tips.tips.len() > MAX_ENTRIES => Err(too_many(tips.tips.len())),
            Self::Want(want) if want.numbers.len() > MAX_ENTRIES => {
                Err(too_many(want.numbers.len()))
            }
            _ => Ok(frame),
        }
    }
}

fn too_many(len: usize) -> FrameError {
    WireError::TooLong { len, max: MAX_ENTRIES }.into()
}

impl From<&Tips> for TipsBody {
    fn from(tips: &Tips) -> Self {
        let tip = |tip: &Tip| TipBody {
            author: (*tip.author.as_bytes()).into(),
            incarnation: tip.incarnation,
            next: tip.next,
        };
        Self { topic: topic_out(&tips.topic), tips: tips.tips.iter().map(tip).collect() }
    }
}

impl From<TipsBody> for Tips {
    fn from(body: TipsBody) -> Self {
        let tip = |tip: TipBody| Tip {
            author: PublicKey::from_bytes(tip.author.into()),
            incarnation: tip.incarnation,
            next: tip.next,
        };
        Self { topic: topic_in(body.topic), tips: body.tips.into_iter().map(tip).collect() }
    }
}

impl From<&Want> for WantBody {
    fn from(want: &Want) -> Self {
        Self {
            topic: topic_out(&want.topic),
            author: (*want.author.as_bytes()).into(),
            incarnation: want.incarnation,
            numbers: want.numbers.clone(),
        }
    }
}

impl From<WantBody> for Want {
    fn from(body: WantBody) -> Self {
        Self {
            topic: topic_in(body.topic),
            author: PublicKey::from_bytes(body.author.into()),
            incarnation: body.incarnation,
            numbers: body.numbers,
        }
    }
}

impl From<&Have> for HaveBody {
    fn from(have: &Have) -> Self {
        let envelopes = have.envelopes.iter().cloned().map(ByteVec::from).collect();
        Self { topic: topic_out(&have.topic), envelopes }
    }
}

impl From<HaveBody> for Have {
    fn from(body: HaveBody) -> Self {
        let envelopes = body.envelopes.into_iter().map(Vec::from).collect();
        Self { topic: topic_in(body.topic), envelopes }
    }
}

fn topic_out(topic: &TopicId) -> ByteArray<32> {
    (*topic.as_hash().as_bytes()).into()
}

fn topic_in(bytes: ByteArray<32>) -> TopicId {
    TopicId::from_hash(Hash::from_bytes(bytes.into()))
}

#[cfg(test)]
mod tests {
    use aether_core::wire::to_cbor;

    use proptest::prelude::*;

    use super::*;

    fn topic() -> TopicId {
        TopicId::from_hash(Hash::from_bytes([9; 32]))
    }

    fn frames() -> Vec<Frame> {
        let author = PublicKey::from_bytes([1; 32]);
        let tip = Tip { author, incarnation: 5, next: 6 };
        vec![
            Frame::Tips(Tips { topic: topic(), tips: vec![tip] }),
            Frame::Want(Want { topic: topic(), author, incarnation: 5, numbers: vec![6, 8] }),
            Frame::Have(Have { topic: topic(), envelopes: vec![b"one".to_vec(), vec![]] }),
            Frame::Roster(roster::Message::Ping { number: 3, updates: vec![] }),
            Frame::Services(directory::Message::Ask { below: 9 }),
            Frame::Blobs(QueryReply { nonce: 3, held: 3, whole: 1 }),
            Frame::Access(access::Message::Ask),
            Frame::Access(access::Message::Want { held: vec![7; 32].into() }),
        ]
    }

    #[test]
    fn a_probe_is_no_fault() {
        assert_eq!(Frame::decode(&PROBE), Err(FrameError::UnknownKind { kind: 23 }));
    }

    #[test]
    fn frames_round_trip() {
        for frame in frames() {
            assert_eq!(Frame::decode(&frame.encode()), Ok(frame));
        }
    }

    #[test]
    fn cut_frames_are_malformed() {
        for frame in frames() {
            let bytes = frame.encode();
            for cut in 0..bytes.len() {
                assert!(Frame::decode(&bytes[..cut]).is_err(), "{frame:?} cut at {cut}");
            }
        }
    }

    #[test]
    fn a_later_release_may_add_keys_and_kinds() {
        // A frame of kind 0 whose map has the key 7, which this release doesn't know.
        let mut bytes = vec![0x82, 0x00, 0xa3, 0x00, 0x58, 0x20];
        bytes.extend([9; 32]);
        bytes.extend([0x01, 0x80, 0x07, 0x63, b'n', b'e', b'w']);
        assert_eq!(Frame::decode(&bytes), Ok(Frame::Tips(Tips { topic: topic(), tips: vec![] })));
        let newer = to_cbor(&(99u64, "whatever"));
        assert_eq!(Frame::decode(&newer), Err(FrameError::UnknownKind { kind: 99 }));
    }

    #[test]
    fn entries_are_bounded() {
        let tip = Tip { author: PublicKey::from_bytes([1; 32]), incarnation: 1, next: 1 };
        let frame = Frame::Tips(Tips { topic: topic(), tips: vec![tip; MAX_ENTRIES + 1] });
        assert!(matches!(Frame::decode(&frame.encode()), Err(FrameError::Malformed(_))));
    }

    #[test]
    fn a_length_that_a_remote_names_is_not_believed() {
        // An array that declares 2^60 entries and contains none.
        let mut bytes = vec![0x82, 0x00, 0xa2, 0x00, 0x58, 0x20];
        bytes.extend([9; 32]);
        bytes.extend([0x01, 0x9b, 0x10, 0, 0, 0, 0, 0, 0, 0]);
        assert!(Frame::decode(&bytes).is_err());
    }

    proptest! {
        #[test]
        fn hostile_bytes_are_harmless(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = Frame::decode(&bytes);
        }
    }
}
