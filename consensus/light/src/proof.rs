//! Self-contained proofs of finality.

use aether_core::{
    merkle,
    wire::{Reader, WireError, Writer},
};

use crate::{
    certificate::{Certificate, CertificateError},
    group::GroupId,
    header::{Header, HeaderError, Inclusion},
    validators::{Validators, ValidatorsError},
    vote::{Choice, Verify},
};

/// A proof that a block is final: the headers from that block to one that a quorum finalized, and
/// the certificate.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 2 | number of headers | 1 to 8,192 |
/// | each | [`Header`] | each the parent of the next |
/// | 19 and more | [`Certificate`] | a finalization of the last |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finality {
    /// The headers from the proved block to the certified block.
    pub headers: Vec<Header>,
    /// The certificate that finalizes the last header.
    pub finalization: Certificate,
}

impl Finality {
    /// The maximum number of headers.
    pub const MAX_HEADERS: usize = 8192;

    /// Verifies the proof against its epoch's validators, and returns the proved block's header.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn verify(
        &self,
        group: &GroupId,
        set: &Validators,
        scheme: &impl Verify,
    ) -> Result<&Header, ProofError> {
        let (Some(first), Some(last)) = (self.headers.first(), self.headers.last()) else {
            return Err(ProofError::Headers);
        };
        let follows = |pair: &[Header]| {
            pair[1].parent == pair[0].hash(group) && pair[1].epoch == pair[0].epoch
        };
        if self.headers.len() > Self::MAX_HEADERS || !self.headers.windows(2).all(follows) {
            return Err(ProofError::Headers);
        }
        let vote = self.finalization.vote();
        if vote.choice != Choice::Finalize(last.hash(group)) || vote.epoch != last.epoch {
            return Err(ProofError::Other);
        }
        self.finalization.verify(group, set, scheme)?;
        Ok(first)
    }

    /// Writes the encoding described in the table above.
    ///
    /// # Panics
    /// If there are more headers than the table allows.
    pub fn write(&self, writer: &mut Writer) {
        assert!(
            self.headers.len() <= Self::MAX_HEADERS,
            "too many headers in a proof, the limit is 8,192"
        );
        writer.u16(u16::try_from(self.headers.len()).expect("length was checked above"));
        self.headers.iter().for_each(|header| header.write(writer));
        self.finalization.write(writer);
    }

    /// Reads a value written by [`write`](Self::write).
    ///
    /// # Errors
    /// The input is malformed, or a length is out of bounds.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, ProofError> {
        let count = usize::from(reader.u16()?);
        if count > Self::MAX_HEADERS {
            return Err(ProofError::Headers);
        }
        let headers = (0..count).map(|_| Header::read(reader)).collect::<Result<_, _>>()?;
        Ok(Self { headers, finalization: Certificate::read(reader)? })
    }
}

/// A proof that an item is final: its block's finality, and its path to the payload root.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 21 and more | [`Finality`] of the block | |
/// | 4 | the item's index | |
/// | 1 | number of siblings | at most 32 |
/// | 32 each | siblings, from the leaf to the root | |
/// | rest | the item | |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The proof that the item's block is final.
    pub finality: Finality,
    /// The proof that the item is in the block's payload.
    pub inclusion: Inclusion,
    /// The item.
    pub item: Vec<u8>,
}

impl Proof {
    /// The maximum length of the Merkle path.
    const MAX_SIBLINGS: usize = 32;

    /// Verifies the proof against its epoch's validators, and returns the item's block header.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn verify(
        &self,
        group: &GroupId,
        set: &Validators,
        scheme: &impl Verify,
    ) -> Result<&Header, ProofError> {
        let header = self.finality.verify(group, set, scheme)?;
        if self.inclusion.verify(header, &self.item) { Ok(header) } else { Err(ProofError::Item) }
    }

    /// Returns the encoding described in the table above.
    ///
    /// # Panics
    /// If there are more headers or siblings than the table allows.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.finality.write(&mut writer);
        let siblings = &self.inclusion.proof.siblings;
        assert!(siblings.len() <= Self::MAX_SIBLINGS, "too many siblings in an inclusion proof");
        writer.u32(self.inclusion.index);
        writer.u8(u8::try_from(siblings.len()).expect("length was checked above"));
        for sibling in siblings {
            writer.array(sibling.as_bytes());
        }
        writer.slice(&self.item);
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// The input is malformed, or a length is out of bounds.
    pub fn decode(bytes: &[u8]) -> Result<Self, ProofError> {
        let mut reader = Reader::new(bytes);
        let finality = Finality::read(&mut reader)?;
        let (index, count) = (reader.u32()?, usize::from(reader.u8()?));
        if count > Self::MAX_SIBLINGS {
            return Err(WireError::TooLong { len: count, max: Self::MAX_SIBLINGS }.into());
        }
        let siblings = (0..count).map(|_| Ok(aether_core::Hash::from_bytes(reader.array()?)));
        let siblings = siblings.collect::<Result<_, WireError>>()?;
        let inclusion = Inclusion { index, proof: merkle::Proof { siblings } };
        Ok(Self { finality, inclusion, item: reader.rest().to_vec() })
    }
}

/// The reason a proof is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProofError {
    /// The headers are missing, too many, or do not form a chain.
    #[error("invalid proof: the headers are missing, too many, or do not form a chain")]
    Headers,
    /// The certificate does not finalize this block.
    #[error("invalid proof: the certificate does not finalize the last header")]
    Other,
    /// The certificate is invalid.
    #[error("invalid certificate")]
    Certificate(#[from] CertificateError),
    /// The item is not at the claimed index.
    #[error("invalid proof: the item is not at the claimed index")]
    Item,
    /// The row does not match the block's state root.
    #[error("invalid proof: the row does not match the block's state root")]
    Row,
    /// The header does not commit to these validators, or is from another epoch.
    #[error("invalid proof: the block does not name this validator set for the next epoch")]
    Next,
    /// The validator set is malformed.
    #[error("invalid validator set for the next epoch")]
    Validators(#[from] ValidatorsError),
    /// A header is malformed.
    #[error("invalid block header in the proof")]
    Header(#[from] HeaderError),
    /// The input is truncated, or a length is out of bounds.
    #[error("malformed proof")]
    Torn(#[from] WireError),
}
