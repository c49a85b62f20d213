//! The genesis and the id of a group.

use std::fmt;

use aether_core::{
    Domain, Hash, MeshId,
    wire::{Reader, WireError, Writer},
};

use crate::validators::{Validators, ValidatorsError};

const GENESIS: Domain = Domain::new("aether 2026-11 consensus group id v1");
const VERSION: u8 = 1;

/// The hash of a group's genesis. Every signature by a member covers it, so nothing can be replayed
/// in another group or mesh.
///
/// It is also the parent of the first block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(Hash);

impl GroupId {
    /// Creates a group id from a hash.
    pub const fn from_hash(hash: Hash) -> Self {
        Self(hash)
    }

    /// Returns the underlying hash.
    pub const fn as_hash(&self) -> &Hash {
        &self.0
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GroupId({:?})", self.0)
    }
}

/// The initial configuration of a group, which all its members must share.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 1 | version | 1 |
/// | 32 | mesh | |
/// | 2 + n | length of the name, and the name | 1 to 64 bytes of UTF-8 |
/// | 8 | start time, in milliseconds since 1970 | |
/// | 2 + 40 each | the validators of epoch 0: see [`Validators`] | |
/// | 2 + n | application data, length-prefixed | at most 16,384 bytes |
///
/// Integers are big endian.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Genesis {
    /// The mesh that the group runs in.
    pub mesh: MeshId,
    /// A human-readable name.
    pub name: String,
    /// The start time, in milliseconds since 1970. No block has an earlier time.
    pub time: u64,
    /// The validator set of epoch 0.
    pub validators: Validators,
    /// The application's initial data, which is opaque to the group.
    pub application: Vec<u8>,
}

impl Genesis {
    /// The maximum name length, in bytes.
    pub const MAX_NAME: usize = 64;
    /// The maximum length of the application data, in bytes.
    pub const MAX_APPLICATION: usize = 16_384;

    /// Returns the encoding described in the table above.
    ///
    /// # Errors
    /// The length of the name or of the application data is out of bounds.
    pub fn encode(&self) -> Result<Vec<u8>, GenesisError> {
        if self.name.is_empty() || self.name.len() > Self::MAX_NAME {
            return Err(GenesisError::Name { len: self.name.len() });
        }
        if self.application.len() > Self::MAX_APPLICATION {
            return Err(GenesisError::Application { len: self.application.len() });
        }
        let mut writer = Writer::default();
        writer.u8(VERSION).array(self.mesh.as_hash().as_bytes());
        writer.bytes16(self.name.as_bytes()).u64(self.time);
        self.validators.write(&mut writer);
        writer.bytes16(&self.application);
        Ok(writer.finish())
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is malformed, comes from a newer release, or violates a rule in the table.
    pub fn decode(bytes: &[u8]) -> Result<Self, GenesisError> {
        let mut reader = Reader::new(bytes);
        match reader.u8()? {
            VERSION => {}
            version => return Err(GenesisError::Version { version }),
        }
        let mesh = MeshId::from_hash(Hash::from_bytes(reader.array()?));
        let name = reader.bytes16(Self::MAX_NAME)?;
        let name = std::str::from_utf8(name).ok().filter(|name| !name.is_empty());
        let name = name.ok_or(GenesisError::Name { len: 0 })?.to_owned();
        let time = reader.u64()?;
        let validators = Validators::read(&mut reader)?;
        let application = reader.bytes16(Self::MAX_APPLICATION)?.to_vec();
        reader.end()?;
        Ok(Self { mesh, name, time, validators, application })
    }

    /// Returns the group's globally unique id.
    ///
    /// # Errors
    /// As [`encode`](Self::encode).
    pub fn id(&self) -> Result<GroupId, GenesisError> {
        Ok(GroupId(GENESIS.hash(&self.encode()?)))
    }
}

/// An error encoding or decoding a genesis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GenesisError {
    /// The genesis was written by a newer release.
    #[error("unsupported genesis format {version}, this release reads format 1: upgrade Aether")]
    Version {
        /// The format version.
        version: u8,
    },
    /// The name is empty, too long or not UTF-8.
    #[error("invalid group name of {len} bytes: expected 1 to 64 bytes of UTF-8")]
    Name {
        /// Length in bytes.
        len: usize,
    },
    /// The application data is too long.
    #[error("application data in the genesis is too large: {len} bytes, the limit is 16,384")]
    Application {
        /// Length in bytes.
        len: usize,
    },
    /// The validator set is invalid.
    #[error("invalid validator set in the genesis")]
    Validators(#[from] ValidatorsError),
    /// The input is truncated, has trailing bytes, or has a length out of bounds.
    #[error("malformed genesis")]
    Torn(#[from] WireError),
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;

    use super::*;
    use crate::Validator;

    fn genesis() -> Genesis {
        let key = SecretKey::from_bytes([1; 32]).public();
        Genesis {
            mesh: MeshId::from_hash(Hash::from_bytes([9; 32])),
            name: "ledger".into(),
            time: 5,
            validators: Validators::new([Validator { key, stake: 1 }]).unwrap(),
            application: vec![1, 2, 3],
        }
    }

    #[test]
    fn a_genesis_reads_back_and_names_its_group() {
        let bytes = genesis().encode().unwrap();
        assert_eq!(Genesis::decode(&bytes), Ok(genesis()));
        let others = [
            Genesis { mesh: MeshId::from_hash(Hash::from_bytes([8; 32])), ..genesis() },
            Genesis { name: "ledgers".into(), ..genesis() },
            Genesis { time: 6, ..genesis() },
            Genesis { application: vec![], ..genesis() },
        ];
        for other in others {
            assert_ne!(other.id(), genesis().id(), "{other:?}");
        }
    }

    #[test]
    fn bounds_hold_both_ways() {
        let long = Genesis { name: "n".repeat(65), ..genesis() };
        assert_eq!(long.encode(), Err(GenesisError::Name { len: 65 }));
        let much = Genesis { application: vec![0; 16_385], ..genesis() };
        assert_eq!(much.id(), Err(GenesisError::Application { len: 16_385 }));
        let mut bytes = genesis().encode().unwrap();
        bytes.push(0);
        assert!(matches!(Genesis::decode(&bytes), Err(GenesisError::Torn(_))));
        bytes[0] = 2;
        assert_eq!(Genesis::decode(&bytes), Err(GenesisError::Version { version: 2 }));
    }
}
