//! API types for the health of what is replicated by consensus.

use std::{fmt, path::PathBuf};

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// How a store, sharded map, broker, group or ledger is doing, as its members report it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Replication {
    /// What it is.
    pub kind: ReplicationKind,
    /// Its name.
    pub name: String,
    /// Its state.
    pub state: ReplicationState,
    /// The state in a line, for people.
    pub summary: String,
    /// What to do about it, if anything.
    pub advice: Option<String>,
    /// How many more members may fail without stopping it.
    pub spare: usize,
    /// Whether this node has caught up, and has the place that it will keep.
    pub has_joined: bool,
    /// The members of a store or broker, or the nodes of a map. Groups and ledgers list theirs at
    /// `/v1/groups/{group}/members`.
    pub members: Vec<Replica>,
}

/// The kinds of what is replicated by consensus.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ReplicationKind {
    /// A key-value store.
    Store,
    /// A sharded map.
    Shardmap,
    /// The broker.
    Broker,
    /// A group.
    Group,
    /// A ledger.
    Ledger,
}

/// The state of a [`Replication`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ReplicationState {
    /// It works, and has all the copies that it is to have.
    Healthy,
    /// It works, but lacks a copy, or is nearly full.
    Degraded,
    /// Some or all of it takes no writes, for lack of a majority.
    Unavailable,
    /// This node is still joining it, or it has not started.
    Joining,
    /// It has stopped on this node.
    Stopped,
}

/// A member in a [`Replication`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Replica {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The node's IP address or host name, while the mesh knows one.
    pub host: Option<String>,
    /// Whether it is this node.
    pub is_self: bool,
    /// Whether it votes; in a map, on the table.
    pub is_voter: bool,
    /// Whether it leads; in a map, the table's group.
    pub is_leader: bool,
    /// Its state.
    pub state: ReplicaState,
    /// The committed entries that it lacks, if known; in a map, the shards that it lacks.
    pub behind: Option<u64>,
    /// Whether all goes on, and nothing is lost, if this one node is stopped or wiped now.
    pub may_stop: bool,
}

/// The state of a [`Replica`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReplicaState {
    /// It has all that was committed two seconds ago.
    Current,
    /// It is catching up.
    Behind,
    /// It runs, but is not in touch with a leader.
    NoLeader,
    /// Its disk takes no writes.
    DiskFull,
    /// Its node has the copy, but doesn't run it.
    Stopped,
    /// Its node answers, but has lost the copy.
    NoCopy,
    /// Its node doesn't answer.
    Down,
    /// It, or its leader, runs an older release that doesn't report.
    Unknown,
}

/// A request to restore a sharded map or the broker.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct BackupFile {
    /// The backup's absolute path on the node's machine.
    #[schema(value_type = String)]
    pub(crate) path: PathBuf,
}

/// What the recovery of a sharded map has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ShardmapRecovery {
    /// Whether the map has a new ticket, with which all other nodes must join again.
    pub has_new_ticket: bool,
    /// The shards that go on from the best surviving copy.
    pub recovered: Vec<usize>,
    /// The shards of which no copy was found. They start empty.
    pub emptied: Vec<usize>,
}

impl ReplicationKind {
    /// Returns the kind as it is written in JSON and in queries.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Store => "store",
            Self::Shardmap => "shardmap",
            Self::Broker => "broker",
            Self::Group => "group",
            Self::Ledger => "ledger",
        }
    }

    /// Returns the words with which its commands begin.
    pub(crate) const fn command(self) -> &'static str {
        match self {
            Self::Store => "aether kv",
            Self::Shardmap => "aether kv map",
            Self::Broker => "aether queue",
            Self::Group => "aether group",
            Self::Ledger => "aether ledger",
        }
    }
}

impl fmt::Display for ReplicationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Shardmap { "map" } else { self.as_str() })
    }
}

impl fmt::Display for ReplicationState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}
