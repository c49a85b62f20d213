//! Headers: the signed part of an entry.

use std::ops::Deref;

use aether_core::{
    Domain, Hash, InvalidSignature, PublicKey, SecretKey, Signature,
    wire::{Reader, WireError},
};

use super::{
    access::{AccessError, AccessOp},
    body::{Authority, Body, Content},
};
use crate::log::proto::{
    id::{EntryId, FeedId, SpaceId, Tag},
    space::Genesis,
    time::Hybrid,
};

const HEADER: Domain = Domain::new("aether 2026-11 feed header v1");

/// Maximum size of a header that is decoded, in bytes.
pub const MAX_HEADER: usize = 12_288;

/// A header that obeys the context-free rules. Its signature is unverified until it is [`Checked`].
///
/// Version 1; integers are big endian. A header without frontier rows, authority or access
/// operation has 225 bytes, and the largest has 11,606.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 1 | version, 1 | |
/// | 1 | flags: 1 authority, 2 access operation | no others |
/// | 32 | space | |
/// | 32 | author's public key | |
/// | 8 | incarnation | |
/// | 8 | number | 1 or more |
/// | 32 | hash of the previous header | zeros exactly if the number is 1 |
/// | 8 | hybrid time | later than the previous header's |
/// | 4 | length of the payload in bytes | at most 1 MiB |
/// | 2 | number of its groups | at most 256; 0 exactly if the length is |
/// | 32 | its root | that of an empty tree if the length is 0 |
/// | 1 | number of frontier rows | at most 64 |
/// | 80 each | rows: author, incarnation, number, hash | see below |
/// | 80 | authority, if flagged: a grant's entry, or zeros for the genesis | the feed's |
/// | 2 + n | access operation, if flagged: its length and bytes | at most 6,400 bytes |
/// | 64 | signature | by the author, strict |
///
/// - The authority flag is set if and only if the entry number is 1.
/// - Frontier rows are strictly ascending and never cite the header's own feed. There are at most 2
///   per feed.
/// - An entry id in a frontier row or an authority has a number of at least 1.
///
/// The header's hash is BLAKE3, context `aether 2026-11 feed header v1`, of all bytes before the
/// signature, and the signature is over this hash. So one hash serves as link, id and signed
/// message: two signatures over the same content aren't a fork, and only the author can create two
/// headers with the same number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    body: Body,
    hash: Hash,
    signature: Signature,
}

impl Header {
    /// Returns the entry's space.
    pub const fn space(&self) -> SpaceId {
        self.body.space
    }

    /// Returns the entry's feed.
    pub const fn feed(&self) -> FeedId {
        self.body.feed
    }

    /// Returns the claimed author.
    pub const fn author(&self) -> PublicKey {
        self.body.feed.author
    }

    /// Returns the entry's number in its feed, starting at 1.
    pub const fn number(&self) -> u64 {
        self.body.number
    }

    /// Returns the hash of everything except the signature.
    pub const fn hash(&self) -> Hash {
        self.hash
    }

    /// Returns the entry's id.
    pub const fn id(&self) -> EntryId {
        EntryId { feed: self.body.feed, number: self.body.number, hash: self.hash }
    }

    /// Returns the short hash that distinguishes this entry from others with the same number.
    pub fn tag(&self) -> Tag {
        Tag::of(&self.hash)
    }

    /// Returns the previous entry, or `None` for the first.
    pub fn parent(&self) -> Option<EntryId> {
        let number = self.body.number.checked_sub(1).filter(|number| *number > 0)?;
        Some(EntryId { feed: self.body.feed, number, hash: self.body.previous })
    }

    /// Returns the time of writing, as claimed by the author.
    pub const fn time(&self) -> Hybrid {
        self.body.time
    }

    /// Returns the commitment to the payload.
    pub const fn content(&self) -> Content {
        self.body.content
    }

    /// Returns the tips of other feeds that the author received since its previous entry,
    /// ascending.
    pub fn frontier(&self) -> &[EntryId] {
        &self.body.frontier
    }

    /// Returns the feed's authority. Only the first header states it.
    pub const fn authority(&self) -> Option<Authority> {
        self.body.authority
    }

    /// Returns the entry's access operation, if any.
    pub const fn access(&self) -> Option<&AccessOp> {
        self.body.access.as_ref()
    }

    /// Reads only the timestamp from an [encoded](Self::encode) header.
    ///
    /// # Panics
    /// The bytes are too short to be a header.
    pub fn time_of(bytes: &[u8]) -> Hybrid {
        const TIME: usize = 1 + 1 + 32 + 32 + 8 + 8 + 32;
        let time = bytes[TIME..]
            .first_chunk()
            .expect("an encoded header is long enough to contain a timestamp");
        Hybrid::from_bits(u64::from_be_bytes(*time))
    }

    /// Encodes the header as in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.body.encode().expect("the header was validated on construction");
        bytes.extend_from_slice(self.signature.as_bytes());
        bytes
    }

    /// Decodes the output of [`encode`](Self::encode), and rejects anything else. Checks all
    /// context-free rules and computes the hash, but doesn't verify the signature.
    pub fn decode(bytes: &[u8]) -> Result<Self, HeaderError> {
        if bytes.len() > MAX_HEADER {
            return Err(HeaderError::TooLong { len: bytes.len() });
        }
        let mut reader = Reader::new(bytes);
        let body = Body::read(&mut reader)?;
        let signature = Signature::from_bytes(reader.array()?);
        reader.end()?;
        let signed = &bytes[..bytes.len() - Signature::LEN];
        Ok(Self { body, hash: HEADER.hash(signed), signature })
    }

    /// Verifies the author's signature strictly. Takes about 60 µs.
    pub fn verify(self) -> Result<Checked<Self>, InvalidSignature> {
        self.author().verify(&self.hash, &self.signature)?;
        Ok(Checked(self))
    }

    /// Reads back a header that was checked before it was stored.
    pub(in crate::log) fn restore(bytes: &[u8]) -> Result<Checked<Self>, HeaderError> {
        Self::decode(bytes).map(Checked)
    }

    /// Validates and signs a header. The caller must pass the author's key.
    pub(super) fn sign(body: Body, key: &SecretKey) -> Result<Checked<Self>, HeaderError> {
        debug_assert_eq!(key.public(), body.feed.author, "the signing key must be the author's");
        let hash = HEADER.hash(&body.encode()?);
        Ok(Checked(Self { body, hash, signature: key.sign(&hash) }))
    }

    /// Checks that this header may directly follow `parent`.
    pub fn follows(&self, parent: &Self) -> Result<(), ChainError> {
        if self.space() != parent.space() || self.feed() != parent.feed() {
            return Err(ChainError::OtherFeed);
        }
        if Some(self.number()) != parent.number().checked_add(1) {
            return Err(ChainError::Number);
        }
        if self.body.previous != parent.hash {
            return Err(ChainError::Link);
        }
        if self.time() <= parent.time() {
            return Err(ChainError::Time);
        }
        Ok(())
    }

    /// Whether the space has this kind of access operation.
    pub(crate) const fn fits_mode(&self, genesis: &Genesis) -> bool {
        genesis.is_private()
            || !matches!(self.access(), Some(AccessOp::Admit { .. } | AccessOp::Bar { .. }))
    }

    /// Checks that this header is allowed in the space, in a feed written under `authority`. The
    /// authority's validity and role are checked by
    /// [`Access::admit`](crate::proto::access::Access::admit), which also rejects discards by
    /// non-owners. If either check fails, the feed is truncated before this entry.
    pub fn fits(&self, genesis: &Genesis, authority: Authority) -> Result<(), SpaceRuleError> {
        if self.space() != genesis.space_id() {
            return Err(SpaceRuleError::OtherSpace);
        }
        if !self.fits_mode(genesis) {
            return Err(SpaceRuleError::NotPrivate);
        }
        let owners = authority == Authority::Genesis && genesis.is_owner(&self.author());
        let bare = self.content().is_empty() && self.frontier().is_empty();
        if owners && !bare {
            return Err(SpaceRuleError::OwnersFeed);
        }
        if !owners && matches!(self.access(), Some(AccessOp::Discard { .. })) {
            return Err(SpaceRuleError::Discard);
        }
        if self.is_keep() && !(bare && self.number() == 1) {
            return Err(SpaceRuleError::Keep);
        }
        Ok(())
    }

    pub(crate) fn is_keep(&self) -> bool {
        matches!(self.access(), Some(AccessOp::Keep { .. }))
    }
}

/// A value with a verified signature. Only [`Header::verify`] and
/// [`Draft::sign`](super::Draft::sign) create one, so a function that takes this type can rely on
/// the signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked<T>(T);

impl<T> Deref for Checked<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// An error decoding a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HeaderError {
    /// The input exceeds the maximum header size.
    #[error("header too large: {len} bytes, the limit is 12,288")]
    TooLong {
        /// Length found, in bytes.
        len: usize,
    },
    /// Written by a later release.
    #[error("unsupported header version {version}; a newer release may support it")]
    Version {
        /// Version found.
        version: u8,
    },
    /// Unknown flags are set.
    #[error("unsupported header flags {flags:#010b}")]
    Flags {
        /// Flags found.
        flags: u8,
    },
    /// The number is zero.
    #[error("invalid entry number 0: numbers start at 1")]
    Number,
    /// A first header has a parent, or a later header has none.
    #[error(
        "invalid parent hash: required in every header except a feed's first, which must have none"
    )]
    Previous,
    /// The payload's length, group count and root are inconsistent or out of bounds.
    #[error("invalid payload length, group count or root hash in the header")]
    Content,
    /// Frontier rows are unsorted or too many, or cite the feed itself or number 0.
    #[error("invalid frontier in the header")]
    Frontier,
    /// The authority is missing, is in a later header, or isn't a valid entry id.
    #[error(
        "invalid authority field: required in a feed's first header and not allowed in later ones"
    )]
    Authority,
    /// The access operation is invalid.
    #[error("invalid access operation")]
    Access(#[from] AccessError),
    /// Too short, too long, or a length out of bounds.
    #[error("malformed header")]
    Torn(#[from] WireError),
}

/// The reason a header can't follow another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChainError {
    /// Another space, author or incarnation.
    #[error("the headers belong to different feeds")]
    OtherFeed,
    /// The numbers aren't consecutive.
    #[error("the entry numbers are not consecutive")]
    Number,
    /// The header links to a different parent.
    #[error("the header's parent hash does not match the previous header")]
    Link,
    /// The header's time isn't later than its parent's.
    #[error("the header's timestamp is not later than the previous header's")]
    Time,
}

/// The reason a header isn't allowed in a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SpaceRuleError {
    /// The header belongs to another space.
    #[error("the header belongs to a different space")]
    OtherSpace,
    /// An entry in an owner's own feed has a payload or a frontier.
    #[error("unexpected payload or frontier in an owner key's feed")]
    OwnersFeed,
    /// An author other than an owner discards payloads.
    #[error("only an owner key's feed is allowed to discard payloads")]
    Discard,
    /// A space that isn't private admits a keeper, or a person's device.
    #[error("only a private space has keepers and people: grant the node a role instead")]
    NotPrivate,
    /// A keep isn't the first entry of its feed, or has a payload or a frontier.
    #[error("a keep must be the first entry of its feed, without a payload or a frontier")]
    Keep,
}
