//! API types for key-value stores.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::raft::KvMember;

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
    /// Why the store has stopped on this node, if it has. All numbers are then 0.
    pub error: Option<String>,
    /// The URLs of the store's etcd-compatible API on this node.
    pub doors: Vec<String>,
    /// The target number of voters.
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
    /// The size in bytes at which puts are rejected.
    pub quota: u64,
}

/// A request to create a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewKvStore {
    /// The name: 1 to 48 characters from `a-z A-Z 0-9 . _ -`.
    pub name: String,
    /// The target number of voters, 1 to 9.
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
