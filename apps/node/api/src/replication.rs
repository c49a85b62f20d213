//! API types for the health of services that are replicated by consensus.

mod client;
mod health;
pub mod kind;

use std::fmt;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::health::{ConcernKind, ReplicaConcern, ReplicaCondition, ReplicaHealth};

/// Data that no other node is known to keep, so that it would be lost with this node's disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct OnlyCopy {
    /// The data, in words for people.
    pub what: String,
    /// How to copy it, or to give it up.
    pub advice: String,
}

impl OnlyCopy {
    #[doc(hidden)]
    pub fn new(what: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { what: what.into(), advice: advice.into() }
    }
}

/// The health of a store, sharded map, broker, group, ledger or chain, as reported by its members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Replication {
    /// The kind of service.
    pub kind: ReplicationKind,
    /// The service's name.
    pub name: String,
    /// The overall state.
    pub state: ReplicationState,
    /// A human-readable, one-line summary of the state.
    pub summary: String,
    /// The recommended action, if any.
    pub advice: Option<String>,
    /// How many more members can fail before the service becomes unavailable.
    pub spare: usize,
    /// Whether this node has caught up and has reached its final role.
    pub has_joined: bool,
    /// The members of a store or broker, or the nodes of a map. Groups and ledgers list theirs at
    /// `/v1/groups/{group}/members`.
    pub members: Vec<Replica>,
}

/// A kind of service that is replicated by consensus.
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
    /// An EVM chain.
    Chain,
}

/// The state of a [`Replication`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ReplicationState {
    /// Available, with the target number of replicas.
    Healthy,
    /// Available, but missing a replica or nearly full.
    Degraded,
    /// Some or all writes fail because there is no majority.
    Unavailable,
    /// This node is still joining, or the service has not started.
    Joining,
    /// Stopped on this node.
    Stopped,
}

/// A member in a [`Replication`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Replica {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The node's IP address or host name, if known.
    pub host: Option<String>,
    /// Whether the member is this node.
    pub is_self: bool,
    /// Whether the member is a voter. For a sharded map, this refers to the Raft group that holds
    /// the shard table.
    pub is_voter: bool,
    /// Whether the member is the leader. For a sharded map, this refers to the Raft group that
    /// holds the shard table.
    pub is_leader: bool,
    /// The replica's state.
    pub state: ReplicaState,
    /// Number of committed entries that the member is missing, if known; for a map, the number of
    /// missing shards.
    pub behind: Option<u64>,
    /// Whether this member can be stopped or wiped now without losing availability or data,
    /// provided that the other members keep running.
    pub may_stop: bool,
}

/// The state of a [`Replica`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReplicaState {
    /// Has all entries that were committed two seconds ago.
    Current,
    /// Catching up.
    Behind,
    /// Running, but not in contact with a leader.
    NoLeader,
    /// Can't write to its disk.
    DiskFull,
    /// The node has the data, but isn't running the replica.
    Stopped,
    /// The node responds, but has lost its data.
    NoCopy,
    /// The node doesn't respond.
    Down,
    /// The member or its leader hasn't reported its health, or this node can't reach that leader.
    Unknown,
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
            Self::Chain => "chain",
        }
    }

    /// Whether this kind of service starts only once all its founding members have joined. The
    /// other kinds are usable as soon as the first node has created them.
    #[doc(hidden)]
    pub const fn waits_for_founders(self) -> bool {
        matches!(self, Self::Group | Self::Ledger | Self::Chain)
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
