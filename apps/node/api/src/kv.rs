//! API types for key-value stores.

mod client;
pub mod maps;
mod problems;

use std::path::PathBuf;

use aether_kv::Store;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    raft::KvMember,
    replication::{
        ReplicationKind,
        kind::{Cluster, Kind, Membership, Selector},
    },
};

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

/// The locks, elections and leases of a store, in this node's copy. Names, keys and values are cut
/// at 256 bytes, and bytes that aren't UTF-8 are replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvLocks {
    /// The revision that was read.
    pub revision: i64,
    /// Whether this node knows of no leader, so that its copy may be arbitrarily old.
    pub is_stale: bool,
    /// Up to 100 locks and elections, ordered by name.
    pub locks: Vec<KvLock>,
    /// Up to 100 leases.
    pub leases: Vec<KvLease>,
    /// Whether no lock and no lease was left out.
    pub is_complete: bool,
}

/// A lock or an election, made of keys of the form `NAME/LEASE` as in etcd's recipes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvLock {
    /// The lock's name.
    pub name: String,
    /// The lock's holder, or the election's leader.
    pub holder: KvContender,
    /// The next 9 waiters, in the order in which they will get the lock.
    pub waiters: Vec<KvContender>,
    /// Number of all waiters.
    pub waiting: usize,
}

/// The holder of a lock, or a waiter for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvContender {
    /// The id of the contender's lease, in hex. With `0`, this is an ordinary key below the lock's
    /// name, which blocks the lock until it is deleted.
    pub lease: String,
    /// The fencing token: the revision at which the contender's key was created.
    pub token: i64,
    /// What the contender proposes in an election; empty for a lock.
    pub value: String,
}

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvLease {
    /// The lease's id, in hex.
    pub id: String,
    /// The time to live, in seconds.
    pub ttl_seconds: u64,
    /// When the lease was last renewed, by the leader's clock, in milliseconds since 1970; `null`
    /// if unknown. No lease expires while the store has no leader.
    pub renewed_ms: Option<u64>,
    /// Up to 10 of the keys that end with the lease.
    pub keys: Vec<String>,
}

/// The store that listeners and commands use when none is named.
pub const DEFAULT_STORE: &str = "default";

#[doc(hidden)]
pub const STORE: Kind = Kind {
    id: ReplicationKind::Store,
    command: "aether kv",
    path: "stores",
    selector: Selector::Flag { flag: "--store", default: DEFAULT_STORE },
    membership: Membership::Voters,
    namespace: Some(Store::NAMESPACE),
};

impl<'a> Cluster<'a> {
    /// Identifies the key-value store with this name.
    pub const fn store(name: &'a str) -> Self {
        Self { kind: &STORE, name }
    }
}
