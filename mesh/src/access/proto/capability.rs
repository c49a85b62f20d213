//! Capabilities: chains of signed grants, from an admin's key to a peer's.

use std::time::Duration;

use aether_core::{
    Domain, Genesis, Hash, MeshId, PublicKey, SecretKey, Signature,
    wire::{Reader, WireError, Writer},
};

use super::{CLOCK_SKEW, MAX_TERM, Revocations, Role, Wall, token};

const SIGNED: Domain = Domain::new("aether 2026-11 access link v1");
const LINK_HASH: Domain = Domain::new("aether 2026-11 access link hash v1");
const ID: Domain = Domain::new("aether 2026-11 access capability id v1");

/// Maximum links in a chain.
pub const MAX_LINKS: usize = 4;

const HEADER: usize = 1 + 32 + 32 + 1;
const LINK: usize = 1 + 1 + 8 + 8 + 4 + 32 + 32 + Signature::LEN;

/// Maximum size of an encoded capability: 666 bytes.
pub const MAX_CAPABILITY: usize = HEADER + MAX_LINKS * LINK;

/// The recipient of a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// An invite's key. Anyone who holds the invite can sign with it.
    Invite(PublicKey),
    /// A peer's key.
    Peer(PublicKey),
}

impl Holder {
    /// Returns the holder's key.
    pub const fn key(&self) -> PublicKey {
        match self {
            Self::Invite(key) | Self::Peer(key) => *key,
        }
    }
}

/// The signed content of one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The recipient.
    pub to: Holder,
    /// The granted role.
    pub role: Role,
    /// Time of signing, by the signer's clock.
    pub issued: Wall,
    /// Expiry time.
    pub expires: Wall,
    /// The lifetime of each renewal of this membership, in whole seconds.
    pub term: Duration,
    /// The invite that the holder originally joined with, as known to the signer.
    pub origin: Option<PublicKey>,
}

impl Grant {
    /// Checks that `self` may follow `before` in a chain. `before` is `None` for the first link.
    fn check_after(&self, before: Option<&Self>) -> Result<(), ChainError> {
        if self.expires <= self.issued || self.expires.since(self.issued) > MAX_TERM {
            return Err(ChainError::Lasting);
        }
        if self.term.is_zero() || self.term > MAX_TERM {
            return Err(ChainError::Term);
        }
        let Some(before) = before else { return Ok(()) };
        match before.to {
            Holder::Peer(_) if before.role != Role::Admin => return Err(ChainError::NotAdmin),
            Holder::Peer(_) | Holder::Invite(_) => {}
        }
        if self.role > before.role {
            return Err(ChainError::Role);
        }
        if self.expires > before.expires || self.term > before.term {
            return Err(ChainError::Outlives);
        }
        Ok(())
    }
}

/// A violation of the chain rules in the [module docs](super).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[doc(alias = "Broken")]
pub enum ChainError {
    /// The chain is empty or too long.
    #[error("invalid grant chain length: expected 1 to 4 links")]
    Links,
    /// The chain ends with an invite.
    #[error("the grant chain ends with an invite instead of a peer")]
    NoPeer,
    /// A link expires before it is issued, or lasts too long.
    #[error("invalid grant lifetime: expected 1 second to 366 days")]
    Lasting,
    /// The term is zero or too long.
    #[error("invalid membership term: expected 1 second to 366 days")]
    Term,
    /// A peer that isn't an admin extended the chain.
    #[error("only an admin may admit others")]
    NotAdmin,
    /// The granted role exceeds the signer's.
    #[error("the granted role exceeds the signer's own role")]
    Role,
    /// The grant expires later than the signer's own grant.
    #[error("the grant would expire later than the signer's own grant")]
    Outlives,
    /// The first signer is not an admin of the mesh.
    #[error("the key is not an admin key of this mesh")]
    Admin,
    /// The signing key is not the one that the chain ends with.
    #[error("the signing key does not match the last key in the grant chain")]
    Key,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Link {
    grant: Grant,
    signature: Signature,
}

/// The proof of membership that a peer presents when it connects. Created by an
/// [`Issuer`](super::Issuer) or an [`Invite`](super::Invite).
///
/// A capability is not secret: only the holder of its last key can use it.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 32 | mesh id |
/// | 32 | public key of the admin who signed the first link |
/// | 1 | number of links, 1 to 4 |
/// | 150 each | links |
///
/// A link, integers big endian:
///
/// | bytes | field |
/// |---|---|
/// | 1 | holder: 0 invite, 1 peer |
/// | 1 | role: 0 reader, 1 writer, 2 validator, 3 admin |
/// | 8 | issued, in seconds since the Unix epoch |
/// | 8 | expires, likewise |
/// | 4 | term, in seconds |
/// | 32 | the holder's public key |
/// | 32 | public key of the invite that the holder joined with, or zeros |
/// | 64 | signature |
///
/// The signature covers a BLAKE3 hash, with context `aether 2026-11 access link v1`, of three
/// fields: the mesh id, the previous link's hash, and this link without its signature. The previous
/// link's hash is BLAKE3 of its 150 bytes, with context `aether 2026-11 access link hash v1`. The
/// first link uses 32 zero bytes instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capability {
    mesh: MeshId,
    admin: PublicKey,
    links: Vec<Link>,
}

/// The claims of a verified capability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pass {
    /// The capability's holder.
    pub peer: PublicKey,
    /// The granted role.
    pub role: Role,
    /// Time of signing.
    pub issued: Wall,
    /// Expiry time.
    pub expires: Wall,
    /// Lifetime of each renewal.
    pub term: Duration,
    /// The invite that the peer joined with, taken from the chain or from a renewal's `origin`
    /// field.
    pub origin: Option<PublicKey>,
    /// Whether the capability was signed with an invite, and hasn't yet been renewed by an admin
    /// node.
    pub provisional: bool,
}

/// The reason for refusing a capability.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The capability is for another mesh.
    #[error("the capability is for another mesh")]
    OtherMesh,
    /// The capability is bound to another peer.
    #[error("the capability was issued to another peer")]
    OtherPeer,
    /// The chain breaks a rule.
    #[error("invalid capability: {0}")]
    Broken(#[from] ChainError),
    /// A signature doesn't verify.
    #[error("the capability has an invalid signature")]
    Forged,
    /// The capability is dated in the future.
    #[error("the capability is not valid until {issued}; check the clocks")]
    NotYet {
        /// Start of validity.
        issued: Wall,
    },
    /// The capability has expired.
    #[error("the capability expired at {at}; ask an admin for a renewal or a new invite")]
    Expired {
        /// Expiry time.
        at: Wall,
    },
    /// An admin revoked a key in the capability.
    #[error("the capability was revoked")]
    Revoked {
        /// The revoked key.
        key: PublicKey,
    },
}

impl Capability {
    /// Returns the mesh that the capability is for.
    pub const fn mesh(&self) -> MeshId {
        self.mesh
    }

    /// Returns the grants in chain order, without verifying them.
    pub fn grants(&self) -> impl ExactSizeIterator<Item = &Grant> {
        self.links.iter().map(|link| &link.grant)
    }

    /// Returns the admin key that signed the first link.
    pub const fn admin(&self) -> PublicKey {
        self.admin
    }

    /// Returns the expiry time, which is no later than that of any link.
    pub fn expires(&self) -> Wall {
        self.last().expires
    }

    pub(super) fn last(&self) -> &Grant {
        &self.links.last().expect("a chain has at least one link").grant
    }

    /// Returns a short hash that identifies the capability.
    pub fn id(&self) -> [u8; 16] {
        *ID.hash(&self.encode()).as_bytes().first_chunk().expect("a hash has 32 bytes")
    }

    /// Checks everything except the presenting peer, in the order of rule 6. Verifies at most four
    /// signatures, about 60 µs each.
    pub fn verify(
        &self,
        genesis: &Genesis,
        now: Wall,
        revocations: &Revocations,
    ) -> Result<Pass, Refusal> {
        self.verify_for(&self.last().to.key(), genesis, now, revocations)
    }

    /// Like [`verify`](Self::verify), but also checks that the holder is `peer`.
    pub fn verify_for(
        &self,
        peer: &PublicKey,
        genesis: &Genesis,
        now: Wall,
        revocations: &Revocations,
    ) -> Result<Pass, Refusal> {
        self.verify_within(CLOCK_SKEW, peer, genesis, now, revocations)
    }

    /// Like [`verify_for`](Self::verify_for), with a custom tolerance for clock skew.
    pub fn verify_within(
        &self,
        skew: Duration,
        peer: &PublicKey,
        genesis: &Genesis,
        now: Wall,
        revocations: &Revocations,
    ) -> Result<Pass, Refusal> {
        let pass = self.verify_signed(peer, genesis)?;
        self.check_now(skew, now, revocations)?;
        Ok(pass)
    }

    /// Runs the time-independent checks, which prove that an admin once admitted `peer`.
    pub(crate) fn verify_signed(
        &self,
        peer: &PublicKey,
        genesis: &Genesis,
    ) -> Result<Pass, Refusal> {
        if self.mesh != genesis.mesh_id() {
            return Err(Refusal::OtherMesh);
        }
        if self.last().to.key() != *peer {
            return Err(Refusal::OtherPeer);
        }
        let pass = self.check_rules(genesis)?;
        self.check_signatures()?;
        Ok(pass)
    }

    pub(super) fn check_rules(&self, genesis: &Genesis) -> Result<Pass, ChainError> {
        if !genesis.admins().contains(&self.admin) {
            return Err(ChainError::Admin);
        }
        let mut before = None;
        for link in &self.links {
            link.grant.check_after(before)?;
            before = Some(&link.grant);
        }
        let last = self.last();
        let Holder::Peer(peer) = last.to else { return Err(ChainError::NoPeer) };
        let signer = self.links.len().checked_sub(2).map(|at| self.links[at].grant.to);
        Ok(Pass {
            peer,
            role: last.role,
            issued: last.issued,
            expires: last.expires,
            term: last.term,
            origin: self.origin(),
            provisional: matches!(signer, Some(Holder::Invite(_))),
        })
    }

    /// Returns the invite that the holder joined with. For a derived invite, returns the original
    /// one.
    fn origin(&self) -> Option<PublicKey> {
        let before = self.links.iter().rev().skip(1).map(|link| link.grant.to);
        let invites = before.map_while(|to| match to {
            Holder::Invite(key) => Some(key),
            Holder::Peer(_) => None,
        });
        invites.last().or(self.last().origin)
    }

    fn check_signatures(&self) -> Result<(), Refusal> {
        let (mut signer, mut before) = (self.admin, None);
        for link in &self.links {
            let digest = digest(&self.mesh, before, &link.grant);
            signer.verify(&digest, &link.signature).map_err(|_| Refusal::Forged)?;
            (signer, before) = (link.grant.to.key(), Some(link));
        }
        Ok(())
    }

    /// Runs the checks whose result can change: times and revocations.
    pub(super) fn check_now(
        &self,
        skew: Duration,
        now: Wall,
        revocations: &Revocations,
    ) -> Result<(), Refusal> {
        let keys = self.grants().flat_map(|grant| [Some(grant.to.key()), grant.origin]).flatten();
        let revoked = keys.chain([self.admin]).find(|key| revocations.holds(key));
        if let Some(key) = revoked {
            return Err(Refusal::Revoked { key });
        }
        for grant in self.grants() {
            if grant.issued > now + skew {
                return Err(Refusal::NotYet { issued: grant.issued });
            }
        }
        // By the attenuation rule, the last link expires first.
        let at = self.last().expires;
        if now > at + skew { Err(Refusal::Expired { at }) } else { Ok(()) }
    }

    /// Creates a one-link chain signed by an admin.
    pub(super) fn first(mesh: MeshId, admin: &SecretKey, grant: Grant) -> Result<Self, ChainError> {
        grant.check_after(None)?;
        let signature = admin.sign(&digest(&mesh, None, &grant));
        Ok(Self { mesh, admin: admin.public(), links: vec![Link { grant, signature }] })
    }

    /// Appends a link. `key` must be the key that the current last link names.
    pub(super) fn extend(&self, key: &SecretKey, grant: Grant) -> Result<Self, ChainError> {
        if self.last().to.key() != key.public() {
            return Err(ChainError::Key);
        }
        if self.links.len() >= MAX_LINKS {
            return Err(ChainError::Links);
        }
        grant.check_after(Some(self.last()))?;
        Ok(self.extend_unchecked(key, grant))
    }

    pub(super) fn extend_unchecked(&self, key: &SecretKey, grant: Grant) -> Self {
        let signature = key.sign(&digest(&self.mesh, self.links.last(), &grant));
        let mut extended = self.clone();
        extended.links.push(Link { grant, signature });
        extended
    }

    /// Encodes the capability in the format above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(HEADER + self.links.len() * LINK);
        writer.u8(1).array(self.mesh.as_hash().as_bytes()).array(self.admin.as_bytes());
        writer.u8(u8::try_from(self.links.len()).expect("a chain has at most 4 links"));
        for link in &self.links {
            link.write(&mut writer);
        }
        writer.finish()
    }

    /// Strictly decodes the output of [`encode`](Self::encode). Of the chain rules, only the number
    /// of links is checked.
    pub fn decode(bytes: &[u8]) -> Result<Self, CapabilityError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if version != 1 {
            return Err(CapabilityError::Version { version });
        }
        let mesh = MeshId::from_hash(Hash::from_bytes(reader.array()?));
        let admin = PublicKey::from_bytes(reader.array()?);
        let count = usize::from(reader.u8()?);
        if !(1..=MAX_LINKS).contains(&count) {
            return Err(CapabilityError::Malformed);
        }
        let mut links = Vec::with_capacity(count);
        for _ in 0..count {
            links.push(Link::read(&mut reader)?);
        }
        reader.end()?;
        Ok(Self { mesh, admin, links })
    }

    /// Formats the capability as a token to paste: `aether_capability1_` and base64url with a
    /// checksum.
    pub fn to_text(&self) -> String {
        token::armor(token::CAPABILITY, &self.encode())
    }

    /// Parses the output of [`to_text`](Self::to_text), ignoring whitespace.
    pub fn parse(text: &str) -> Result<Self, token::TokenError> {
        Ok(Self::decode(&token::unarmor(token::CAPABILITY, text, MAX_CAPABILITY)?)?)
    }
}

impl Link {
    fn write(&self, writer: &mut Writer) {
        write_grant(&self.grant, writer);
        writer.array(self.signature.as_bytes());
    }

    fn hash(&self) -> Hash {
        let mut writer = Writer::with_capacity(LINK);
        self.write(&mut writer);
        LINK_HASH.hash(&writer.finish())
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CapabilityError> {
        let (holder, role) = (reader.u8()?, reader.u8()?);
        let role = Role::from_byte(role).ok_or(CapabilityError::Malformed)?;
        let (issued, expires) = (Wall::from_secs(reader.u64()?), Wall::from_secs(reader.u64()?));
        let term = Duration::from_secs(reader.u32()?.into());
        let key = PublicKey::from_bytes(reader.array()?);
        let to = match holder {
            0 => Holder::Invite(key),
            1 => Holder::Peer(key),
            _ => return Err(CapabilityError::Malformed),
        };
        let origin = reader.array()?;
        let origin = (origin != [0; 32]).then_some(PublicKey::from_bytes(origin));
        let grant = Grant { to, role, issued, expires, term, origin };
        Ok(Self { grant, signature: Signature::from_bytes(reader.array()?) })
    }
}

fn write_grant(grant: &Grant, writer: &mut Writer) {
    writer.u8(match grant.to {
        Holder::Invite(_) => 0,
        Holder::Peer(_) => 1,
    });
    writer.u8(grant.role.byte()).u64(grant.issued.as_secs()).u64(grant.expires.as_secs());
    writer.u32(u32::try_from(grant.term.as_secs()).unwrap_or(u32::MAX));
    writer.array(grant.to.key().as_bytes());
    writer.array(grant.origin.as_ref().map_or(&[0; 32], PublicKey::as_bytes));
}

fn digest(mesh: &MeshId, before: Option<&Link>, grant: &Grant) -> Hash {
    let mut writer = Writer::with_capacity(LINK);
    write_grant(grant, &mut writer);
    let before = before.map_or(Hash::from_bytes([0; 32]), Link::hash);
    let mut hasher = SIGNED.hasher();
    hasher.update(mesh.as_hash().as_ref()).update(before.as_ref()).update(&writer.finish());
    hasher.finish()
}

/// An error decoding a capability.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CapabilityError {
    /// Written by a later release.
    #[error("unsupported capability version {version}; try a newer release")]
    Version {
        /// Version found.
        version: u8,
    },
    /// A field has an invalid value.
    #[error("malformed capability: invalid field value")]
    Malformed,
    /// Too short or too long.
    #[error("malformed capability")]
    Torn(#[from] WireError),
}
