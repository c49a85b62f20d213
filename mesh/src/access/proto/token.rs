//! Tokens that users paste: invites, memberships, and their text encoding.
//!
//! A token is a prefix that names its kind, followed by the payload and a checksum in base64url
//! (RFC 4648, section 5, without padding). The checksum is the first 6 bytes of the BLAKE3 hash of
//! the prefix and payload, with context `aether 2026-11 access token v1`. A token is safe in shells
//! and URLs, a double click selects it, and a truncated paste is detected. Whitespace is ignored.

use std::time::Duration;

use aether_core::{
    Domain, Genesis, GenesisError, PublicKey, SecretKey,
    wire::{Reader, WireError, Writer},
};
use data_encoding::BASE64URL_NOPAD;

use super::{
    Capability, CapabilityError, ChainError, Grant, Holder, Issuer, Refusal, RevocationError, Role,
    Wall, capability::MAX_CAPABILITY,
};

const CHECKSUM: Domain = Domain::new("aether 2026-11 access token v1");
const CHECKSUM_LEN: usize = 6;

pub(super) const INVITE: &str = "aether_invite1_";
pub(super) const MEMBERSHIP: &str = "aether_membership1_";
pub(super) const CAPABILITY: &str = "aether_capability1_";
pub(super) const REVOCATION: &str = "aether_revocation1_";
pub(crate) const JOIN: &str = "aether_join1_";
const GENESIS: &str = "aether_genesis1_";

const KINDS: [(&str, &str); 6] = [
    (GENESIS, "a genesis"),
    (INVITE, "an invite"),
    (MEMBERSHIP, "a membership"),
    (CAPABILITY, "a capability"),
    (REVOCATION, "a revocation"),
    (JOIN, "a private mesh's line for `aether join`"),
];

const MAX_ADDRESSES: usize = 8;
const MAX_ADDRESS: usize = 128;
/// Version, mode, name and admins, each with its length.
const MAX_GENESIS: usize = 4 + Genesis::MAX_NAME + 2 + 32 * Genesis::MAX_ADMINS;
const MAX_TOKEN: usize =
    1 + 2 + MAX_GENESIS + 2 + MAX_CAPABILITY + 32 + 1 + MAX_ADDRESSES * (2 + MAX_ADDRESS);

pub(crate) fn armor(kind: &str, bytes: &[u8]) -> String {
    let mut bytes = bytes.to_vec();
    bytes.extend(checksum(kind, &bytes));
    format!("{kind}{}", BASE64URL_NOPAD.encode(&bytes))
}

pub(crate) fn unarmor(kind: &'static str, text: &str, max: usize) -> Result<Vec<u8>, TokenError> {
    // Allow for whitespace. Anything longer is another kind of token, or two pasted together.
    let longest = 2 * (kind.len() + (max + CHECKSUM_LEN).div_ceil(3) * 4);
    let name = |kind: &str| KINDS.iter().find(|(k, _)| *k == kind).map_or("a token", |(_, n)| n);
    let expected = name(kind);
    if text.len() > longest {
        return Err(TokenError::Torn { expected });
    }
    let text: String = text.split_ascii_whitespace().collect();
    let Some(body) = text.strip_prefix(kind) else {
        let other = KINDS.iter().find(|(other, _)| text.starts_with(other));
        return Err(match other {
            Some((_, found)) => TokenError::OtherKind { expected, found },
            None => TokenError::NoToken { expected, prefix: kind },
        });
    };
    let torn = TokenError::Torn { expected };
    let Ok(mut bytes) = BASE64URL_NOPAD.decode(body.as_bytes()) else { return Err(torn) };
    let Some(end) = bytes.len().checked_sub(CHECKSUM_LEN) else { return Err(torn) };
    let found = bytes.split_off(end);
    if found == checksum(kind, &bytes) { Ok(bytes) } else { Err(torn) }
}

fn checksum(kind: &str, bytes: &[u8]) -> [u8; CHECKSUM_LEN] {
    let hash = CHECKSUM.hasher().update(kind.as_bytes()).update(bytes).finish();
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Formats a genesis as a non-secret token: `aether_genesis1_` and base64url with a checksum.
pub fn genesis_text(genesis: &Genesis) -> String {
    armor(GENESIS, &genesis.encode())
}

/// Parses the output of [`genesis_text`], ignoring whitespace.
pub fn parse_genesis(text: &str) -> Result<Genesis, TokenError> {
    Ok(Genesis::decode(&unarmor(GENESIS, text, MAX_GENESIS)?)?)
}

/// An error parsing a token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The text is not a token.
    #[error("invalid token: expected {expected}, which starts with {prefix}")]
    NoToken {
        /// The expected kind of token.
        expected: &'static str,
        /// The expected prefix.
        prefix: &'static str,
    },
    /// The token is of another kind.
    #[error("wrong kind of token: expected {expected}, found {found}")]
    OtherKind {
        /// The expected kind of token.
        expected: &'static str,
        /// The actual kind.
        found: &'static str,
    },
    /// The token is truncated or modified.
    #[error(
        "invalid token: expected {expected}, but the text is truncated or altered; copy it again"
    )]
    Torn {
        /// The expected kind of token.
        expected: &'static str,
    },
    /// Written by a later release.
    #[error("unsupported token version {version}; try a newer release")]
    Version {
        /// Version found.
        version: u8,
    },
    /// The content is too short or too long, though the checksum matches.
    #[error("the token is malformed")]
    Malformed(#[from] WireError),
    /// An address isn't UTF-8, or there are too many.
    #[error("the token's addresses are malformed")]
    Addresses,
    /// The embedded genesis is invalid.
    #[error("the token contains an invalid genesis")]
    Genesis(#[from] GenesisError),
    /// The embedded capability is invalid.
    #[error(transparent)]
    Capability(#[from] CapabilityError),
    /// The embedded revocation is invalid.
    #[error(transparent)]
    Revocation(#[from] RevocationError),
}

/// A secret bearer token for joining a closed mesh, valid until it expires or is revoked.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 2, n | genesis, with its length |
/// | 2, n | capability that ends with the invite's key, with its length |
/// | 32 | the invite's secret key |
/// | 1 | number of addresses, at most 8 |
/// | 2, n each | seed address, at most 128 bytes of text, with its length |
#[derive(Clone)]
pub struct Invite {
    genesis: Genesis,
    capability: Capability,
    key: SecretKey,
    addresses: Vec<String>,
}

impl std::fmt::Debug for Invite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Invite({:?} to {:?})", self.key.public(), self.genesis.name())
    }
}

impl Invite {
    /// Creates an invite to the issuer's mesh that grants `role` until `expires`, renewable for
    /// `term` at a time. `key` must be fresh, cryptographically random and used for nothing else.
    /// Addresses over the limits are dropped.
    pub fn new(
        issuer: &Issuer,
        key: SecretKey,
        role: Role,
        now: Wall,
        expires: Wall,
        term: Duration,
        addresses: Vec<String>,
    ) -> Result<Self, ChainError> {
        let to = Holder::Invite(key.public());
        let grant = Grant { to, role, issued: now, expires, term, origin: None };
        let capability = issuer.grant(grant)?;
        let addresses = bounded(addresses);
        Ok(Self { genesis: issuer.genesis().clone(), capability, key, addresses })
    }

    /// Returns the genesis of the invite's mesh.
    pub const fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Returns the invite's public key. Revoking this key revokes the invite.
    pub fn id(&self) -> PublicKey {
        self.key.public()
    }

    /// Returns the id of the first invite in the chain, which renewed members record as their
    /// origin. It differs from [`id`](Self::id) if this invite is [derived](Self::attenuate).
    pub fn origin(&self) -> PublicKey {
        let mut holders = self.capability.grants().map(|grant| grant.to);
        holders.find(|to| matches!(to, Holder::Invite(_))).map_or(self.id(), |to| to.key())
    }

    /// Returns the multiaddresses of the seed nodes.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Returns the invite's grant.
    pub fn grant(&self) -> &Grant {
        self.capability.grants().last().expect("a chain has at least one link")
    }

    /// Derives a more restricted invite to pass on. Revoking this invite also invalidates the
    /// derived one. Members that join with the derived invite have this one recorded as their
    /// origin after renewal.
    pub fn attenuate(
        &self,
        key: SecretKey,
        role: Role,
        now: Wall,
        expires: Wall,
        term: Duration,
    ) -> Result<Self, ChainError> {
        let to = Holder::Invite(key.public());
        let grant = Grant { to, role, issued: now, expires, term, origin: None };
        let capability = self.capability.extend(&self.key, grant)?;
        Ok(Self { capability, key, ..self.clone() })
    }

    /// Creates a provisional membership for `peer`, valid until the invite expires.
    pub fn join(&self, peer: PublicKey, now: Wall) -> Result<Membership, Refusal> {
        let Grant { role, expires, term, .. } = *self.grant();
        if now >= expires {
            return Err(Refusal::Expired { at: expires });
        }
        let to = Holder::Peer(peer);
        let grant = Grant { to, role, issued: now, expires, term, origin: None };
        let capability = self.capability.extend(&self.key, grant)?;
        capability.verify_for(&peer, &self.genesis, now, &super::Revocations::default())?;
        let (genesis, addresses) = (self.genesis.clone(), self.addresses.clone());
        Ok(Membership { genesis, capability, addresses })
    }

    /// Formats the invite as a token: `aether_invite1_` and base64url with a checksum.
    pub fn to_text(&self) -> String {
        let mut writer = Writer::default();
        writer.u8(1).bytes16(&self.genesis.encode()).bytes16(&self.capability.encode());
        writer.array(&self.key.to_bytes());
        write_addresses(&self.addresses, &mut writer);
        armor(INVITE, &writer.finish())
    }

    /// Parses the output of [`to_text`](Self::to_text), ignoring whitespace.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let bytes = unarmor(INVITE, text, MAX_TOKEN)?;
        let mut reader = Reader::new(&bytes);
        let (genesis, capability) = read_head(&mut reader)?;
        let key = SecretKey::from_bytes(reader.array()?);
        let addresses = read_addresses(&mut reader)?;
        reader.end()?;
        if capability.grants().last().map(|grant| grant.to) != Some(Holder::Invite(key.public())) {
            return Err(CapabilityError::Malformed.into());
        }
        Ok(Self { genesis, capability, key, addresses })
    }
}

/// A credential for joining: an invite, or a membership that an admin signed for the node.
#[derive(Clone, Debug)]
pub enum Ticket {
    /// Usable by any holder.
    Invite(Box<Invite>),
    /// Usable only by the peer that it names.
    Membership(Membership),
}

impl Ticket {
    /// Parses either kind of token.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        match Invite::parse(text) {
            Err(TokenError::OtherKind { .. }) if text.trim_start().starts_with(MEMBERSHIP) => {
                Membership::parse(text).map(Self::Membership)
            }
            invite => invite.map(|invite| Self::Invite(Box::new(invite))),
        }
    }
}

/// A member's stored credentials: the mesh's genesis and a capability. Not secret.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 2, n | genesis, with its length |
/// | 2, n | capability, with its length |
/// | 1 | number of addresses, at most 8 |
/// | 2, n each | seed address, at most 128 bytes of text, with its length |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The mesh.
    pub genesis: Genesis,
    /// The capability that the member presents. Not yet verified.
    pub capability: Capability,
    /// Multiaddresses of seed nodes.
    pub addresses: Vec<String>,
}

impl Membership {
    /// Formats the membership as a token: `aether_membership1_` and base64url with a checksum.
    /// Addresses over the limits are dropped.
    pub fn to_text(&self) -> String {
        let mut writer = Writer::default();
        writer.u8(1).bytes16(&self.genesis.encode()).bytes16(&self.capability.encode());
        write_addresses(&bounded(self.addresses.clone()), &mut writer);
        armor(MEMBERSHIP, &writer.finish())
    }

    /// Parses the output of [`to_text`](Self::to_text), ignoring whitespace.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        let bytes = unarmor(MEMBERSHIP, text, MAX_TOKEN)?;
        let mut reader = Reader::new(&bytes);
        let (genesis, capability) = read_head(&mut reader)?;
        let addresses = read_addresses(&mut reader)?;
        reader.end()?;
        Ok(Self { genesis, capability, addresses })
    }
}

fn bounded(mut addresses: Vec<String>) -> Vec<String> {
    addresses.retain(|address| address.len() <= MAX_ADDRESS);
    addresses.truncate(MAX_ADDRESSES);
    addresses
}

fn read_head(reader: &mut Reader<'_>) -> Result<(Genesis, Capability), TokenError> {
    let version = reader.u8()?;
    if version != 1 {
        return Err(TokenError::Version { version });
    }
    let genesis = Genesis::decode(reader.bytes16(MAX_GENESIS)?)?;
    let capability = Capability::decode(reader.bytes16(MAX_CAPABILITY)?)?;
    Ok((genesis, capability))
}

fn write_addresses(addresses: &[String], writer: &mut Writer) {
    writer.u8(u8::try_from(addresses.len()).expect("a token has at most 8 addresses"));
    for address in addresses {
        writer.bytes16(address.as_bytes());
    }
}

fn read_addresses(reader: &mut Reader<'_>) -> Result<Vec<String>, TokenError> {
    let count = usize::from(reader.u8()?);
    if count > MAX_ADDRESSES {
        return Err(TokenError::Addresses);
    }
    let mut addresses = Vec::new();
    for _ in 0..count {
        let text = std::str::from_utf8(reader.bytes16(MAX_ADDRESS)?);
        addresses.push(text.map_err(|_| TokenError::Addresses)?.to_owned());
    }
    Ok(addresses)
}
