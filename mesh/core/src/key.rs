//! Ed25519 keys, and Aether's rules for signature verification.
//!
//! Every signature is over a [`struct@Hash`] in some [`Domain`](crate::Domain), so a signature made
//! for one purpose is invalid for another. Verification always uses `verify_strict`, which rejects
//! small-order keys and non-canonical signatures, so that all verifiers agree (RFC 8032 allows them
//! to differ; see "Taming the many EdDSAs", eprint 2020/1244). The only exception is ledger
//! transactions, which use validity criteria that allow batch verification.

use std::{cell::Cell, fmt};

use data_encoding::HEXLOWER;
use ed25519_dalek::{Signer as _, VerifyingKey};

use crate::Hash;

/// An Ed25519 secret key. Wiped from memory when dropped, and never shown by `Debug`.
#[derive(Clone)]
pub struct SecretKey(ed25519_dalek::SigningKey);

impl SecretKey {
    /// Derives the key from a 32-byte seed (RFC 8032, section 5.1.5). The seed must come from a
    /// cryptographic source of randomness.
    pub fn from_bytes(seed: [u8; 32]) -> Self {
        Self(ed25519_dalek::SigningKey::from_bytes(&seed))
    }

    /// Returns the 32-byte seed. Anyone who holds it can act as this identity.
    pub fn to_bytes(&self) -> [u8; 32] {
        self.0.to_bytes()
    }

    /// Returns the public key.
    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.verifying_key().to_bytes())
    }

    /// Signs a hash deterministically. Takes about 30 µs.
    pub fn sign(&self, hash: &Hash) -> Signature {
        Signature(self.0.sign(hash.as_bytes()).to_bytes())
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretKey(of {:?})", self.public())
    }
}

/// An unvalidated 32-byte Ed25519 public key, which identifies a peer, author or member.
///
/// Construction checks nothing; [`verify`](Self::verify) rejects an invalid key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey([u8; 32]);

impl PublicKey {
    /// Length in bytes.
    pub const LEN: usize = 32;

    /// Creates a public key from 32 bytes, without validating them.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the key's 32 bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Rejects a key that strict verification would never accept: one that isn't a curve point, or
    /// has small order.
    pub fn check(&self) -> Result<(), InvalidPublicKey> {
        match VerifyingKey::from_bytes(&self.0) {
            Ok(key) if !key.is_weak() => Ok(()),
            _ => Err(InvalidPublicKey),
        }
    }

    /// Strictly verifies a signature over a hash. Takes about 60 µs.
    pub fn verify(&self, hash: &Hash, signature: &Signature) -> Result<(), InvalidSignature> {
        thread_local! {
            /// Signatures come in runs of one key, and decompressing it is a twelfth of the work.
            static LAST_KEY: Cell<Option<VerifyingKey>> = const { Cell::new(None) };
        }
        let key = match LAST_KEY.get().filter(|last| *last.as_bytes() == self.0) {
            Some(last) => last,
            None => VerifyingKey::from_bytes(&self.0).map_err(|_| InvalidSignature)?,
        };
        LAST_KEY.set(Some(key));
        let signature = ed25519_dalek::Signature::from_bytes(&signature.0);
        key.verify_strict(hash.as_bytes(), &signature).map_err(|_| InvalidSignature)
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0[..8]))
    }
}

/// An unvalidated 64-byte Ed25519 signature.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Signature([u8; 64]);

impl Signature {
    /// Length in bytes.
    pub const LEN: usize = 64;

    /// Creates a signature from 64 bytes, without validating them.
    pub const fn from_bytes(bytes: [u8; 64]) -> Self {
        Self(bytes)
    }

    /// Returns the signature's 64 bytes.
    pub const fn as_bytes(&self) -> &[u8; 64] {
        &self.0
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0[..8]))
    }
}

/// The signature doesn't match the key and hash, or the key or signature is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid signature")]
pub struct InvalidSignature;

/// The bytes aren't a usable public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid Ed25519 public key: malformed or of small order")]
pub struct InvalidPublicKey;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Domain;

    const DOMAIN: Domain = Domain::new("aether tests key");

    /// The identity point. With this key, one signature is valid for every message unless
    /// verification is strict.
    const WEAK: PublicKey = PublicKey::from_bytes([
        1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
        0, 0,
    ]);

    #[test]
    fn signatures_bind_key_and_hash() {
        let key = SecretKey::from_bytes([1; 32]);
        let other = SecretKey::from_bytes([2; 32]);
        let hash = DOMAIN.hash(b"m");
        let signature = key.sign(&hash);
        assert_eq!(key.public().verify(&hash, &signature), Ok(()));
        assert_eq!(other.public().verify(&hash, &signature), Err(InvalidSignature));
        assert_eq!(key.public().verify(&DOMAIN.hash(b"n"), &signature), Err(InvalidSignature));
    }

    #[test]
    fn a_weak_key_verifies_nothing() {
        // R = identity, s = 0 satisfies the plain equation for every message under WEAK.
        let mut forged = [0; 64];
        forged[0] = 1;
        let forged = Signature::from_bytes(forged);
        let hash = DOMAIN.hash(b"m");
        let plain = VerifyingKey::from_bytes(WEAK.as_bytes()).unwrap();
        let lax = ed25519_dalek::Verifier::verify(
            &plain,
            hash.as_bytes(),
            &ed25519_dalek::Signature::from_bytes(forged.as_bytes()),
        );
        assert!(lax.is_ok(), "the forgery must pass the plain rule, or this test shows nothing");
        assert_eq!(WEAK.verify(&hash, &forged), Err(InvalidSignature));
        assert_eq!(WEAK.check(), Err(InvalidPublicKey));
    }

    #[test]
    fn the_malleable_twin_of_a_signature_is_refused() {
        // s + L is the same scalar modulo the group order L, and not canonical.
        const ORDER: [u8; 32] = [
            0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9,
            0xde, 0x14, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
        ];
        let key = SecretKey::from_bytes([3; 32]);
        let hash = DOMAIN.hash(b"m");
        let mut bytes = *key.sign(&hash).as_bytes();
        let mut carry = 0u16;
        for (byte, order) in bytes[32..].iter_mut().zip(ORDER) {
            carry += u16::from(*byte) + u16::from(order);
            *byte = carry.to_le_bytes()[0];
            carry >>= 8;
        }
        let twin = Signature::from_bytes(bytes);
        assert_eq!(key.public().verify(&hash, &twin), Err(InvalidSignature));
    }

    #[test]
    fn debug_hides_the_secret() {
        let key = SecretKey::from_bytes([0x42; 32]);
        assert!(!format!("{key:?}").contains("4242"));
    }
}
