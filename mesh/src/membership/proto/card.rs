//! The card: a member's signed description of itself.

use aether_core::{Domain, Hash, InvalidSignature, MeshId, PublicKey, SecretKey, Signature, wire};
use minicbor::{
    Decode, Encode,
    bytes::{ByteArray, ByteVec},
};

const CARD: Domain = Domain::new("aether 2026-11 roster card v1");
const TAGS: Domain = Domain::new("aether 2027-01 roster tags v1");

/// A card's incarnation and revision.
pub(super) type Version = (u64, u64);

const MAX_BODY: usize = 2048;
const MAX_ADDRESSES: usize = 8;
const MAX_ADDRESS: usize = 128;
const MAX_AGENT: usize = 64;
const MAX_ROLES: usize = 8;
const MAX_ROLE: usize = 32;

/// The information that a node advertises about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Profile {
    /// The node's multiaddresses: at most 8 of at most 128 bytes.
    #[n(0)]
    pub addresses: Vec<String>,
    /// The program and its version, at most 64 bytes.
    #[n(1)]
    pub agent: String,
    /// The services that it provides, such as `relay`: at most 8 of at most 32 bytes.
    #[n(2)]
    pub roles: Vec<String>,
    /// Whether the node is behind a symmetric NAT, which defeats hole punching. `None`, and omitted
    /// on the wire, while unknown.
    #[n(3)]
    pub is_symmetric: Option<bool>,
}

impl Profile {
    /// Trims the profile to its limits.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        self.addresses.retain(|address| address.len() <= MAX_ADDRESS);
        self.addresses.truncate(MAX_ADDRESSES);
        let mut end = self.agent.len().min(MAX_AGENT);
        while !self.agent.is_char_boundary(end) {
            end -= 1;
        }
        self.agent.truncate(end);
        self.roles.retain(|role| role.len() <= MAX_ROLE);
        self.roles.truncate(MAX_ROLES);
        self
    }
}

/// A member's signed description of itself: its profile, key, version and signature.
///
/// Encoded as a CBOR array of two byte strings: a body and a 64-byte Ed25519 signature. The
/// signature covers the BLAKE3 hash, with context `aether 2026-11 roster card v1`, of the mesh id
/// and the body. The body is hashed as received, so a later release's card with unknown keys still
/// verifies and is forwarded intact. The body is a CBOR map: 0 key, 1 incarnation, 2 revision, 3
/// leaving, 4 profile, 5 the first 16 bytes of the hash of its tags, or no bytes if it has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Card {
    /// The node's incarnation, which increases with each start.
    pub life: u64,
    /// The card's version within an incarnation.
    pub revision: u64,
    /// The advertised profile.
    pub profile: Profile,
    peer: PublicKey,
    leaving: bool,
    tags_hash: Option<Vec<u8>>,
    body: Vec<u8>,
    signature: Signature,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct Body {
    #[n(0)]
    peer: ByteArray<32>,
    #[n(1)]
    incarnation: u64,
    #[n(2)]
    revision: u64,
    #[n(3)]
    leaving: bool,
    #[n(4)]
    profile: Profile,
    #[n(5)]
    tags_hash: Option<ByteVec>,
}

impl Card {
    /// Signs a card without tags, trimming the [`Profile`] to its limits.
    pub fn sign(
        key: &SecretKey,
        mesh: &MeshId,
        incarnation: u64,
        revision: u64,
        leaving: bool,
        profile: Profile,
    ) -> Self {
        Self::sign_with_tags(key, mesh, (incarnation, revision), leaving, profile, &[])
    }

    pub(super) fn sign_with_tags(
        key: &SecretKey,
        mesh: &MeshId,
        (incarnation, revision): Version,
        leaving: bool,
        profile: Profile,
        tags: &[u8],
    ) -> Self {
        let (peer, profile) = (key.public(), profile.bounded());
        let tags_hash = Some(tags_hash(tags));
        let body = Body {
            peer: (*peer.as_bytes()).into(),
            incarnation,
            revision,
            leaving,
            profile: profile.clone(),
            tags_hash: tags_hash.clone().map(ByteVec::from),
        };
        let body = wire::to_cbor(&body);
        let signature = key.sign(&digest(mesh, &body));
        Self { life: incarnation, revision, profile, peer, leaving, tags_hash, body, signature }
    }

    /// Returns the owner's key.
    pub fn peer(&self) -> PublicKey {
        self.peer
    }

    /// Whether the card announces that its owner is leaving.
    pub fn is_leaving(&self) -> bool {
        self.leaving
    }

    pub(super) const fn version(&self) -> Version {
        (self.life, self.revision)
    }

    /// Returns about how many bytes the card takes on the wire.
    pub(super) const fn len(&self) -> usize {
        self.body.len() + 72
    }

    pub(super) fn fingerprint(&self) -> u64 {
        u64::from_be_bytes(*self.signature.as_bytes().first_chunk().expect("it has 64 bytes"))
    }

    /// Whether these are the encoded tags of the owner.
    pub(super) fn names_tags(&self, tags: &[u8]) -> bool {
        self.tags_hash == Some(tags_hash(tags))
    }

    pub(super) fn has_tags_of(&self, other: &Self) -> bool {
        self.tags_hash == other.tags_hash
    }

    /// Checks the signature and limits. Takes about 60 µs.
    pub fn verify(&self, mesh: &MeshId) -> Result<(), CardError> {
        if self.body.len() > MAX_BODY || self.profile.clone().bounded() != self.profile {
            return Err(CardError::TooLarge);
        }
        self.peer.verify(&digest(mesh, &self.body), &self.signature)?;
        self.tags_hash.as_ref().map(drop).ok_or(CardError::Outdated)
    }
}

fn tags_hash(tags: &[u8]) -> Vec<u8> {
    if tags.is_empty() { Vec::new() } else { TAGS.hash(tags).as_bytes()[..16].to_vec() }
}

fn digest(mesh: &MeshId, body: &[u8]) -> Hash {
    CARD.hasher().update(mesh.as_hash().as_ref()).update(body).finish()
}

impl<C> Encode<C> for Card {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut minicbor::Encoder<W>,
        _: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.array(2)?.bytes(&self.body)?.bytes(self.signature.as_bytes())?;
        Ok(())
    }
}

impl<'b, C> Decode<'b, C> for Card {
    fn decode(d: &mut minicbor::Decoder<'b>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
        let malformed = || minicbor::decode::Error::message("malformed member card");
        if d.array()? != Some(2) {
            return Err(malformed());
        }
        let body = d.bytes()?;
        let signature = d.bytes()?.try_into().map_err(|_| malformed())?;
        let Body { peer, incarnation, revision, leaving, profile, tags_hash } =
            wire::from_cbor(body).map_err(|_| malformed())?;
        Ok(Self {
            life: incarnation,
            revision,
            profile,
            peer: PublicKey::from_bytes(peer.into()),
            leaving,
            tags_hash: tags_hash.map(Vec::from),
            body: body.to_vec(),
            signature: Signature::from_bytes(signature),
        })
    }
}

/// An error verifying a card.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CardError {
    /// A field is over its limit.
    #[error("member card too large: a field exceeds its limit")]
    TooLarge,
    /// The card is not signed by its owner.
    #[error("member card is not signed by its owner")]
    Forged(#[from] InvalidSignature),
    /// The card says nothing about tags, so its owner runs an unsupported release.
    #[error("member card lacks the hash of its tags")]
    Outdated,
}
