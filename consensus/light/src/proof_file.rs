//! The file written by `aether group prove` and `aether ledger prove`: a proof that can be verified
//! with only the group's ticket.

use std::time::Duration;

use aether_core::wire::{Reader, WireError, Writer};

use crate::{
    checkpoint::Checkpoint,
    client::{LightClient, LightError},
    group::Genesis,
    handover::Handover,
    header::Header,
    proof::{Finality, Proof, ProofError},
    state::RowProof,
    validators::Validators,
};

const MAGIC: &[u8; 13] = b"aether proof\n";

const ITEM: u8 = 1;

const ROW: u8 = 2;

/// The subject of a proof.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Proved {
    /// The finality of an item.
    Item(Proof),
    /// The value of a state row.
    Row {
        /// The row's key.
        key: Vec<u8>,
        /// The proof of its value, or of its absence.
        proof: RowProof,
    },
}

impl Proved {
    /// Returns the proof that the block is final.
    pub const fn finality(&self) -> &Finality {
        match self {
            Self::Item(proof) => &proof.finality,
            Self::Row { proof, .. } => &proof.finality,
        }
    }
}

/// A proof, with the chain of validator set handovers from the genesis to the validators who signed
/// the proof.
///
/// | bytes | field |
/// |---|---|
/// | 13 | `aether proof` and a line feed |
/// | 1 | kind: 1 for an item, 2 for a row |
/// | 8 | the epoch of the proof |
/// | each | [`Handover`]: one per epoch change, from the first epoch to the proof's |
/// | 2 + n | for a row: its key, length-prefixed |
/// | rest | [`Proof`] or [`RowProof`] |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProofFile {
    handovers: Vec<Handover>,
    /// What is proved, once the file has been [verified](Self::verify).
    pub proved: Proved,
}

impl ProofFile {
    /// Bundles a proof with the validator set handovers that are needed to verify it.
    pub fn new(proved: Proved, handovers: impl IntoIterator<Item = Handover>) -> Self {
        let epoch = proved.finality().finalization.vote().epoch;
        let before = handovers.into_iter().take_while(|handover| handover.header.epoch < epoch);
        Self { handovers: before.collect(), proved }
    }

    /// Verifies the proof against a ticket, and returns the header of the block it refers to.
    ///
    /// Trusts a quorum of the validators of the checkpoint's epoch and of each later one, no matter
    /// how old the checkpoint is.
    ///
    /// # Errors
    /// A handover or the proof is invalid.
    ///
    /// # Panics
    /// If the genesis is out of bounds, which no decoded one is.
    pub fn verify(
        &self,
        genesis: &Genesis,
        checkpoint: &Checkpoint,
    ) -> Result<&Header, LightError> {
        let client = LightClient::new(genesis, Duration::MAX);
        let client = client.expect("a decoded genesis is within the size limits");
        let mut client = client.with_checkpoint(checkpoint.clone());
        for handover in &self.handovers {
            client.follow(0, handover)?;
        }
        match &self.proved {
            Proved::Item(proof) => client.check(0, proof),
            Proved::Row { key, proof } => client.check_row(0, key, proof),
        }
    }

    /// Returns the handovers from the first epoch to the proof's, which have yet to be verified.
    pub fn handovers(&self) -> &[Handover] {
        &self.handovers
    }

    /// Returns the validators of an epoch, which must not be later than the proof's epoch.
    pub fn validators<'a>(&'a self, genesis: &'a Genesis, epoch: u64) -> Option<&'a Validators> {
        match usize::try_from(epoch).ok()?.checked_sub(1) {
            None => Some(&genesis.validators),
            Some(before) => self.handovers.get(before).map(|handover| &handover.next),
        }
    }

    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        let what = if matches!(self.proved, Proved::Item(_)) { ITEM } else { ROW };
        writer.array(MAGIC).u8(what);
        writer.u64(
            u64::try_from(self.handovers.len()).expect("the number of handovers fits in a u64"),
        );
        self.handovers.iter().for_each(|handover| handover.write(&mut writer));
        match &self.proved {
            Proved::Item(proof) => writer.slice(&proof.encode()),
            Proved::Row { key, proof } => writer.bytes16(key).slice(&proof.encode()),
        };
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, or comes from a newer release.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProofFileError> {
        let mut reader = Reader::new(bytes);
        if reader.array().ok() != Some(*MAGIC) {
            return Err(ProofFileError::BadMagic);
        }
        let what = reader.u8()?;
        if what != ITEM && what != ROW {
            return Err(ProofFileError::UnknownKind);
        }
        let mut handovers = Vec::new();
        for _ in 0..reader.u64()? {
            handovers.push(Handover::read(&mut reader)?);
        }
        let proved = if what == ITEM {
            Proved::Item(Proof::decode(reader.rest())?)
        } else {
            let key = reader.bytes16(usize::from(u16::MAX))?.to_vec();
            Proved::Row { key, proof: RowProof::decode(reader.rest())? }
        };
        Ok(Self { handovers, proved })
    }
}

/// An error decoding a proof file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProofFileError {
    /// The input is something else.
    #[error("not a proof file from `aether group prove` or `aether ledger prove`")]
    BadMagic,
    /// The kind is unknown.
    #[error("unsupported kind of proof: upgrade to a newer release")]
    UnknownKind,
    /// The proof is malformed.
    #[error("the proof file is corrupt: get a new copy")]
    Damaged(#[from] ProofError),
    /// The input ends early.
    #[error("the proof file is truncated: get a new copy")]
    Truncated(#[from] WireError),
}

#[cfg(test)]
mod tests {
    use aether_core::{Hash, MeshId, SecretKey, merkle};

    use super::*;
    use crate::{Applied, Certificate, Choice, GroupId, Inclusion, Validator, Vote};

    fn key(epoch: u8) -> SecretKey {
        SecretKey::from_bytes([epoch + 1; 32])
    }

    /// Returns an epoch's validator set, which has a single member.
    fn alone(epoch: u8) -> Validators {
        Validators::new([Validator { key: key(epoch).public(), stake: 1 }]).unwrap()
    }

    /// A final block with two items, and its certificate.
    fn block(group: &GroupId, epoch: u8, next: Option<Hash>) -> (Header, Certificate) {
        let height = u64::from(epoch) + 1;
        let zero = Hash::from_bytes([0; 32]);
        let header = Header {
            height,
            epoch: epoch.into(),
            view: 1,
            parent_view: 0,
            parent: zero,
            proposer: 0,
            time: 5,
            items: 2,
            payload: merkle::root(&[merkle::leaf_hash(b"tea"), merkle::leaf_hash(b"milk")]),
            applied: Applied { height: 0, root: zero, snapshot: zero },
            next,
        };
        let choice = Choice::Finalize(header.hash(group));
        let vote = Vote { epoch: epoch.into(), view: 1, choice };
        (header, Certificate::new(vote, [(0, key(epoch).sign(&vote.digest(group)))]))
    }

    fn genesis() -> Genesis {
        let mesh = MeshId::from_hash(Hash::from_bytes([9; 32]));
        Genesis { mesh, name: "g".into(), time: 1, validators: alone(0), application: vec![] }
    }

    /// Returns a proof from `epoch`, in a group that has advanced two more epochs.
    fn file(epoch: u8) -> ProofFile {
        let group = genesis().id().unwrap();
        let handovers = (0..epoch + 2).map(|epoch| {
            let next = alone(epoch + 1);
            let (header, finalization) = block(&group, epoch, Some(next.hash()));
            Handover { header, finalization, next }
        });
        let (header, finalization) = block(&group, epoch, None);
        let finality = Finality { headers: vec![header], finalization };
        let leaves = [merkle::leaf_hash(b"tea"), merkle::leaf_hash(b"milk")];
        let inclusion = Inclusion { index: 1, proof: merkle::Proof::new(&leaves, 1).unwrap() };
        let proof = Proof { finality, inclusion, item: b"milk".into() };
        ProofFile::new(Proved::Item(proof), handovers)
    }

    #[test]
    fn a_proof_of_any_epoch_takes_the_genesis_alone() {
        for epoch in [0, 1, 3] {
            let file = file(epoch);
            assert_eq!(file.handovers.len(), usize::from(epoch));
            let file = ProofFile::decode(&file.encode()).unwrap();
            assert_eq!(
                file.verify(&genesis(), &Checkpoint::default()).unwrap().epoch,
                u64::from(epoch)
            );
            let voted = |of: u8| file.validators(&genesis(), of.into()).cloned();
            assert_eq!((voted(0), voted(epoch)), (Some(alone(0)), Some(alone(epoch))));
            assert_eq!(voted(epoch + 1), None);
            let other = Genesis { name: "other".into(), ..genesis() };
            assert!(file.verify(&other, &Checkpoint::default()).is_err());
        }
    }

    #[test]
    fn no_byte_of_it_can_be_another() {
        let bytes = file(2).encode();
        let proves = |bytes: &[u8]| {
            ProofFile::decode(bytes)
                .is_ok_and(|file| file.verify(&genesis(), &Checkpoint::default()).is_ok())
        };
        assert!(proves(&bytes));
        for at in 0..bytes.len() {
            assert!(!proves(&bytes[..at]), "it ends at {at}");
            for flip in [1, 0x80] {
                let mut changed = bytes.clone();
                changed[at] ^= flip;
                assert!(!proves(&changed), "byte {at} of {}", bytes.len());
            }
        }
        assert!(!proves(&[&bytes[..], &[0]].concat()));
    }
}
