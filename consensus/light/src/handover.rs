//! Proofs of validator set changes between epochs.

use aether_core::wire::{Reader, Writer};

use crate::{
    certificate::Certificate,
    group::GroupId,
    header::Header,
    proof::{Finality, ProofError},
    validators::Validators,
    vote::Verify,
};

/// A proof of the next epoch's validator set, verifiable with the previous set: the previous
/// epoch's last block commits to the new set, and was finalized by the old one.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 214 | [`Header`] | commits to the next validator set |
/// | 19 and more | [`Certificate`] | finalizes the header |
/// | 42 and more | [`Validators`] | matches the header |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handover {
    /// The last block of an epoch.
    pub header: Header,
    /// The certificate that finalizes the block.
    pub finalization: Certificate,
    /// The validator set of the next epoch.
    pub next: Validators,
}

impl Handover {
    /// Verifies the handover against an epoch and its validator set.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn verify(
        &self,
        group: &GroupId,
        (epoch, set): (u64, &Validators),
        scheme: &impl Verify,
    ) -> Result<(), ProofError> {
        let Self { header, finalization, next } = self;
        if header.epoch != epoch || header.next != Some(next.hash()) {
            return Err(ProofError::Next);
        }
        let finality = Finality { headers: vec![*header], finalization: finalization.clone() };
        finality.verify(group, set, scheme)?;
        Ok(())
    }

    /// Writes the encoding described in the table above.
    pub fn write(&self, writer: &mut Writer) {
        self.header.write(writer);
        self.finalization.write(writer);
        self.next.write(writer);
    }

    /// Reads a value written by [`write`](Self::write).
    ///
    /// # Errors
    /// The input is malformed, or the validator set is invalid.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, ProofError> {
        let (header, finalization) = (Header::read(reader)?, Certificate::read(reader)?);
        Ok(Self { header, finalization, next: Validators::read(reader)? })
    }
}
