//! API types for key-value stores.

use std::path::PathBuf;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The node's key-value stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvStores {
    /// The stores, ordered by name.
    pub stores: Vec<KvStore>,
}

/// A key-value store, as this node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvStore {
    /// The store's name.
    pub name: String,
    /// Why the store has stopped on this node, if it has. The numbers are 0 then.
    pub error: Option<String>,
    /// The URLs at which this node serves it to etcd's clients.
    pub doors: Vec<String>,
    /// The number of voters that it is to have.
    pub wanted_voters: u8,
    /// The voters, then the learners. Empty until this node has caught up for the first time.
    pub members: Vec<KvMember>,
    /// The current Raft term.
    pub term: u64,
    /// The newest revision on this node.
    pub revision: i64,
    /// The oldest revision that can be read or watched, or 0 before the first compaction.
    pub compacted: i64,
    /// The bytes that count against the quota: keys and values with their history.
    pub size: u64,
    /// The size at which puts are refused.
    pub quota: u64,
}

/// A member of a store or a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvMember {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// Whether it votes. A learner has all data too, and takes the place of a removed voter.
    pub is_voter: bool,
    /// Whether this node follows it as the leader.
    pub is_leader: bool,
    /// Whether it is this node.
    pub is_self: bool,
    /// Whether it answers, and runs its copy.
    pub is_up: bool,
}

/// A request to create a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewKvStore {
    /// The name: 1 to 48 of `a-z A-Z 0-9 . _ -`.
    pub name: String,
    /// The number of voters that it is to have, 1 to 9.
    pub members: u8,
}

/// A request to create a store from a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvRestore {
    /// The new store.
    pub store: NewKvStore,
    /// The backup's absolute path on the node's machine.
    #[schema(value_type = String)]
    pub path: PathBuf,
}

/// The right to join a store or a broker, and to read and change everything in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvTicket {
    /// The ticket, which begins with `raft-`.
    pub ticket: String,
}

/// The quota of a store or a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvQuota {
    /// The size at which puts are refused.
    pub bytes: u64,
}
