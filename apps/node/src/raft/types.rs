//! API types that all Raft applications share.

use std::path::PathBuf;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request to restore a sharded map or the broker.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct BackupFile {
    /// The backup's absolute path on the node's machine.
    #[schema(value_type = String)]
    pub(crate) path: PathBuf,
}

/// A member of a store or a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvMember {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// Whether the member is a voter. A learner also holds all data, and is promoted when a voter
    /// is removed.
    pub is_voter: bool,
    /// Whether the member is the leader, as seen by this node.
    pub is_leader: bool,
    /// Whether the member is this node.
    pub is_self: bool,
    /// Whether the member responds and is running its replica.
    pub is_up: bool,
}

/// A ticket for joining a store or a broker. It grants full read and write access.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvTicket {
    /// The ticket, which begins with `raft-`.
    pub ticket: String,
}

/// The quota of a store or a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvQuota {
    /// The size in bytes at which puts are rejected.
    pub bytes: u64,
}
