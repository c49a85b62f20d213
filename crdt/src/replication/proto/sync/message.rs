//! The messages between two replicas of a space.

use aether_core::wire::{Reader, WireError, Writer, from_cbor, to_cbor};
use minicbor::{
    Decode, Encode,
    bytes::{ByteArray, ByteVec},
};

use super::Row;
use crate::log::proto::{
    entry::{MAX_HEADER, MAX_PAYLOAD},
    id::EntryId,
};

/// Maximum number of rows in one message.
pub const MAX_ROWS: usize = 256;

/// Maximum number of rejected entries in one acknowledgement.
pub const MAX_NOT: usize = 64;

/// Maximum message size in bytes: the largest entry plus framing.
pub const MAX_MESSAGE: usize = MAX_HEADER + MAX_PAYLOAD + 64;

/// An entry id as encoded by [`EntryId::write`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct WireEntryId(#[n(0)] ByteArray<{ EntryId::LEN }>);

impl From<EntryId> for WireEntryId {
    fn from(id: EntryId) -> Self {
        let mut writer = Writer::with_capacity(EntryId::LEN);
        id.write(&mut writer);
        Self(ByteArray::from(writer.finish().try_into().unwrap_or([0; EntryId::LEN])))
    }
}

impl From<WireEntryId> for EntryId {
    fn from(WireEntryId(bytes): WireEntryId) -> Self {
        let bytes: [u8; Self::LEN] = bytes.into();
        Self::read(&mut Reader::new(&bytes))
            .expect("any bytes of this length decode as an entry id")
    }
}

/// A message between replicas, sent over one ordered, reliable stream. It is encoded as a CBOR
/// array that starts with its type number. Unknown types are skipped, so later releases can add
/// more.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(flat)]
pub enum Message {
    /// A digest of the sender's state. At most 60 bytes.
    #[n(0)]
    Hello {
        /// The sender's [version](super::VERSION) of the protocol.
        #[n(0)]
        version: u8,
        /// Whether the receiver should reply with its own hello.
        #[n(1)]
        asks: bool,
        /// The [digest](super::digest) of all rows.
        #[n(2)]
        digest: ByteArray<32>,
        /// The number of feeds.
        #[n(3)]
        feeds: u32,
    },
    /// The sender's state for each feed.
    #[n(2)]
    Rows {
        /// Whether these are only the rows that differ from the receiver's, including empty ones,
        /// rather than all rows.
        #[n(0)]
        differing: bool,
        /// Whether this is the last message of the set.
        #[n(1)]
        last: bool,
        /// At most [`MAX_ROWS`], ascending, encoded by [`write_rows`](super::write_rows).
        #[n(2)]
        rows: ByteVec,
    },
    /// An entry.
    #[n(3)]
    Entry {
        /// The sequence number in this session, starting at 1, without gaps.
        #[n(0)]
        n: u64,
        /// [`Header::encode`](crate::proto::entry::Header::encode).
        #[n(1)]
        header: ByteVec,
        /// The payload; empty if it was discarded.
        #[n(2)]
        payload: ByteVec,
    },
    /// An acknowledgement of entries.
    #[n(5)]
    Ack {
        /// All entries up to this sequence number are synced, except those in `not`.
        #[n(0)]
        upto: u64,
        /// The sequence numbers of entries that were rejected without a protocol violation: at most
        /// [`MAX_NOT`], ascending.
        #[n(1)]
        not: Vec<u64>,
    },
    /// Two headers with the same feed and number, which prove that the author forked.
    #[n(7)]
    Evidence {
        /// The header with the smaller hash.
        #[n(0)]
        first: ByteVec,
        /// The other header.
        #[n(1)]
        second: ByteVec,
    },
    /// A request for an entry of a pinned chain, and for its ancestors.
    #[n(8)]
    Ask {
        /// The requested entry.
        #[n(0)]
        entry: WireEntryId,
        /// Entries at or below this number aren't needed.
        #[n(1)]
        floor: u64,
    },
    /// The first header of a feed that has no retained entries and that the next entry cites.
    #[n(9)]
    Credential {
        /// [`Header::encode`](crate::proto::entry::Header::encode).
        #[n(0)]
        header: ByteVec,
    },
    /// A report that an entry was rejected because its timestamp is too far ahead of the reporter's
    /// wall clock.
    #[n(10)]
    Early {
        /// The reporter's clock, in milliseconds since the Unix epoch.
        #[n(0)]
        clock: u64,
    },
}

/// The message type numbers known to this release.
const KNOWN_TYPES: [u32; 8] = [0, 2, 3, 5, 7, 8, 9, 10];

impl Message {
    /// Encodes the message for the wire.
    pub fn encode(&self) -> Vec<u8> {
        to_cbor(self)
    }

    /// Decodes a message, or returns `None` if it is from a later release. Checks only the sizes of
    /// its fields.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        within(bytes.len(), MAX_MESSAGE)?;
        let mut ahead = minicbor::Decoder::new(bytes);
        ahead.array().map_err(|_| WireError::Cbor)?;
        let number = ahead.u32().map_err(|_| WireError::Cbor)?;
        if !KNOWN_TYPES.contains(&number) {
            return Ok(None);
        }
        let message: Self = from_cbor(bytes)?;
        message.check()?;
        Ok(Some(message))
    }

    fn check(&self) -> Result<(), WireError> {
        match self {
            Self::Rows { rows, .. } => within(rows.len(), MAX_ROWS * Row::MAX),
            Self::Entry { header, payload, .. } => {
                within(header.len(), MAX_HEADER)?;
                within(payload.len(), MAX_PAYLOAD)
            }
            Self::Ack { not, .. } => within(not.len(), MAX_NOT),
            Self::Evidence { first, second } => {
                within(first.len(), MAX_HEADER)?;
                within(second.len(), MAX_HEADER)
            }
            Self::Credential { header } => within(header.len(), MAX_HEADER),
            Self::Hello { .. } | Self::Ask { .. } | Self::Early { .. } => Ok(()),
        }
    }
}

pub(super) fn within(len: usize, max: usize) -> Result<(), WireError> {
    if len > max { Err(WireError::TooLong { len, max }) } else { Ok(()) }
}
