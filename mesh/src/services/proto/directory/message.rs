//! Sync messages, by which a node fetches from a neighbour the announcements published before it
//! connected.

use minicbor::{Decode, Encode, bytes::ByteVec};

/// Maximum number of announcements in one message.
pub const MAX_TOLD: usize = 64;

/// A sync message between neighbours.
///
/// Encoded in CBOR as a flat array of a kind (0 `Ask`, 1 `Tell`) and the fields. Later releases may
/// add fields.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(flat)]
pub enum Message {
    /// A request for a page of announcements.
    #[n(0)]
    Ask {
        /// The cursor from the previous page, or `u64::MAX` for the first.
        #[n(0)]
        below: u64,
    },
    /// A page of announcements.
    #[n(1)]
    Tell {
        /// The request's `below`.
        #[n(0)]
        asked: u64,
        /// At most [`MAX_TOLD`] announcements, most recently learnt first.
        #[n(1)]
        announcements: Vec<PageEntry>,
        /// The cursor for the next page, if there is one. It is opaque to the receiver, and less
        /// than `asked`.
        #[n(2)]
        below: Option<u64>,
    },
}

/// An announcement forwarded by a neighbour.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct PageEntry {
    /// The announcement, byte for byte.
    #[n(0)]
    pub bytes: ByteVec,
    /// The total time for which the forwarding nodes have held it, in milliseconds.
    #[n(1)]
    pub age: u64,
}
