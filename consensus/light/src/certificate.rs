//! Quorum certificates.

use aether_core::{
    Signature,
    wire::{Reader, WireError, Writer},
};

use crate::{
    group::GroupId,
    validators::Validators,
    vote::{SignedVote, Verify, Vote},
};

/// A vote with the signatures of a quorum: a notarization, a nullification or a finalization.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 17 or 49 | the vote: see [`Vote`] | |
/// | 2 | number of signatures | at most 256 |
/// | 66 each | signer (2), signature (64) | signers strictly ascending |
///
/// Integers are big endian. Decoding checks neither the quorum nor the signatures: see
/// [`verify`](Self::verify).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Certificate {
    vote: Vote,
    signatures: Vec<(u16, Signature)>,
}

impl Certificate {
    /// Creates a certificate from signatures given in any order.
    pub fn new(vote: Vote, signatures: impl IntoIterator<Item = (u16, Signature)>) -> Self {
        let mut signatures = Vec::from_iter(signatures);
        signatures.sort_unstable_by_key(|(signer, _)| *signer);
        Self { vote, signatures }
    }

    /// Returns the vote that the quorum signed.
    pub const fn vote(&self) -> &Vote {
        &self.vote
    }

    /// Whether nobody has signed, as in a [recovery](crate::Checkpoint). Such a certificate never
    /// verifies.
    pub const fn is_unsigned(&self) -> bool {
        self.signatures.is_empty()
    }

    /// Returns the individual votes, in ascending order of signer.
    pub fn votes(&self) -> impl Iterator<Item = SignedVote> {
        let vote = self.vote;
        let signed = move |(signer, signature): &(u16, Signature)| SignedVote {
            vote,
            signer: *signer,
            signature: *signature,
        };
        self.signatures.iter().map(signed)
    }

    /// Verifies that distinct validators forming a quorum of `set` signed exactly this vote for
    /// this group. Costs one signature verification per signer, about 60 µs each.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn verify(
        &self,
        group: &GroupId,
        set: &Validators,
        scheme: &impl Verify,
    ) -> Result<(), CertificateError> {
        if !self.signatures.is_sorted_by(|one, next| one.0 < next.0) {
            return Err(CertificateError::Order);
        }
        let stake = self.signatures.iter().map(|(signer, _)| set.stake(*signer)).sum();
        if stake < set.quorum() {
            return Err(CertificateError::Quorum { stake, quorum: set.quorum() });
        }
        let digest = self.vote.digest(group);
        for (signer, signature) in &self.signatures {
            let validator = set.get(*signer);
            let validator = validator.ok_or(CertificateError::Signer { signer: *signer })?;
            if !scheme.verify(&validator.key, &digest, signature) {
                return Err(CertificateError::Signature { signer: *signer });
            }
        }
        Ok(())
    }

    /// Writes the encoding described in the table above.
    ///
    /// # Panics
    /// If there are more signatures than a group can have validators.
    pub fn write(&self, writer: &mut Writer) {
        self.vote.write(writer);
        assert!(self.signatures.len() <= Validators::MAX, "too many signatures in a certificate");
        writer.u16(u16::try_from(self.signatures.len()).expect("length was checked above"));
        for (signer, signature) in &self.signatures {
            writer.u16(*signer).array(signature.as_bytes());
        }
    }

    /// Reads a value written by [`write`](Self::write).
    ///
    /// # Errors
    /// The input is malformed, or a length is out of bounds.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let vote = Vote::read(reader)?;
        let len = usize::from(reader.u16()?);
        if len > Validators::MAX {
            return Err(WireError::TooLong { len, max: Validators::MAX });
        }
        let mut signatures = Vec::with_capacity(len);
        for _ in 0..len {
            signatures.push((reader.u16()?, Signature::from_bytes(reader.array()?)));
        }
        Ok(Self { vote, signatures })
    }

    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.write(&mut writer);
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, or a length is out of bounds.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let certificate = Self::read(&mut reader)?;
        reader.end()?;
        Ok(certificate)
    }
}

/// The reason a certificate is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// A signer is repeated or out of order.
    #[error("invalid certificate: signers are repeated or out of order")]
    Order,
    /// The signers do not form a quorum.
    #[error("no quorum: the signers have a stake of {stake}, but {quorum} is required")]
    Quorum {
        /// The total stake of the signers.
        stake: u64,
        /// The stake required.
        quorum: u64,
    },
    /// A signer is not in the validator set.
    #[error("signer {signer} is not one of the validators")]
    Signer {
        /// The signer's index.
        signer: u16,
    },
    /// A signature is invalid.
    #[error("invalid signature from validator {signer}")]
    Signature {
        /// The signer's index.
        signer: u16,
    },
}
