//! Block headers.

use aether_core::{
    Domain, Hash, merkle,
    wire::{Reader, WireError, Writer},
};

use crate::group::GroupId;

const HEADER: Domain = Domain::new("aether 2026-11 consensus header v1");

/// The latest finalized state that a block's proposer had applied. The other validators check it
/// before they vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Applied {
    /// The height of the last applied block, or 0 for the genesis state.
    pub height: u64,
    /// The state root after that block.
    pub root: Hash,
    /// The hash of the latest snapshot, taken at or below this height.
    pub snapshot: Hash,
}

/// A block without its payload.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 8 | height | the parent's plus 1 |
/// | 8 | epoch | |
/// | 8 | view in which it was first proposed | |
/// | 8 | view in which its parent was notarized | below its own; 0 at the start of an epoch |
/// | 32 | parent | the group's id for the first block |
/// | 2 | proposer | the view's leader |
/// | 8 | agreed time, in milliseconds since 1970 | not before the parent's |
/// | 4 | number of payload items | |
/// | 32 | root over the payload's items | |
/// | 8 + 32 + 32 | the state that was applied | height below its own, not below the parent's |
/// | 1 or 33 | 1 and the next validator set's hash in an epoch's last block; else 0 | |
///
/// Integers are big endian. The block hash covers the group id and these bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Header {
    /// The block height, starting at 1.
    pub height: u64,
    /// The epoch whose validators vote on the block.
    pub epoch: u64,
    /// The view in which the block was first proposed.
    pub view: u64,
    /// The view in which the parent block was notarized, or last finalized.
    pub parent_view: u64,
    /// The hash of the parent block.
    pub parent: Hash,
    /// The proposer's index in the epoch's validator set.
    pub proposer: u16,
    /// Milliseconds since 1970, by the proposer's clock.
    pub time: u64,
    /// The number of items in the payload.
    pub items: u32,
    /// The Merkle root of the payload's items (RFC 9162): see [`Inclusion`].
    pub payload: Hash,
    /// The state that the proposer had applied.
    pub applied: Applied,
    /// The hash of the next epoch's validators, if this is the last block of its epoch.
    pub next: Option<Hash>,
}

impl Header {
    /// The maximum encoded length, in bytes.
    pub const MAX_LEN: usize = 32 + 32 + 2 + 8 + 4 + 32 + 72 + 33;

    /// Returns the block hash.
    pub fn hash(&self, group: &GroupId) -> Hash {
        let mut writer = Writer::with_capacity(32 + Self::MAX_LEN);
        writer.array(group.as_hash().as_bytes());
        self.write(&mut writer);
        HEADER.hash(&writer.finish())
    }

    /// Writes the encoding described in the table above.
    pub fn write(&self, writer: &mut Writer) {
        writer.u64(self.height).u64(self.epoch).u64(self.view).u64(self.parent_view);
        writer.array(self.parent.as_bytes()).u16(self.proposer).u64(self.time);
        writer.u32(self.items).array(self.payload.as_bytes());
        let Applied { height, root, snapshot } = &self.applied;
        writer.u64(*height).array(root.as_bytes()).array(snapshot.as_bytes());
        match &self.next {
            None => writer.u8(0),
            Some(next) => writer.u8(1).array(next.as_bytes()),
        };
    }

    /// Reads a value written by [`write`](Self::write).
    ///
    /// # Errors
    /// The input is malformed, or the next-epoch flag is neither 0 nor 1.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, HeaderError> {
        Ok(Self {
            height: reader.u64()?,
            epoch: reader.u64()?,
            view: reader.u64()?,
            parent_view: reader.u64()?,
            parent: Hash::from_bytes(reader.array()?),
            proposer: reader.u16()?,
            time: reader.u64()?,
            items: reader.u32()?,
            payload: Hash::from_bytes(reader.array()?),
            applied: Applied {
                height: reader.u64()?,
                root: Hash::from_bytes(reader.array()?),
                snapshot: Hash::from_bytes(reader.array()?),
            },
            next: match reader.u8()? {
                0 => None,
                1 => Some(Hash::from_bytes(reader.array()?)),
                mark => return Err(HeaderError::Mark { mark }),
            },
        })
    }

    /// Returns the encoding described in the table above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(Self::MAX_LEN);
        self.write(&mut writer);
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, or the next-epoch flag is neither 0 nor 1.
    pub fn decode(bytes: &[u8]) -> Result<Self, HeaderError> {
        let mut reader = Reader::new(bytes);
        let header = Self::read(&mut reader)?;
        reader.end()?;
        Ok(header)
    }
}

/// A Merkle proof that an item is at a given index of a block's payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inclusion {
    /// The item's index, starting at 0.
    pub index: u32,
    /// The sibling hashes on the path to the root.
    pub proof: merkle::Proof,
}

impl Inclusion {
    /// Whether `item` is at this index of the header's payload.
    pub fn verify(&self, header: &Header, item: &[u8]) -> bool {
        let leaf = merkle::leaf_hash(item);
        self.proof.verify(&header.payload, header.items.into(), self.index.into(), &leaf)
    }
}

/// An error decoding a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HeaderError {
    /// The next-epoch flag is neither 0 nor 1.
    #[error("invalid next-epoch flag {mark} in block header: expected 0 or 1")]
    Mark {
        /// The byte found.
        mark: u8,
    },
    /// The input is truncated or has trailing bytes.
    #[error("malformed block header")]
    Torn(#[from] WireError),
}
