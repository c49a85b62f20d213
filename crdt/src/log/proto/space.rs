//! The genesis that defines a space, and whose hash is the space's id.

use std::{collections::BTreeSet, fmt};

use aether_core::{
    Domain, Hash, PublicKey,
    wire::{Reader, WireError, Writer},
};

use super::id::SpaceId;

const GENESIS: Domain = Domain::new("aether 2026-11 space genesis v1");
/// Maximum number of keys passed to [`Genesis::new`], including duplicates.
const MAX_GIVEN_OWNERS: usize = 1024;

/// The access that a space allows without a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Mode {
    /// Both reading and writing require a grant.
    Granted,
    /// Everyone may read; writing requires a grant.
    Readable,
    /// Everyone may read and write. Anyone can vandalize such a space, since a removed member can
    /// return under a new key.
    Open,
    /// The members of a group have access, and the group decides its own membership. The space has
    /// no owners.
    Group(Hash),
    /// Like [`Granted`](Self::Granted), and all content is encrypted for the members. Such a space
    /// can have keepers, which store and forward what they can't read.
    Private,
}

impl Mode {
    /// Whether a node needs a role in order to be sent entries.
    pub(crate) const fn restricts_reading(self) -> bool {
        match self {
            Self::Granted | Self::Group(_) | Self::Private => true,
            Self::Readable | Self::Open => false,
        }
    }
}

/// A member's role. Each role includes the permissions of those before it.
///
/// | byte | role | may |
/// |---|---|---|
/// | 0 | reader | read |
/// | 1 | writer | write |
/// | 2 | admin | grant up to writer, remove members with such grants |
/// | - | owner | grant up to admin, remove all but owners, discard payloads; never granted |
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// May read, but not write.
    Reader,
    /// May write.
    Writer,
    /// May admit and remove writers.
    Admin,
    /// Listed in the genesis, permanently.
    Owner,
}

impl Role {
    /// Encodes a grantable role. Returns `None` for owner, which can't be granted.
    pub(crate) const fn to_byte(self) -> Option<u8> {
        match self {
            Self::Reader => Some(0),
            Self::Writer => Some(1),
            Self::Admin => Some(2),
            Self::Owner => None,
        }
    }

    /// Decodes a grantable role.
    pub(crate) const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Reader),
            1 => Some(Self::Writer),
            2 => Some(Self::Admin),
            _ => None,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reader => "reader",
            Self::Writer => "writer",
            Self::Admin => "admin",
            Self::Owner => "owner",
        })
    }
}

/// The founding parameters of a space. Two spaces are the same exactly if these are equal.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 1 | mode: 0 granted, 1 readable, 2 open, 3 a group's, 4 private |
/// | 16 | salt, chosen randomly at creation |
/// | 2 | length of the name in bytes, big endian, at most 255 |
/// | n | name, UTF-8 |
/// | 2 | number of owners, big endian: 1 to 16, but 0 for a group's |
/// | 32 each | owners' Ed25519 public keys, strictly ascending |
/// | 32 | the group's id, if the mode is a group's |
///
/// The id is BLAKE3, context `aether 2026-11 space genesis v1`, of these bytes. It covers the
/// owners, so they never change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Genesis {
    mode: Mode,
    salt: [u8; 16],
    name: String,
    owners: Vec<PublicKey>,
    id: SpaceId,
}

impl Genesis {
    /// Maximum name length, in bytes.
    pub const MAX_NAME: usize = 255;

    /// Maximum number of owners.
    pub const MAX_OWNERS: usize = 16;

    /// Maximum encoded size, in bytes.
    pub const MAX: usize = 1 + 1 + 16 + 2 + Self::MAX_NAME + 2 + Self::MAX_OWNERS * PublicKey::LEN;

    /// Creates a genesis. The salt comes from the driver's entropy and distinguishes spaces with
    /// the same name. Owners are sorted and deduplicated; more than 1,024 keys, counting
    /// duplicates, are an error. Checks each owner's key, about 10 µs.
    pub fn new(
        mode: Mode,
        salt: [u8; 16],
        name: impl Into<String>,
        owners: impl IntoIterator<Item = PublicKey>,
    ) -> Result<Self, GenesisError> {
        let name = name.into();
        if name.len() > Self::MAX_NAME {
            return Err(GenesisError::Name { len: name.len() });
        }
        // A caller's iterator may be endless.
        let mut given = owners.into_iter().fuse();
        let owners: BTreeSet<PublicKey> = given.by_ref().take(MAX_GIVEN_OWNERS).collect();
        if given.next().is_some() {
            return Err(GenesisError::Owners);
        }
        let fitting = match mode {
            Mode::Group(_) => owners.is_empty(),
            _ => (1..=Self::MAX_OWNERS).contains(&owners.len()),
        };
        if !fitting || owners.iter().any(|owner| owner.check().is_err()) {
            return Err(GenesisError::Owners);
        }
        let owners: Vec<PublicKey> = owners.into_iter().collect();
        let id = SpaceId::from_hash(GENESIS.hash(&encode(mode, &salt, &name, &owners)));
        Ok(Self { mode, salt, name, owners, id })
    }

    /// The space's id.
    pub const fn space_id(&self) -> SpaceId {
        self.id
    }

    /// Returns the access allowed without a grant.
    pub const fn mode(&self) -> Mode {
        self.mode
    }

    /// Whether the space's content is encrypted.
    pub const fn is_private(&self) -> bool {
        matches!(self.mode, Mode::Private)
    }

    /// Returns the salt, which distinguishes spaces with the same name and owners.
    pub const fn salt(&self) -> &[u8; 16] {
        &self.salt
    }

    /// Returns the human-readable name, which isn't unique.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the owners, ascending; empty for a group's space.
    pub fn owners(&self) -> &[PublicKey] {
        &self.owners
    }

    /// Whether the key is an owner's.
    pub fn is_owner(&self, key: &PublicKey) -> bool {
        self.owners.binary_search(key).is_ok()
    }

    /// Encodes the genesis as in the table above.
    pub fn encode(&self) -> Vec<u8> {
        encode(self.mode, &self.salt, &self.name, &self.owners)
    }

    /// Decodes the output of [`encode`](Self::encode), and rejects anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self, GenesisError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if version != 1 {
            return Err(GenesisError::Version { version });
        }
        let (mode, salt) = (reader.u8()?, reader.array()?);
        let name = std::str::from_utf8(reader.bytes16(Self::MAX_NAME)?)
            .map_err(|_| GenesisError::NotText)?;
        let count = usize::from(reader.u16()?);
        if count > Self::MAX_OWNERS {
            return Err(GenesisError::Owners);
        }
        let mut owners = Vec::with_capacity(count);
        for _ in 0..count {
            owners.push(PublicKey::from_bytes(reader.array()?));
        }
        let mode = match mode {
            0 => Mode::Granted,
            1 => Mode::Readable,
            2 => Mode::Open,
            3 => Mode::Group(Hash::from_bytes(reader.array()?)),
            4 => Mode::Private,
            mode => return Err(GenesisError::Mode { mode }),
        };
        reader.end()?;
        if !owners.is_sorted_by(|one, next| one < next) {
            return Err(GenesisError::Owners);
        }
        Self::new(mode, salt, name, owners)
    }
}

fn encode(mode: Mode, salt: &[u8; 16], name: &str, owners: &[PublicKey]) -> Vec<u8> {
    let mut writer = Writer::with_capacity(Genesis::MAX);
    writer.u8(1).u8(match mode {
        Mode::Granted => 0,
        Mode::Readable => 1,
        Mode::Open => 2,
        Mode::Group(_) => 3,
        Mode::Private => 4,
    });
    writer.array(salt).bytes16(name.as_bytes());
    writer.u16(u16::try_from(owners.len()).expect("a space has at most 16 owners"));
    for owner in owners {
        writer.array(owner.as_bytes());
    }
    if let Mode::Group(group) = mode {
        writer.array(group.as_bytes());
    }
    writer.finish()
}

/// An error for an invalid genesis.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GenesisError {
    /// The name is too long.
    #[error("space name too long: {len} bytes, the limit is 255")]
    Name {
        /// Length found, in bytes.
        len: usize,
    },
    /// Written by a later release.
    #[error("unsupported space version {version}; a newer release may support it")]
    Version {
        /// Version found.
        version: u8,
    },
    /// No such mode.
    #[error("unsupported space mode {mode}; a newer release may support it")]
    Mode {
        /// Mode found.
        mode: u8,
    },
    /// The name isn't UTF-8.
    #[error("the space name is not valid UTF-8")]
    NotText,
    /// The owners don't fit the mode, are too many, are unsorted, or aren't valid keys.
    #[error(
        "invalid owners: expected 1 to 16 Ed25519 keys in ascending order, or none if a group \
         manages the space"
    )]
    Owners,
    /// Too short, too long, or a length out of bounds.
    #[error("malformed genesis record")]
    Torn(#[from] WireError),
}

#[cfg(test)]
mod tests;
