//! API types for partitioned maps.

pub mod client;

use aether_mesh::PeerId;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::spaces::MapEntry;

/// The node's partitioned maps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Pmaps {
    /// The open maps, ordered by id.
    pub maps: Vec<Pmap>,
}

/// A partitioned map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Pmap {
    /// The map's id, in hex. It is also the id of the space that holds the map's settings.
    pub id: String,
    /// The name chosen by the creator.
    pub name: String,
}

/// Parameters for creating a partitioned map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPmap {
    /// The map's name, at most 255 bytes.
    pub name: String,
    /// Number of partitions, 1 to 1,024; 64 by default. Can't be changed later.
    #[serde(default)]
    pub partitions: Option<u16>,
    /// Number of owners per partition, 1 to 16; 3 by default. Can't be changed later.
    #[serde(default)]
    pub replicas: Option<u8>,
}

/// A partitioned map's status on the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PmapStatus {
    /// The map's id, in hex.
    pub id: String,
    /// The name chosen by the creator.
    pub name: String,
    /// Number of partitions. They are numbered from 0.
    pub partitions: u16,
    /// Number of owners per partition, given enough members.
    pub replicas: u8,
    /// Number of members, including those that are leaving.
    pub members: usize,
    /// Whether this node is a member.
    pub is_member: bool,
    /// Whether this node is handing over its partitions in order to leave.
    pub is_leaving: bool,
    /// Number of partitions that this node owns, whether complete or being fetched.
    pub owned: usize,
    /// Owned partitions that are complete on this node, in ascending order.
    pub whole: Vec<u16>,
    /// Owned partitions that must still be fetched from other members, fully or in part.
    pub fetching: Vec<u16>,
    /// Partitions that this node holds but doesn't own, and is handing over.
    pub parting: Vec<u16>,
    /// Number of partitions handed over since the node started.
    pub parted: u64,
    /// Hash of the settings and the member list, equal on nodes that agree on both.
    pub view: String,
}

/// A member of a partitioned map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PmapMember {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// Whether the member is handing over its partitions in order to leave.
    pub is_leaving: bool,
    /// Number of partitions that the member owns.
    pub owns: usize,
}

/// The members of a partitioned map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PmapMembers {
    /// The members known to this node, ordered by key.
    pub members: Vec<PmapMember>,
}

/// A page of entries from one partition of a map.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PmapPage {
    /// The entries, in ascending byte order of the keys. May be empty even if a page follows.
    pub entries: Vec<MapEntry>,
    /// The `from` value for the next page, if there is one.
    pub next: Option<String>,
    /// Number of entries skipped because the key isn't text or the value isn't CBOR.
    #[serde(default)]
    pub unreadable: u64,
}

/// Consistency level: how many of a key's owners must respond before an operation completes.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// One owner must respond. If a write can't reach any owner, this node stores it (a sloppy
    /// quorum). Eventually consistent.
    One,
    /// A majority of the owners: reads see earlier quorum writes.
    #[default]
    Quorum,
    /// All owners.
    All,
}

impl Level {
    /// Returns the level's name.
    #[doc(hidden)]
    pub const fn name(self) -> &'static str {
        match self {
            Self::One => "one",
            Self::Quorum => "quorum",
            Self::All => "all",
        }
    }
}

impl From<Level> for aether_crdt::Level {
    fn from(level: Level) -> Self {
        match level {
            Level::One => Self::One,
            Level::Quorum => Self::Quorum,
            Level::All => Self::All,
        }
    }
}
