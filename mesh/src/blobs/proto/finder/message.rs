//! Wire messages of the finder.

use aether_core::{
    BlobId,
    wire::{self, WireError},
};
use minicbor::{Decode, Encode, bytes::ByteArray};

/// Maximum number of blobs in one query.
pub const MAX_IDS: usize = 16;

/// Maximum number of holders that one query requests.
pub const MAX_ENOUGH: u8 = 16;

/// Maximum size of a [`QueryMessage`] in bytes, including fields added by later releases.
pub const MAX_SHOUT: usize = 1024;

/// A message broadcast on the finder's topic. Its envelope is signed by its author.
///
/// Encoded in CBOR as a flat array of a kind (0 `Look`, 1 `Enough`) and the fields. Later releases
/// may add fields.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "Shout")]
pub enum QueryMessage {
    /// A query for the holders of any of these blobs.
    Look {
        /// A random number chosen by the requester, which identifies the query in replies.
        nonce: u64,
        /// The blobs: 1 to [`MAX_IDS`].
        ids: Vec<BlobId>,
        /// The number of holders wanted per blob: 1 to [`MAX_ENOUGH`].
        enough: u8,
    },
    /// The requester has found enough holders and needs no further replies to its query.
    Enough {
        /// The query's nonce.
        nonce: u64,
    },
}

/// The reply to a query, sent directly to the requester.
///
/// Encoded in CBOR as an array of the fields. Later releases may add fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct QueryReply {
    /// The query's nonce.
    #[n(0)]
    pub nonce: u64,
    /// Bit `i` is set if the sender holds at least part of the query's `i`-th blob. Never zero.
    #[n(1)]
    pub held: u16,
    /// Bit `i` is set if the sender holds all of the query's `i`-th blob. A subset of `held`.
    #[n(2)]
    pub whole: u16,
}

#[derive(Encode, Decode)]
#[cbor(flat)]
enum Wire {
    #[n(0)]
    Look {
        #[n(0)]
        nonce: u64,
        #[n(1)]
        ids: Vec<ByteArray<32>>,
        #[n(2)]
        enough: u8,
    },
    #[n(1)]
    Enough {
        #[n(0)]
        nonce: u64,
    },
}

impl QueryMessage {
    /// Encodes the message.
    pub fn encode(&self) -> Vec<u8> {
        wire::to_cbor(&match self {
            Self::Look { nonce, ids, enough } => {
                let ids = ids.iter().map(|id| (*id.as_bytes()).into()).collect();
                Wire::Look { nonce: *nonce, ids, enough: *enough }
            }
            Self::Enough { nonce } => Wire::Enough { nonce: *nonce },
        })
    }

    /// Decodes the output of [`encode`](Self::encode) and checks its bounds. Memory use is linear
    /// in the input size, and input longer than [`MAX_SHOUT`] is rejected.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        if bytes.len() > MAX_SHOUT {
            return Err(WireError::TooLong { len: bytes.len(), max: MAX_SHOUT });
        }
        match wire::from_cbor(bytes)? {
            Wire::Look { nonce, ids, enough } => {
                let are_few = (1..=MAX_IDS).contains(&ids.len());
                if !are_few || !(1..=MAX_ENOUGH).contains(&enough) {
                    return Err(WireError::TooLong { len: ids.len(), max: MAX_IDS });
                }
                let ids = ids.into_iter().map(|id| BlobId::from_bytes(id.into())).collect();
                Ok(Self::Look { nonce, ids, enough })
            }
            Wire::Enough { nonce } => Ok(Self::Enough { nonce }),
        }
    }
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXLOWER;
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn golden_vectors() {
        let ids = vec![BlobId::from_bytes([0xaa; 32]), BlobId::from_bytes([0xbb; 32])];
        let here = QueryReply { nonce: 7, held: 0b11, whole: 0b10 };
        let found = [
            ("look", QueryMessage::Look { nonce: 7, ids, enough: 8 }.encode()),
            ("enough", QueryMessage::Enough { nonce: 7 }.encode()),
            ("here", wire::to_cbor(&here)),
        ];
        let golden = include_str!("../../../../tests/golden/blob-finder-v1.txt");
        let lines = golden.lines().filter(|line| !line.starts_with('#'));
        let found = found.map(|(name, bytes)| format!("{name} {}", HEXLOWER.encode(&bytes)));
        assert_eq!(found.to_vec(), lines.collect::<Vec<_>>());
        assert_eq!(wire::from_cbor(&wire::to_cbor(&here)), Ok(here));
    }

    #[test]
    fn looks_have_bounds() {
        let look = |ids: usize, enough| {
            let ids = vec![BlobId::from_bytes([1; 32]); ids];
            QueryMessage::decode(&QueryMessage::Look { nonce: 1, ids, enough }.encode()).is_ok()
        };
        assert!(look(1, 1) && look(MAX_IDS, MAX_ENOUGH));
        assert!(!look(0, 1) && !look(MAX_IDS + 1, 1) && !look(1, 0) && !look(1, MAX_ENOUGH + 1));
        assert!(QueryMessage::decode(&[0; MAX_SHOUT + 1]).is_err());
    }

    proptest! {
        #[test]
        fn decoding_undoes_encoding(
            nonce: u64,
            ids in vec(any::<[u8; 32]>(), 1..=MAX_IDS),
            enough in 1..=MAX_ENOUGH,
        ) {
            let ids = ids.into_iter().map(BlobId::from_bytes).collect();
            let look = QueryMessage::Look { nonce, ids, enough };
            for shout in [look, QueryMessage::Enough { nonce }] {
                prop_assert_eq!(QueryMessage::decode(&shout.encode()), Ok(shout));
            }
        }

        #[test]
        fn hostile_bytes_are_harmless(bytes in vec(any::<u8>(), 0..300)) {
            let _ = QueryMessage::decode(&bytes);
            let _ = wire::from_cbor::<QueryReply>(&bytes);
        }
    }
}
