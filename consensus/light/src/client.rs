//! A light client, which follows a group using only certificates.

use std::time::Duration;

use aether_core::Hash;

use crate::{
    certificate::{Certificate, CertificateError},
    checkpoint::Checkpoint,
    group::{Genesis, GenesisError, GroupId},
    handover::Handover,
    header::Header,
    proof::{Proof, ProofError},
    state::RowProof,
    validators::Validators,
    vote::{Choice, Strict},
};

/// A client that tracks the latest block a group is known to have finalized.
///
/// The client starts from a [`Genesis`] or a trusted block, and moves forward with
/// [`advance`](Self::advance). It can skip to any later block of the same epoch in one step. To
/// enter the next epoch it needs the current epoch's last block, which commits to the next
/// validator set. It therefore needs one header and one certificate per epoch, regardless of the
/// number of blocks.
///
/// Former validators may sell their keys. A client whose latest block is older than its trust
/// period therefore refuses to advance, and must be given a newer trusted block.
#[derive(Clone, Debug)]
pub struct LightClient {
    group: GroupId,
    trust: Duration,
    epoch: u64,
    validators: Validators,
    height: u64,
    block: Hash,
    time: u64,
    checkpoint: Checkpoint,
}

impl LightClient {
    /// Creates a client that starts from a genesis. The genesis and each later block are trusted
    /// for the period `trust`.
    ///
    /// # Errors
    /// A field of the genesis is out of bounds.
    pub fn new(genesis: &Genesis, trust: Duration) -> Result<Self, GenesisError> {
        let group = genesis.id()?;
        Ok(Self {
            group,
            trust,
            epoch: 0,
            validators: genesis.validators.clone(),
            height: 0,
            block: *group.as_hash(),
            time: genesis.time,
            checkpoint: Checkpoint::default(),
        })
    }

    /// Creates a client from a block and its epoch's validators, both trusted by the caller.
    pub fn at(group: GroupId, header: &Header, validators: Validators, trust: Duration) -> Self {
        Self {
            group,
            trust,
            epoch: header.epoch,
            validators,
            height: header.height,
            block: header.hash(&group),
            time: header.time,
            checkpoint: Checkpoint::default(),
        }
    }

    /// Trusts a ticket's checkpoint. The client then follows its recoveries, and rejects each block
    /// that it doesn't [allow](Checkpoint::allows).
    ///
    /// Validators of epochs before the checkpoint's prove nothing by their signatures: the headers
    /// of such a proof must lead to a block that the checkpoint [names](Checkpoint::names). Their
    /// handovers are followed only as the way to the checkpoint's epoch, so don't rely on
    /// [`newest`](Self::newest) before that.
    #[must_use]
    pub fn with_checkpoint(self, checkpoint: Checkpoint) -> Self {
        Self { checkpoint, ..self }
    }

    /// Verifies that an item is final in a block of the client's epoch, and returns that block's
    /// header. Does not advance the client.
    ///
    /// # Errors
    /// The proof is invalid, or the latest block is older than the trust period. `now` is as for
    /// [`advance`](Self::advance).
    pub fn check<'a>(&self, now: u64, proof: &'a Proof) -> Result<&'a Header, LightError> {
        self.check_trust_period(now)?;
        self.check_history(&proof.finality.headers)?;
        let header = self.check_epoch(proof.verify(&self.group, &self.validators, &Strict)?)?;
        self.check_linked(header, &proof.finality.headers)?;
        Ok(header)
    }

    /// Verifies a row proof, and returns the header that commits to the state. Does not advance the
    /// client.
    ///
    /// # Errors
    /// As for [`check`](Self::check).
    pub fn check_row<'a>(
        &self,
        now: u64,
        key: &[u8],
        proof: &'a RowProof,
    ) -> Result<&'a Header, LightError> {
        self.check_trust_period(now)?;
        self.check_history(&proof.finality.headers)?;
        let header =
            self.check_epoch(proof.verify(&self.group, &self.validators, &Strict, key)?)?;
        self.check_linked(header, &proof.finality.headers)?;
        Ok(header)
    }

    /// Checks that a block rests on more than the word of former validators. `chain` starts with
    /// the block, and has been verified.
    fn check_linked(&self, header: &Header, chain: &[Header]) -> Result<(), LightError> {
        let is_named = |later: &Header| self.checkpoint.names(&self.group, later);
        if header.epoch < self.checkpoint.epoch() && !chain.iter().any(is_named) {
            return Err(LightError::Unlinked { height: header.height });
        }
        Ok(())
    }

    fn check_epoch<'a>(&self, header: &'a Header) -> Result<&'a Header, LightError> {
        match header.epoch == self.epoch {
            true => Ok(header),
            false => Err(LightError::Epoch { epoch: header.epoch, expected: self.epoch }),
        }
    }

    fn check_history(&self, headers: &[Header]) -> Result<(), LightError> {
        let other = headers.iter().find(|header| !self.checkpoint.allows(&self.group, header));
        other.map_or(Ok(()), |header| Err(LightError::OtherHistory { height: header.height }))
    }

    fn check_trust_period(&self, now: u64) -> Result<(), LightError> {
        let trusted = u64::try_from(self.trust.as_millis()).unwrap_or(u64::MAX);
        if now.saturating_sub(self.time) > trusted {
            return Err(LightError::Expired { height: self.height });
        }
        Ok(())
    }

    /// Returns the height and hash of the latest block known to be final.
    pub const fn newest(&self) -> (u64, &Hash) {
        (self.height, &self.block)
    }

    /// Returns the epoch whose validators must sign the next block.
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Advances to the next epoch. `now` is as for [`advance`](Self::advance).
    ///
    /// # Errors
    /// Verification fails. The client is unchanged.
    pub fn follow(&mut self, now: u64, handover: &Handover) -> Result<(), LightError> {
        let Handover { header, finalization, next } = handover;
        self.advance(now, header, finalization, Some(next))
    }

    /// Verifies that a block is final, and makes it the latest block. `now` is the caller's clock,
    /// in milliseconds since 1970. `next` is required with the last block of an epoch.
    ///
    /// # Errors
    /// Verification fails. The client is unchanged.
    pub fn advance(
        &mut self,
        now: u64,
        header: &Header,
        finalization: &Certificate,
        next: Option<&Validators>,
    ) -> Result<(), LightError> {
        self.check_trust_period(now)?;
        if header.height <= self.height {
            return Err(LightError::Older { height: header.height, newest: self.height });
        }
        if header.epoch != self.epoch || finalization.vote().epoch != self.epoch {
            return Err(LightError::Epoch { epoch: header.epoch, expected: self.epoch });
        }
        let block = header.hash(&self.group);
        if finalization.vote().choice != Choice::Finalize(block) {
            return Err(LightError::Other);
        }
        self.check_history(&[*header])?;
        let is_this = |recovery: &Handover| recovery.finalization == *finalization;
        if !finalization.is_unsigned() || header.next.is_none() {
            finalization.verify(&self.group, &self.validators, &Strict)?;
        } else if !self.checkpoint.recoveries().iter().any(is_this) {
            return Err(LightError::Recovered { height: header.height });
        }
        if header.next.is_none() {
            self.check_linked(header, &[*header])?;
        }
        let next = match (&header.next, next) {
            (None, _) => None,
            (Some(hash), Some(next)) if next.hash() == *hash => Some(next.clone()),
            _ => return Err(LightError::Next),
        };
        if let Some(next) = next {
            (self.epoch, self.validators) = (self.epoch + 1, next);
        }
        (self.height, self.block, self.time) = (header.height, block, header.time);
        Ok(())
    }
}

/// The reason a light client rejected a block or a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LightError {
    /// The client's latest block is older than the trust period.
    #[error(
        "trusted block {height} is older than the trust period: start from a newer trusted block"
    )]
    Expired {
        /// The height of the client's latest block.
        height: u64,
    },
    /// The block is not newer than the client's latest.
    #[error("block {height} is not newer than the latest verified block {newest}")]
    Older {
        /// The block's height.
        height: u64,
        /// The height of the client's latest block.
        newest: u64,
    },
    /// The block is from another epoch. The client must first be given the last block of each epoch
    /// in between.
    #[error("unexpected epoch: the block is from epoch {epoch}, expected epoch {expected}")]
    Epoch {
        /// The header's epoch.
        epoch: u64,
        /// The client's epoch.
        expected: u64,
    },
    /// The certificate does not finalize this block.
    #[error("the certificate does not finalize this block")]
    Other,
    /// The next validator set is missing or does not match the header.
    #[error("the next epoch's validator set is missing or does not match the block header")]
    Next,
    /// The certificate is invalid.
    #[error("invalid certificate")]
    Certificate(#[from] CertificateError),
    /// The proof is invalid.
    #[error("invalid proof")]
    Proof(#[from] ProofError),
    /// The block contradicts the client's checkpoint.
    #[error(
        "block {height} is not of the history that the ticket's checkpoint names: get the proof \
         from another node"
    )]
    OtherHistory {
        /// The block's height.
        height: u64,
    },
    /// The block is a recovery that the client's checkpoint doesn't list.
    #[error(
        "the validators were replaced without a vote in block {height}: if the group was \
         recovered, get a new ticket from a member that you trust"
    )]
    Recovered {
        /// The block's height.
        height: u64,
    },
    /// The proof passes every other check, but its epoch ended before the client's checkpoint, and
    /// its headers don't lead to a block that the checkpoint names.
    #[error(
        "block {height} was signed before the validators changed, and nothing links it to the \
         ticket's checkpoint: get a new proof, or use a ticket from before the change"
    )]
    Unlinked {
        /// The block's height.
        height: u64,
    },
}

#[cfg(test)]
mod tests;
