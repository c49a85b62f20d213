//! The membership status of this node and of its peers.

use serde::{Deserialize, Serialize};

use super::proto::{Role, Wall};
use crate::common::clock::Clock;

/// Returns the current system time.
pub fn wall_now() -> Wall {
    Wall::from_secs(Clock::wall_millis() / 1000)
}

/// The role and expiry of a connected peer's membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAccess {
    /// The peer's role.
    pub role: Role,
    /// Expiry in seconds since the Unix epoch, unless renewed.
    pub expires: Wall,
}

/// The status of this node's membership in a closed mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessStatus {
    /// The node's role.
    pub role: Role,
    /// Expiry in seconds since the Unix epoch, unless renewed.
    pub expires: Wall,
    /// Whether the node joined by invite and no admin node has made it a full member yet.
    pub provisional: bool,
    /// Whether the node admits others and renews connected members.
    pub admits: bool,
    /// Number of known revocations.
    pub revocations: usize,
    /// The reason given by the last peer that refused this node.
    pub refused: Option<String>,
    /// Whether the node's capability is currently valid, as far as the node knows.
    #[serde(default = "yes")]
    pub is_in: bool,
    /// A problem that threatens the membership, and its remedy.
    #[serde(default)]
    pub warning: Option<String>,
}

const fn yes() -> bool {
    true
}
