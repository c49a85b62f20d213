//! API types that all Raft applications share.

pub mod client;

use std::path::PathBuf;

use aether_consensus::raft::OpenError;
use aether_mesh::PeerId;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{errors::error_chain, problem::Problem};

/// A request to restore a sharded map or the broker.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupFile {
    /// The backup's absolute path on the node's machine.
    #[schema(value_type = String)]
    pub path: PathBuf,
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

/// The number of voters of a store or a broker, or of each shard of a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KvVoters {
    /// The number, from 1 to 9.
    pub members: u8,
}

impl From<OpenError> for Problem {
    fn from(error: OpenError) -> Self {
        let status = match &error {
            OpenError::Exists { .. } | OpenError::Taken => StatusCode::CONFLICT,
            OpenError::NotFound { .. } => StatusCode::NOT_FOUND,
            OpenError::Name { .. }
            | OpenError::Voters { .. }
            | OpenError::Invalid { .. }
            | OpenError::NoTicket
            | OpenError::Ticket(_)
            | OpenError::Foreign(_)
            | OpenError::Mesh => StatusCode::UNPROCESSABLE_ENTITY,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error_chain(&error))
    }
}
