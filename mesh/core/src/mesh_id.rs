//! The identity of a mesh: its genesis, and the id derived by hashing it.

use std::{collections::BTreeSet, fmt};

use crate::{
    Domain, Hash, PublicKey,
    wire::{Reader, Writer},
};

const GENESIS: Domain = Domain::new("aether 2026-11 mesh genesis v1");

/// The admission policy of a mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// Anyone who knows the name may connect.
    Open,
    /// Only holders of a capability signed by an admin may connect.
    Closed,
}

/// The founding parameters of a mesh. Two meshes are the same if and only if these are equal.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 1 | mode: 0 open, 1 closed |
/// | 2 | length of the name in bytes, big endian, 1 to 255 |
/// | n | name, UTF-8 |
/// | 2 | number of admins, big endian: 0 if the mesh is open, 1 to 64 if it is closed |
/// | 32 each | admins' Ed25519 public keys, strictly ascending |
///
/// The admins are part of the genesis, and hence of the id, so they can never change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Genesis {
    name: String,
    mode: Mode,
    admins: Vec<PublicKey>,
}

impl Genesis {
    /// Maximum length of the name, in bytes.
    pub const MAX_NAME: usize = 255;

    /// Maximum number of admins.
    pub const MAX_ADMINS: usize = 64;

    /// Creates the genesis of an open mesh, which every node that uses the same name joins.
    pub fn open(name: impl Into<String>) -> Result<Self, GenesisError> {
        Ok(Self { name: validate_name(name.into())?, mode: Mode::Open, admins: Vec::new() })
    }

    /// Creates the genesis of a closed mesh, to which only these keys or their delegates can admit
    /// members. The order of the keys and duplicates don't matter.
    pub fn closed(
        name: impl Into<String>,
        admins: impl IntoIterator<Item = PublicKey>,
    ) -> Result<Self, GenesisError> {
        let mut seen = BTreeSet::new();
        let distinct = admins.into_iter().filter(|admin| seen.insert(*admin));
        let mut admins: Vec<PublicKey> = distinct.take(Self::MAX_ADMINS + 1).collect();
        admins.sort_unstable();
        let usable = admins.iter().all(|admin| admin.check().is_ok());
        if admins.is_empty() || admins.len() > Self::MAX_ADMINS || !usable {
            return Err(GenesisError::Admins);
        }
        Ok(Self { name: validate_name(name.into())?, mode: Mode::Closed, admins })
    }

    /// Returns the human-readable name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the admission policy.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Returns the admins' keys in ascending order. An open mesh has none.
    pub fn admins(&self) -> &[PublicKey] {
        &self.admins
    }

    /// Encodes the genesis in the layout shown above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(1);
        writer.u8(match self.mode {
            Mode::Open => 0,
            Mode::Closed => 1,
        });
        writer.bytes16(self.name.as_bytes());
        writer.u16(u16::try_from(self.admins.len()).expect("a genesis has at most 64 admins"));
        for admin in &self.admins {
            writer.array(admin.as_bytes());
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), and rejects any other input.
    pub fn decode(bytes: &[u8]) -> Result<Self, GenesisError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if version != 1 {
            return Err(GenesisError::Version { version });
        }
        let mode = match reader.u8()? {
            0 => Mode::Open,
            1 => Mode::Closed,
            mode => return Err(GenesisError::Mode { mode }),
        };
        let name = std::str::from_utf8(reader.bytes16(Self::MAX_NAME)?)
            .map_err(|_| GenesisError::NotText)?;
        let count = usize::from(reader.u16()?);
        if count > Self::MAX_ADMINS || (mode == Mode::Open && count > 0) {
            return Err(GenesisError::Admins);
        }
        let mut admins = Vec::new();
        for _ in 0..count {
            admins.push(PublicKey::from_bytes(reader.array()?));
        }
        reader.end()?;
        if !admins.is_sorted_by(|one, next| one < next) {
            return Err(GenesisError::Admins);
        }
        match mode {
            Mode::Open => Self::open(name),
            Mode::Closed => Self::closed(name, admins),
        }
    }

    /// Returns the mesh's id.
    pub fn mesh_id(&self) -> MeshId {
        MeshId(GENESIS.hash(&self.encode()))
    }
}

fn validate_name(name: String) -> Result<String, GenesisError> {
    if name.is_empty() || name.len() > Genesis::MAX_NAME {
        return Err(GenesisError::Name { len: name.len() });
    }
    Ok(name)
}

/// An error creating or decoding a genesis.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GenesisError {
    /// The name is empty or too long.
    #[error("invalid mesh name: {len} bytes, expected 1 to 255")]
    Name {
        /// Length found, in bytes.
        len: usize,
    },
    /// The genesis was written by a later release.
    #[error("unsupported genesis version {version}; try a newer release")]
    Version {
        /// Version found.
        version: u8,
    },
    /// The mode is unknown.
    #[error("unsupported mesh mode {mode}; try a newer release")]
    Mode {
        /// Mode found.
        mode: u8,
    },
    /// The name isn't UTF-8.
    #[error("invalid mesh name: not UTF-8")]
    NotText,
    /// The admins don't match the mode, or are too many, unsorted, or invalid keys.
    #[error(
        "invalid admin keys: expected none for an open mesh, or 1 to 64 Ed25519 keys in ascending \
         order for a closed mesh"
    )]
    Admins,
    /// The input is too short or too long, or a length is out of bounds.
    #[error("malformed genesis")]
    Torn(#[from] crate::wire::WireError),
}

/// The hash of a mesh's genesis. It is included in Kademlia's and Aether's protocol names, in every
/// topic name and in signed data, so that two meshes never mix.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MeshId(Hash);

impl MeshId {
    /// Creates a mesh id from a hash.
    pub const fn from_hash(hash: Hash) -> Self {
        Self(hash)
    }

    /// Returns the underlying hash.
    pub const fn as_hash(&self) -> &Hash {
        &self.0
    }

    /// Returns the first 8 bytes in hexadecimal, as used to keep protocol names short.
    pub fn short(&self) -> String {
        data_encoding::HEXLOWER.encode(&self.0.as_bytes()[..8])
    }
}

impl fmt::Display for MeshId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for MeshId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MeshId({:?})", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecretKey;

    #[test]
    fn the_id_is_pinned() {
        let genesis = Genesis::open("aether").unwrap();
        assert_eq!(genesis.encode(), b"\x01\x00\x00\x06aether\x00\x00");
        assert_eq!(genesis.mesh_id().to_string(), GOLDEN);
    }

    /// Changing this would partition every running mesh.
    const GOLDEN: &str = "2292a580114fc443be62b4505df5762271d392bcc9868b651a5592f500144736";

    #[test]
    fn decoding_accepts_its_own_bytes_only() {
        let bytes = Genesis::open("färöer").unwrap().encode();
        assert_eq!(Genesis::decode(&bytes).unwrap().encode(), bytes);
        for cut in 0..bytes.len() {
            assert!(Genesis::decode(&bytes[..cut]).is_err(), "cut at {cut}");
        }
        let mut longer = bytes.clone();
        longer.push(0);
        assert!(Genesis::decode(&longer).is_err());
        let mut newer = bytes;
        newer[0] = 2;
        assert_eq!(Genesis::decode(&newer), Err(GenesisError::Version { version: 2 }));
    }

    fn admin(seed: u8) -> PublicKey {
        SecretKey::from_bytes([seed; 32]).public()
    }

    #[test]
    fn the_id_of_a_closed_mesh_is_pinned_and_covers_its_admins() {
        let genesis = Genesis::closed("aether", [admin(2), admin(1), admin(2)]).unwrap();
        let same = Genesis::closed("aether", [admin(1), admin(2)]).unwrap();
        assert_eq!(genesis, same, "order and repetitions don't matter");
        assert_eq!(genesis.mesh_id().to_string(), GOLDEN_CLOSED);
        assert_eq!(Genesis::decode(&genesis.encode()), Ok(genesis.clone()));
        let others = [
            Genesis::closed("aether", [admin(1)]).unwrap(),
            Genesis::closed("aether", [admin(1), admin(3)]).unwrap(),
            Genesis::closed("other", [admin(1), admin(2)]).unwrap(),
            Genesis::open("aether").unwrap(),
        ];
        assert!(others.iter().all(|other| other.mesh_id() != genesis.mesh_id()));
    }

    /// Changing this locks every member of every closed mesh out.
    const GOLDEN_CLOSED: &str = "0b2c407230797e41de6284a4ec4cd2077bdd86e152d57db187494383d9c591eb";

    #[test]
    fn admins_are_refused_unless_they_are_usable_keys_in_order() {
        assert_eq!(Genesis::closed("m", []), Err(GenesisError::Admins));
        let mut weak = [0; 32];
        weak[0] = 1;
        let weak = PublicKey::from_bytes(weak);
        assert_eq!(Genesis::closed("m", [weak]), Err(GenesisError::Admins));
        let many = (0..=64).map(admin);
        assert_eq!(Genesis::closed("m", many), Err(GenesisError::Admins));
        let most = Genesis::closed("m", (0..64).map(admin)).unwrap();
        assert_eq!(Genesis::decode(&most.encode()), Ok(most));

        let bytes = Genesis::closed("m", [admin(1), admin(2)]).unwrap().encode();
        let mut swapped = bytes.clone();
        let (start, end) = (bytes.len() - 64, bytes.len() - 32);
        swapped[start..].rotate_left(32);
        assert_eq!(Genesis::decode(&swapped), Err(GenesisError::Admins));
        let mut twice = bytes.clone();
        twice.copy_within(start..end, end);
        assert_eq!(Genesis::decode(&twice), Err(GenesisError::Admins));
        let mut open = bytes;
        open[1] = 0;
        assert_eq!(Genesis::decode(&open), Err(GenesisError::Admins));
    }

    #[test]
    fn repeated_admins_do_not_displace_later_ones() {
        let repeated = std::iter::repeat_n(admin(1), Genesis::MAX_ADMINS + 1).chain([admin(2)]);
        assert_eq!(Genesis::closed("m", repeated), Genesis::closed("m", [admin(1), admin(2)]));
        assert_eq!(
            Genesis::closed("m", (0..=129).map(|n| admin(n / 2))),
            Err(GenesisError::Admins)
        );
    }

    #[test]
    fn names_are_bounded() {
        assert!(Genesis::open("").is_err());
        assert!(Genesis::open("x".repeat(256)).is_err());
        assert!(Genesis::open("x".repeat(255)).is_ok());
    }
}
