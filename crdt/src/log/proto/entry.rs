//! Entries: the signed units of a feed, and their validity rules.
//!
//! An entry is a [`Header`] and a [`Payload`]. The header is signed, links to the author's previous
//! header, and holds the root of a Merkle tree over the payload's operations, so that operations
//! can be dropped later and the rest still be proven against the original header.
//!
//! **Validity** depends only on the entry and its ancestors in its own feed: not on other feeds,
//! the clock, or the sender. So all replicas always agree on it, and every limit here is part of
//! the format, not configuration. The rules and their checks, cheapest first:
//!
//! 1. **Layout and limits**: [`Header::decode`].
//! 2. **Signature**: [`Header::verify`], the only way to make a received header [`Checked`].
//! 3. **Chain**: space, feed, number, link and time follow the previous header:
//!    [`Header::follows`]. The authority is fixed: rule 1 allows it only in the first header.
//! 4. **Space**: [`Header::fits`], which also forbids payloads and citations in owners' own feeds.
//! 5. **Payload**: [`Entry::new`] combines a checked header with its matching payload;
//!    [`Entry::bare`] is for a header whose payload was discarded.
//!
//! An author creates entries with a [`Draft`], which obeys all these rules. Integers are big endian
//! everywhere, and each value has exactly one encoding.
//!
//! ```
//! use aether_core::SecretKey;
//! use aether_crdt::proto::entry::{Authority, Collection, Draft, Entry, Header, Kind};
//! use aether_crdt::proto::entry::{Payload, Place};
//! use aether_crdt::proto::{id::FeedId, space::Genesis, space::Mode, time::Wall};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // A space that everyone may write to.
//! let owner = SecretKey::from_bytes([1; 32]);
//! let genesis = Genesis::new(Mode::Open, [7; 16], "guests", [owner.public()])?;
//!
//! // An author begins a feed in it. Salt and incarnation are random in earnest.
//! let (author, now) = (SecretKey::from_bytes([2; 32]), Wall::from_millis(1_800_000_000_000));
//! let feed = FeedId::begin(author.public(), now, 0x1234);
//! let mut draft = Draft::new();
//! draft.op(Collection::new(Kind::Set, "names"), b"Ada".to_vec())?;
//! let place = Place::first(genesis.space_id(), feed, Authority::Genesis);
//! let entry = draft.sign(&author, place, now)?;
//! let (header, payload) = (entry.header().encode(), entry.payload().as_bytes().to_vec());
//!
//! // Whoever receives the bytes checks all that can be checked.
//! let header = Header::decode(&header)?.verify()?;
//! header.fits(&genesis, Authority::Genesis)?;
//! assert_eq!(Entry::new(header, Payload::decode(payload)?)?, entry);
//! # Ok(())
//! # }
//! ```

mod access;
mod body;
mod cipher;
mod draft;
mod grounds;
mod header;
#[cfg(feature = "net")]
mod masking;
mod payload;
mod sealed;

#[cfg(feature = "net")]
pub(crate) use self::masking::toggle_mask;
pub(crate) use self::sealed::{KEPT_FILES, Opened};
pub use self::{
    access::{
        AccessError, AccessOp, FeedPin, KeptTip, MAX_ACCESS_OP, MAX_KEPT, MAX_OVER, MAX_PINS,
        MAX_RUNS, Run,
    },
    body::{Authority, Content, MAX_FRONTIER, MAX_ROWS_PER_FEED},
    cipher::{ContentKey, KeyRecord},
    draft::{Draft, DraftError, Place},
    grounds::Grounds,
    header::{ChainError, Checked, Header, HeaderError, MAX_HEADER, SpaceRuleError},
    payload::{
        Collection, CollectionId, Group, Kind, MAX_GROUPS, MAX_OPS, MAX_PAYLOAD, Payload,
        PayloadError,
    },
    sealed::{KEY_RECORDS, MAX_KEY_RECORDS, SEALED},
};

/// An entry that is valid in isolation: a verified header with the payload that it commits to, or a
/// [bare](Self::bare) header without payload.
///
/// [`Header::follows`] and [`Header::fits`] check it against its feed and its space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    header: Checked<Header>,
    payload: Payload,
    opened: Option<Box<Opened>>,
}

impl Entry {
    /// Combines a header and a payload, checking the length, group count and root that the header
    /// states. Hashes the payload, a few milliseconds per MiB.
    pub fn new(header: Checked<Header>, payload: Payload) -> Result<Self, PayloadError> {
        if payload.content() != header.content() {
            return Err(PayloadError::OtherHeader);
        }
        Ok(Self { header, payload, opened: None })
    }

    /// Creates an entry whose payload an owner [discarded](AccessOp::Discard). It occupies its
    /// place in the feed and has no effect.
    pub fn bare(header: Checked<Header>) -> Self {
        Self { header, payload: Payload::default(), opened: None }
    }

    /// Whether its payload was discarded.
    pub fn is_bare(&self) -> bool {
        self.payload.as_bytes().is_empty() && !self.header.content().is_empty()
    }

    /// The header.
    pub const fn header(&self) -> &Checked<Header> {
        &self.header
    }

    /// The signed payload; an empty one, if it was discarded. See also [`plain`](Self::plain).
    pub const fn payload(&self) -> &Payload {
        &self.payload
    }
}

#[cfg(test)]
mod tests;
