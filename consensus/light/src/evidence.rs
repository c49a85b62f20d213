//! Evidence of equivocation.

use aether_core::wire::{Reader, WireError, Writer};

use crate::{
    group::GroupId,
    validators::Validators,
    vote::{SignedVote, Verify},
};

/// Two conflicting votes by one validator in one view, which an honest validator never signs
/// ([`Choice::contradicts`](crate::Choice::contradicts)).
///
/// The evidence consists of two [`SignedVote`]s, in ascending order. Verifying it needs only the
/// epoch's validator set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Evidence {
    first: SignedVote,
    second: SignedVote,
}

impl Evidence {
    /// Creates evidence from two votes, given in any order.
    ///
    /// # Errors
    /// An honest validator could have signed both. Signatures are not verified.
    pub fn new(one: SignedVote, other: SignedVote) -> Result<Self, EvidenceError> {
        let (first, second) = if one < other { (one, other) } else { (other, one) };
        let same = |of: &SignedVote| (of.signer, of.vote.epoch, of.vote.view);
        if same(&first) != same(&second) {
            return Err(EvidenceError::Apart);
        }
        if !first.vote.choice.contradicts(&second.vote.choice) {
            return Err(EvidenceError::Harmless);
        }
        Ok(Self { first, second })
    }

    /// Returns the offender's index in the epoch's validator set.
    pub const fn offender(&self) -> u16 {
        self.first.signer
    }

    /// Returns the epoch of the votes.
    pub const fn epoch(&self) -> u64 {
        self.first.vote.epoch
    }

    /// Returns the view of the votes.
    pub const fn view(&self) -> u64 {
        self.first.vote.view
    }

    /// Whether the offender signed both votes for this group. `set` must be the validator set of
    /// [the epoch](Self::epoch).
    pub fn verify(&self, group: &GroupId, set: &Validators, scheme: &impl Verify) -> bool {
        self.first.verify(group, set, scheme) && self.second.verify(group, set, scheme)
    }

    /// Encodes the two votes.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.first.write(&mut writer);
        self.second.write(&mut writer);
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, or the votes are out of order or do not conflict.
    pub fn decode(bytes: &[u8]) -> Result<Self, EvidenceError> {
        let mut reader = Reader::new(bytes);
        let (first, second) = (SignedVote::read(&mut reader)?, SignedVote::read(&mut reader)?);
        reader.end()?;
        let evidence = Self::new(first, second)?;
        if evidence.first == first { Ok(evidence) } else { Err(EvidenceError::Order) }
    }
}

/// The reason two votes are not evidence of equivocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EvidenceError {
    /// The votes differ in validator, epoch or view.
    #[error("invalid evidence: the votes differ in validator, epoch or view")]
    Apart,
    /// The votes do not conflict.
    #[error("invalid evidence: the votes do not conflict")]
    Harmless,
    /// The votes are not in ascending order.
    #[error("invalid evidence: the votes are out of order")]
    Order,
    /// The input is truncated or has trailing bytes.
    #[error("malformed evidence")]
    Torn(#[from] WireError),
}
