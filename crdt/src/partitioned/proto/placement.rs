//! Placement: the mapping from keys to partitions, and from partitions to owners.

use std::collections::BTreeMap;

use aether_core::{
    Domain, Hash, PublicKey,
    wire::{Reader, Writer},
};
use aether_mesh::proto::service::balancer::{InstanceId, OwnerKey};

use crate::log::proto::{
    entry::{Collection, Kind},
    id::SpaceId,
    map::{self, Entries, Keys},
    rows::Base,
};
pub use crate::replication::proto::partition::{MAX_PARTITIONS, genesis_of};

const KEY: Domain = Domain::new("aether 2026-11 partition of key v1");
const VIEW: Domain = Domain::new("aether 2026-11 partition view v1");

/// Maximum number of owners of a partition.
pub const MAX_REPLICAS: u8 = 16;
/// Maximum number of members. If there are more, those with the smallest keys are used.
pub const MAX_MEMBERS: usize = 256;

/// The partition and replica counts of a map, fixed when it is created.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 2 | partitions, big endian |
/// | 1 | replicas |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partitioning {
    partitions: u16,
    replicas: u8,
}

impl Partitioning {
    /// Creates a partitioning with 1 to 1,024 partitions of 1 to 16 owners each. Partitions are the
    /// unit of rebalancing, so choose a bit more than ten times the largest expected number of
    /// members. Each partition is a space, which costs each owner about 10 KiB of memory and one
    /// sync message per peer every 30 seconds.
    ///
    /// # Errors
    /// A count is out of range.
    pub const fn new(partitions: u16, replicas: u8) -> Result<Self, PartitioningError> {
        if partitions == 0 || partitions > MAX_PARTITIONS {
            return Err(PartitioningError::Partitions { partitions });
        }
        if replicas == 0 || replicas > MAX_REPLICAS {
            return Err(PartitioningError::Replicas { replicas });
        }
        Ok(Self { partitions, replicas })
    }

    /// Returns the number of partitions.
    pub const fn partitions(&self) -> u16 {
        self.partitions
    }

    /// Returns the number of owners per partition.
    pub const fn replicas(&self) -> u8 {
        self.replicas
    }

    /// Encodes the partitioning in the format above.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(1).u16(self.partitions).u8(self.replicas);
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode); `None` if malformed or of a later version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8().ok()?;
        let (partitions, replicas) = (reader.u16().ok()?, reader.u8().ok()?);
        reader.end().ok()?;
        Self::new(partitions, replicas).ok().filter(|_| version == 1)
    }
}

/// 64 partitions with three owners each.
impl Default for Partitioning {
    fn default() -> Self {
        Self { partitions: 64, replicas: 3 }
    }
}

/// An invalid partitioning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PartitioningError {
    /// The number of partitions is zero or too large.
    #[error("invalid partition count {partitions}: expected 1 to 1,024")]
    Partitions {
        /// The requested number.
        partitions: u16,
    },
    /// The number of replicas is zero or too large.
    #[error("invalid replica count {replicas}: expected 1 to 16")]
    Replicas {
        /// The requested number.
        replicas: u8,
    },
}

/// The status of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberStatus {
    /// The member owns partitions.
    Joined,
    /// The member no longer owns partitions and is handing off its data.
    Leaving,
}

impl MemberStatus {
    /// Returns the encoding used in the member list: 1 joined, 2 leaving.
    pub const fn to_byte(self) -> u8 {
        match self {
            Self::Joined => 1,
            Self::Leaving => 2,
        }
    }

    const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Joined),
            2 => Some(Self::Leaving),
            _ => None,
        }
    }
}

/// Returns the control space's register that holds the [`Partitioning`].
pub fn config() -> Collection {
    Collection::new(Kind::Register, "config")
}

/// Returns the control space's member list: a map from 32-byte public key to
/// [status](MemberStatus::to_byte).
pub fn members() -> Collection {
    Collection::new(Kind::Map, "members")
}

/// Returns the map in a partition's space that holds its keys and values.
pub fn items() -> Collection {
    Collection::new(Kind::Map, "items")
}

/// The assignment of partitions to owners. It is a function of the control space's contents, so
/// nodes with the same contents agree on it.
///
/// A key's partition is BLAKE3, context `aether 2026-11 partition of key v1`, over the control
/// space's id and the key: the first 8 bytes as a number, modulo the number of partitions. A
/// partition's owners are the joined members with the highest weights under the [rendezvous
/// hashing](InstanceId::weight) also used by services (Thaler and Ravishankar, 1998), keyed by the
/// control space's id and the partition, as instance 0. When a member joins or leaves, only the
/// partitions that it gains or loses are affected, each by one owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    control: SpaceId,
    partitioning: Partitioning,
    members: BTreeMap<PublicKey, MemberStatus>,
    view: Hash,
    owners: Vec<Vec<PublicKey>>,
}

impl Placement {
    /// Computes the placement for these members. Costs one hash per member and partition.
    pub fn new(
        control: SpaceId,
        partitioning: Partitioning,
        members: impl IntoIterator<Item = (PublicKey, MemberStatus)>,
    ) -> Self {
        let mut members: BTreeMap<PublicKey, MemberStatus> = members.into_iter().collect();
        while members.len() > MAX_MEMBERS {
            members.pop_last();
        }
        let mut view = VIEW.hasher();
        view.update(control.as_hash().as_bytes()).update(&partitioning.encode());
        for (member, status) in &members {
            view.update(member.as_bytes()).update(&[status.to_byte()]);
        }
        let view = view.finish();
        let mut placement = Self { control, partitioning, members, view, owners: Vec::new() };
        let replicas = usize::from(partitioning.replicas());
        let owners = |partition| placement.ranked(partition).take(replicas).collect();
        placement.owners = (0..partitioning.partitions()).map(owners).collect();
        placement
    }

    /// Reads the placement from the stored control space; `None` until the settings arrive.
    ///
    /// # Errors
    /// The store fails.
    pub fn read<R: Base, F: Entries<R>>(
        control: SpaceId,
        rows: &R,
        feeds: &F,
    ) -> Result<Option<Self>, R::Error> {
        let config = map::find(&config(), &[], rows)?.last(rows, feeds)?;
        let Some(partitioning) = config.and_then(|found| Partitioning::decode(&found)) else {
            return Ok(None);
        };
        let mut all = Vec::new();
        for item in map::scan(&members(), Keys::All, rows) {
            let (key, alive) = item?;
            let status = alive.last(rows, feeds)?.and_then(|found| found.first().copied());
            let Ok(key) = <[u8; 32]>::try_from(key) else { continue };
            let key = PublicKey::from_bytes(key);
            if let Some(status) = status.and_then(MemberStatus::from_byte)
                && key.check().is_ok()
            {
                all.push((key, status));
            }
        }
        Ok(Some(Self::new(control, partitioning, all)))
    }

    /// Returns the partition and replica counts.
    pub const fn partitioning(&self) -> Partitioning {
        self.partitioning
    }

    /// Returns the range of all partition numbers.
    pub const fn partitions(&self) -> std::ops::Range<u16> {
        0..self.partitioning.partitions
    }

    /// Returns the members, by public key.
    pub const fn members(&self) -> &BTreeMap<PublicKey, MemberStatus> {
        &self.members
    }

    /// Returns the view: BLAKE3, context `aether 2026-11 partition view v1`, over the control
    /// space's id, the settings, and the sorted members with their status. Views are equal iff all
    /// of these are. Nodes compare views when forming a quorum.
    pub const fn view(&self) -> Hash {
        self.view
    }

    /// Returns the partition of a key.
    pub fn partition_of(&self, key: &[u8]) -> u16 {
        let hash = KEY.hasher().update(self.control.as_hash().as_bytes()).update(key).finish();
        let front = *hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        let number = u64::from_be_bytes(front) % u64::from(self.partitioning.partitions);
        u16::try_from(number).expect("the remainder is below the partition count, a u16")
    }

    /// Returns the joined members ranked for a partition, owners first.
    pub fn ranked(&self, partition: u16) -> impl Iterator<Item = PublicKey> + use<> {
        let named = [&self.control.as_hash().as_bytes()[..], &partition.to_be_bytes()].concat();
        let key = OwnerKey::new(&named);
        let joined = self.members.iter().filter(|(_, status)| **status == MemberStatus::Joined);
        let weighed = joined.map(|(peer, _)| {
            let instance = InstanceId { peer: *peer, number: 0 };
            (instance.weight(&key), *peer)
        });
        let mut weighed: Vec<(Hash, PublicKey)> = weighed.collect();
        weighed.sort_unstable_by(|one, other| other.cmp(one));
        weighed.into_iter().map(|(_, peer)| peer)
    }

    /// Returns a partition's owners in order of preference: as many as there are replicas, or all
    /// joined members if there are fewer.
    pub fn owners(&self, partition: u16) -> &[PublicKey] {
        self.owners.get(usize::from(partition)).map_or(&[], Vec::as_slice)
    }

    /// Whether a node owns a partition.
    pub fn owns(&self, node: &PublicKey, partition: u16) -> bool {
        self.owners(partition).contains(node)
    }

    /// Returns how many of a partition's owners a level requires: at least 1, even without owners.
    pub fn need(&self, partition: u16, level: Level) -> usize {
        let owners = self.owners(partition).len();
        match level {
            Level::One => 1,
            Level::Quorum => owners / 2 + 1,
            Level::All => owners.max(1),
        }
    }
}

/// A consistency level: the number of owners that must respond for an operation to succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// One owner. If no owner is reachable, the local node stores a write instead (a sloppy
    /// quorum). Never waits for further nodes.
    One,
    /// More than half of the owners.
    Quorum,
    /// All owners.
    All,
}
