//! Key revocations.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::OnceLock,
};

use aether_core::{
    Domain, Genesis, Hash, MeshId, PublicKey, SecretKey, Signature,
    wire::{Reader, WireError, Writer},
};

use super::{CLOCK_SKEW, ChainError, Issuer, REVOCATION_LASTS, Wall, token};

const SIGNED: Domain = Domain::new("aether 2026-11 access revocation v1");
const SET: Domain = Domain::new("aether 2026-11 access revocations v1");
const ID: Domain = Domain::new("aether 2026-11 access revocation id v1");

/// Maximum revocations that a node stores: about 700 KiB.
pub const MAX_REVOCATIONS: usize = 4096;

/// An admin's signed statement that a peer's or an invite's key is no longer valid.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 32 | mesh id |
/// | 32 | revoked public key |
/// | 8 | time of revocation, in seconds since the Unix epoch, big endian |
/// | 32 | public key of the admin |
/// | 64 | signature over BLAKE3, context `aether 2026-11 access revocation v1`, of all before it |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    mesh: MeshId,
    key: PublicKey,
    at: Wall,
    admin: PublicKey,
    signature: Signature,
}

impl Revocation {
    /// Length in bytes.
    pub const LEN: usize = 1 + 32 + 32 + 8 + 32 + Signature::LEN;

    /// Revokes a key. Requires an admin key listed in the genesis, since revocations are permanent
    /// and a delegate's authority isn't.
    pub fn sign(issuer: &Issuer, key: PublicKey, at: Wall) -> Result<Self, ChainError> {
        if !issuer.is_root() {
            return Err(ChainError::Admin);
        }
        Ok(Self::signed(issuer.genesis().mesh_id(), issuer.key(), key, at))
    }

    pub(super) fn signed(mesh: MeshId, admin: &SecretKey, key: PublicKey, at: Wall) -> Self {
        let signature = Signature::from_bytes([0; Signature::LEN]);
        let mut revocation = Self { mesh, key, at, admin: admin.public(), signature };
        revocation.signature = admin.sign(&revocation.digest());
        revocation
    }

    /// Returns the revoked key.
    pub const fn key(&self) -> PublicKey {
        self.key
    }

    /// Returns the time of revocation.
    pub const fn at(&self) -> Wall {
        self.at
    }

    /// Whether the revocation is so old that everything it revokes has expired.
    pub fn is_over(&self, now: Wall) -> bool {
        now > self.at + REVOCATION_LASTS
    }

    /// Returns a short hash that identifies the revocation.
    pub fn id(&self) -> [u8; 16] {
        *ID.hash(&self.encode()).as_bytes().first_chunk().expect("a hash has 32 bytes")
    }

    /// Checks the mesh, admin and signature. Takes about 60 µs.
    pub fn verify(&self, genesis: &Genesis) -> Result<(), RevocationError> {
        if self.mesh != genesis.mesh_id() {
            return Err(RevocationError::OtherMesh);
        }
        if !genesis.admins().contains(&self.admin) {
            return Err(RevocationError::NoAdmin);
        }
        let verified = self.admin.verify(&self.digest(), &self.signature);
        verified.map_err(|_| RevocationError::Forged)
    }

    fn digest(&self) -> Hash {
        let bytes = self.encode();
        SIGNED.hash(&bytes[..Self::LEN - Signature::LEN])
    }

    /// Encodes the revocation in the format above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(Self::LEN);
        writer.u8(1).array(self.mesh.as_hash().as_bytes()).array(self.key.as_bytes());
        writer.u64(self.at.as_secs()).array(self.admin.as_bytes());
        writer.array(self.signature.as_bytes());
        writer.finish()
    }

    /// Strictly decodes the output of [`encode`](Self::encode). Doesn't verify the signature.
    pub fn decode(bytes: &[u8]) -> Result<Self, RevocationError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if version != 1 {
            return Err(RevocationError::Version { version });
        }
        let mesh = MeshId::from_hash(Hash::from_bytes(reader.array()?));
        let key = PublicKey::from_bytes(reader.array()?);
        let at = Wall::from_secs(reader.u64()?);
        let admin = PublicKey::from_bytes(reader.array()?);
        let signature = Signature::from_bytes(reader.array()?);
        reader.end()?;
        Ok(Self { mesh, key, at, admin, signature })
    }

    /// Formats the revocation as a token to paste: `aether_revocation1_` and base64url with a
    /// checksum.
    pub fn to_text(&self) -> String {
        token::armor(token::REVOCATION, &self.encode())
    }

    /// Parses the output of [`to_text`](Self::to_text), ignoring whitespace.
    pub fn parse(text: &str) -> Result<Self, token::TokenError> {
        Ok(Self::decode(&token::unarmor(token::REVOCATION, text, Self::LEN)?)?)
    }
}

/// An error decoding or verifying a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RevocationError {
    /// The revocation is for another mesh.
    #[error("the revocation is for another mesh")]
    OtherMesh,
    /// The signer is not an admin of the mesh.
    #[error("the revocation is not signed by an admin of the mesh")]
    NoAdmin,
    /// The signature doesn't verify.
    #[error("the revocation has an invalid signature")]
    Forged,
    /// The revocation is too old for any node to accept.
    #[error("the revocation is dated {at}, too old for any node to accept; check the clocks")]
    Over {
        /// Its date.
        at: Wall,
    },
    /// Written by a later release.
    #[error("unsupported revocation version {version}; try a newer release")]
    Version {
        /// Version found.
        version: u8,
    },
    /// Too short or too long.
    #[error("malformed revocation")]
    Torn(#[from] WireError),
}

/// The outcome of inserting a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "Noted")]
pub enum InsertOutcome {
    /// The revocation is new and was stored.
    New,
    /// The same or a later revocation of this key is already stored.
    Known,
    /// The revocation has expired.
    Over,
    /// The set is full.
    Full,
}

/// A node's set of revocations. For each key, it keeps the revocation that lasts longest.
///
/// The set is grow-only apart from expiry, so nodes that receive the same revocations converge.
#[derive(Clone, Debug, Default)]
pub struct Revocations {
    by_key: BTreeMap<PublicKey, Revocation>,
    /// Admin keys of the genesis. They can sign again at any time, so they stay revoked forever.
    admins: BTreeSet<PublicKey>,
    /// Computed lazily and cached, since neighbours may need it often.
    digest: OnceLock<Hash>,
}

impl PartialEq for Revocations {
    fn eq(&self, other: &Self) -> bool {
        self.by_key == other.by_key
    }
}

impl Eq for Revocations {}

impl Revocations {
    /// Creates an empty set for the mesh of this genesis.
    pub fn of(genesis: &Genesis) -> Self {
        Self { admins: genesis.admins().iter().copied().collect(), ..Self::default() }
    }

    /// Whether a revocation is no longer needed.
    fn is_expired(&self, revocation: &Revocation, now: Wall) -> bool {
        revocation.is_over(now) && !self.admins.contains(&revocation.key)
    }

    /// Whether a key is revoked.
    pub fn holds(&self, key: &PublicKey) -> bool {
        self.by_key.contains_key(key)
    }

    /// Returns the revocation of a key.
    pub fn get(&self, key: &PublicKey) -> Option<&Revocation> {
        self.by_key.get(key)
    }

    /// Returns the number of revocations.
    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Iterates over the revocations in key order.
    pub fn iter(&self) -> impl Iterator<Item = &Revocation> {
        self.by_key.values()
    }

    /// Returns the outcome that inserting a revocation would have, without verifying it.
    pub fn judge(&self, revocation: &Revocation, now: Wall) -> InsertOutcome {
        let rank = |revocation: &Revocation| (revocation.at, revocation.id());
        match self.by_key.get(&revocation.key) {
            _ if self.is_expired(revocation, now) => InsertOutcome::Over,
            Some(held) if rank(held) >= rank(revocation) => InsertOutcome::Known,
            None if self.by_key.len() >= MAX_REVOCATIONS => InsertOutcome::Full,
            _ => InsertOutcome::New,
        }
    }

    /// Inserts a [verified](Revocation::verify) revocation.
    pub fn insert(&mut self, revocation: Revocation, now: Wall) -> InsertOutcome {
        let outcome = self.judge(&revocation, now);
        if outcome == InsertOutcome::New {
            self.digest.take();
            self.by_key.insert(revocation.key, revocation);
        }
        outcome
    }

    /// Removes the revocation of a key.
    pub fn forget(&mut self, key: &PublicKey) {
        self.digest.take();
        self.by_key.remove(key);
    }

    /// Removes expired revocations and returns their keys.
    pub fn forget_over(&mut self, now: Wall) -> Vec<PublicKey> {
        // Wait `CLOCK_SKEW` past expiry, so that `insert` is sure to reject a removed revocation.
        let gone: Vec<PublicKey> = self
            .by_key
            .values()
            .filter(|revocation| self.is_expired(revocation, now - CLOCK_SKEW))
            .map(Revocation::key)
            .collect();
        for key in &gone {
            self.forget(key);
        }
        gone
    }

    /// Returns a hash of the set, which is equal for equal sets.
    pub fn digest(&self) -> Hash {
        *self.digest.get_or_init(|| {
            let mut hasher = SET.hasher();
            for revocation in self.by_key.values() {
                hasher.update(&revocation.id());
            }
            hasher.finish()
        })
    }
}
