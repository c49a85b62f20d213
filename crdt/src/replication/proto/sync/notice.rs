//! Notices: the messages by which a replica announces entries and asks for them, explains a
//! refusal, and reports its trash and its checkpoints.

use aether_core::wire::{WireError, from_cbor, to_cbor};
use minicbor::{
    Decode, Encode,
    bytes::{ByteArray, ByteVec},
};

use super::{MAX_MESSAGE, WireEntryId, message::within};

/// Maximum number of headers in a proof. That many of the largest fit in a message.
pub(crate) const MAX_PROOF: usize = 80;

/// A notice, encoded like a [message](super::Message) with a type number of its own.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(flat)]
#[non_exhaustive]
pub enum Notice {
    /// The sender knows of no role of the receiver, and sends it no entries.
    #[n(11)]
    Denied {
        /// Signed headers that show how the receiver lost its role, if it had one.
        #[n(0)]
        proof: Vec<ByteVec>,
    },
    /// The sender no longer denies the receiver.
    #[n(12)]
    Admitted,
    /// The sender rejected an entry.
    #[n(13)]
    Rejected {
        /// The entry.
        #[n(0)]
        entry: WireEntryId,
        /// The number of a [`Reason`].
        #[n(1)]
        reason: u8,
    },
    /// The sender wants the receiver's announcements, or no longer does.
    #[n(14)]
    Follow {
        /// Whether it does.
        #[n(0)]
        is_on: bool,
    },
    /// An announcement: these feeds have grown since the last announcement or comparison.
    #[n(15)]
    Grown {
        /// At most [`MAX_ROWS`](super::MAX_ROWS) feeds, each with its highest number (8 bytes).
        #[n(0)]
        tops: ByteVec,
        /// A number for the sender's state, which a request repeats.
        #[n(1)]
        mark: u64,
    },
    /// A request for the entries that come after these rows. `Done` follows them.
    #[n(16)]
    Want {
        /// The sender's rows for the feeds in which it is behind, as in a comparison.
        #[n(0)]
        rows: ByteVec,
        /// Whether this is the last part of the request.
        #[n(1)]
        last: bool,
        /// The mark of the last announcement that has arrived, or 0.
        #[n(2)]
        mark: u64,
    },
    /// The sender has sent what it was asked for, or has stopped.
    #[n(17)]
    Done,
    /// The sender takes back its request.
    #[n(18)]
    Stop,
    /// The revoked entries that the sender has, in place of its last such notice.
    #[n(19)]
    Trashed {
        /// At most 64 chains: each one's last entry (80) and authority (80), the number of its
        /// entries (8), and its last time in milliseconds (8).
        #[n(0)]
        chains: ByteVec,
    },
    /// The checkpoints that the sender holds, in place of its last such notice.
    #[n(20)]
    Checkpoints {
        /// At most 64, each with its generation (8) and id (32).
        #[n(0)]
        labels: ByteVec,
    },
    /// A request for a page of a checkpoint. `Page` answers it.
    #[n(21)]
    WantPage {
        /// The checkpoint.
        #[n(0)]
        id: ByteArray<32>,
        /// The page's index.
        #[n(1)]
        index: u32,
    },
    /// The page that was asked for.
    #[n(22)]
    Page {
        /// The page, or nothing if the sender doesn't have it.
        #[n(0)]
        page: ByteVec,
    },
}

impl Notice {
    /// Encodes the notice for the wire.
    pub fn encode(&self) -> Vec<u8> {
        to_cbor(self)
    }

    /// Decodes a notice, or returns `None` for any other type of message.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        within(bytes.len(), MAX_MESSAGE)?;
        let mut ahead = minicbor::Decoder::new(bytes);
        ahead.array().map_err(|_| WireError::Cbor)?;
        if !matches!(ahead.u32(), Ok(11..=22)) {
            return Ok(None);
        }
        let notice = from_cbor(bytes)?;
        if let Self::Denied { proof } = &notice {
            within(proof.len(), MAX_PROOF)?;
        }
        Ok(Some(notice))
    }
}

/// Why a peer says that it rejects an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The peer gave no reason that this release knows.
    #[default]
    Unknown = 0,
    /// The author may not write the feed.
    Access = 1,
    /// The space has reached a limit on feeds or access operations.
    Limit = 2,
    /// The feed is forked, and other branches are retained.
    Fork = 3,
    /// The entry depends on one that the peer lacks.
    Dependency = 4,
    /// The peer is a keeper whose quota for the space is used up.
    Quota = 5,
}

impl Reason {
    pub(crate) const fn from_number(number: u8) -> Self {
        match number {
            1 => Self::Access,
            2 => Self::Limit,
            3 => Self::Fork,
            4 => Self::Dependency,
            5 => Self::Quota,
            _ => Self::Unknown,
        }
    }
}
