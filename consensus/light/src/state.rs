//! State roots and row proofs.

use aether_core::{
    Domain, Hash,
    wire::{Reader, WireError, Writer},
};

use crate::{
    group::GroupId,
    header::Header,
    proof::{Finality, ProofError},
    sparse::{EMPTY, SparseProof},
    validators::Validators,
    vote::Verify,
};

const ROOT: Domain = Domain::new("aether 2026-12 consensus state root v2");

/// The two hashes that make up a state root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StateRoot {
    /// The hash chain over the changes of all blocks.
    pub history: Hash,
    /// The root of the [sparse tree](crate::sparse) over the [provable](RowProof) rows.
    pub rows: Hash,
}

impl StateRoot {
    /// The encoded length, in bytes.
    pub const LEN: usize = 64;

    /// Returns the state root before a group's first block.
    pub fn first(group: &GroupId) -> Self {
        Self { history: ROOT.hash(group.as_hash().as_ref()), rows: EMPTY }
    }

    /// Returns the combined hash, as it appears in headers.
    pub fn hash(&self) -> Hash {
        ROOT.hasher().update(self.history.as_ref()).update(self.rows.as_ref()).finish()
    }

    /// Writes both hashes.
    pub fn write(&self, writer: &mut Writer) {
        writer.array(self.history.as_bytes()).array(self.rows.as_bytes());
    }

    /// Reads a value written by [`write`](Self::write).
    ///
    /// # Errors
    /// The input is truncated or malformed.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let (history, rows) = (reader.array()?, reader.array()?);
        Ok(Self { history: Hash::from_bytes(history), rows: Hash::from_bytes(rows) })
    }
}

/// A proof of a state row's value, or absence, after a finalized block.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 21 and more | [`Finality`] of a block that commits to the state | |
/// | 32 | history of the state's [root](StateRoot) | |
/// | 3 and more | [`SparseProof`] for the key | |
/// | 1 | whether the row exists | 0 or 1 |
/// | rest | the row's value | empty if there is no row |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowProof {
    /// The finality proof of the block that commits to the state.
    pub finality: Finality,
    /// See [`StateRoot::history`].
    pub history: Hash,
    /// The Merkle proof for the key.
    pub presence: SparseProof,
    /// The row's value.
    pub value: Option<Vec<u8>>,
}

impl RowProof {
    /// Verifies the proof for `key` against its epoch's validators, and returns the header that
    /// commits to the state. The row had this value at that header's [`applied`](Header::applied)
    /// height, and may have changed since.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn verify(
        &self,
        group: &GroupId,
        set: &Validators,
        scheme: &impl Verify,
        key: &[u8],
    ) -> Result<&Header, ProofError> {
        let header = self.finality.verify(group, set, scheme)?;
        let rows = self.presence.root(key, self.value.as_deref()).ok_or(ProofError::Row)?;
        let root = StateRoot { history: self.history, rows };
        if root.hash() == header.applied.root { Ok(header) } else { Err(ProofError::Row) }
    }

    /// Returns the encoding described in the table above.
    ///
    /// # Panics
    /// If there are more headers or siblings than the tables allow.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.finality.write(&mut writer);
        writer.array(self.history.as_bytes());
        self.presence.write(&mut writer);
        writer.u8(self.value.is_some().into()).slice(self.value.as_deref().unwrap_or_default());
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The input is malformed, or a length is out of bounds.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProofError> {
        let mut reader = Reader::new(bytes);
        let finality = Finality::read(&mut reader)?;
        let history = Hash::from_bytes(reader.array()?);
        let presence = SparseProof::read(&mut reader)?;
        let value = match (reader.u8()?, reader.rest()) {
            (0, []) => None,
            (1, value) => Some(value.to_vec()),
            _ => return Err(ProofError::Row),
        };
        Ok(Self { finality, history, presence, value })
    }
}
