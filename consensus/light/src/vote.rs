//! Votes and their signatures.

use aether_core::{
    Domain, Hash, PublicKey, Signature,
    wire::{Reader, WireError, Writer},
};

use crate::{group::GroupId, validators::Validators};

const VOTE: Domain = Domain::new("aether 2026-11 consensus vote v1");

/// The kind of a vote (Simplex, Chan and Pass 2023, section 2.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Choice {
    /// The leader's block is valid. An honest validator notarizes at most one block per view.
    Notarize(Hash),
    /// The view timed out. The voter never votes `Finalize` in the same view.
    Nullify,
    /// A quorum notarized this block, and the voter has it. The voter never votes `Nullify` in the
    /// same view.
    Finalize(Hash),
}

impl Choice {
    /// Returns the block voted for, if any.
    pub const fn block(&self) -> Option<&Hash> {
        match self {
            Self::Notarize(block) | Self::Finalize(block) => Some(block),
            Self::Nullify => None,
        }
    }

    /// Whether a validator that casts both votes in one view is equivocating.
    pub fn contradicts(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Notarize(one), Self::Notarize(other))
            | (Self::Finalize(one), Self::Finalize(other)) => one != other,
            (Self::Nullify, Self::Finalize(_)) | (Self::Finalize(_), Self::Nullify) => true,
            _ => false,
        }
    }
}

/// A choice for a view of an epoch.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 1 | choice | 1 notarize, 2 nullify, 3 finalize |
/// | 8 | epoch | |
/// | 8 | view | |
/// | 32 | block | only with 1 and 3 |
///
/// Integers are big endian. The signature covers the hash of the group id and these bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Vote {
    /// The epoch, which determines the validator set.
    pub epoch: u64,
    /// The view, starting at 1 in each epoch.
    pub view: u64,
    /// The kind of vote, and its block.
    pub choice: Choice,
}

impl Vote {
    /// Returns the digest that is signed.
    pub fn digest(&self, group: &GroupId) -> Hash {
        let mut writer = Writer::with_capacity(96);
        writer.array(group.as_hash().as_bytes());
        self.write(&mut writer);
        VOTE.hash(&writer.finish())
    }

    /// Writes the encoding described in the table above.
    pub fn write(&self, writer: &mut Writer) {
        writer.u8(match self.choice {
            Choice::Notarize(_) => 1,
            Choice::Nullify => 2,
            Choice::Finalize(_) => 3,
        });
        writer.u64(self.epoch).u64(self.view);
        if let Some(block) = self.choice.block() {
            writer.array(block.as_bytes());
        }
    }

    /// Reads a value written by [`write`](Self::write).
    ///
    /// # Errors
    /// The input is truncated, or the choice is unknown.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let choice = reader.u8()?;
        let (epoch, view) = (reader.u64()?, reader.u64()?);
        let choice = match choice {
            1 => Choice::Notarize(Hash::from_bytes(reader.array()?)),
            2 => Choice::Nullify,
            3 => Choice::Finalize(Hash::from_bytes(reader.array()?)),
            // Report an unknown tag as truncated input, since the length of its fields is unknown.
            _ => return Err(WireError::TooShort),
        };
        Ok(Self { epoch, view, choice })
    }
}

/// A vote and its signature. Decoding does not verify the signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SignedVote {
    /// The vote.
    pub vote: Vote,
    /// The signer's index in [`Validators`].
    pub signer: u16,
    /// The signature over [`Vote::digest`].
    pub signature: Signature,
}

impl SignedVote {
    /// Whether the signer is in `set` and the signature is valid.
    pub fn verify(&self, group: &GroupId, set: &Validators, scheme: &impl Verify) -> bool {
        let Some(signer) = set.get(self.signer) else { return false };
        scheme.verify(&signer.key, &self.vote.digest(group), &self.signature)
    }

    /// Writes vote, signer (2) and signature (64).
    pub fn write(&self, writer: &mut Writer) {
        self.vote.write(writer);
        writer.u16(self.signer).array(self.signature.as_bytes());
    }

    /// Reads a value written by [`write`](Self::write).
    ///
    /// # Errors
    /// The input is truncated, or the choice is unknown.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let (vote, signer) = (Vote::read(reader)?, reader.u16()?);
        Ok(Self { vote, signer, signature: Signature::from_bytes(reader.array()?) })
    }
}

/// A signature verifier. Use [`Strict`], except in simulations and model checking.
pub trait Verify {
    /// Whether `key` signed `digest`. All validators must agree on every signature.
    fn verify(&self, key: &PublicKey, digest: &Hash, signature: &Signature) -> bool;
}

/// Strict Ed25519 verification. It doesn't batch, since batch verification could give a different
/// result for a crafted signature.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Strict;

impl Verify for Strict {
    fn verify(&self, key: &PublicKey, digest: &Hash, signature: &Signature) -> bool {
        key.verify(digest, signature).is_ok()
    }
}
