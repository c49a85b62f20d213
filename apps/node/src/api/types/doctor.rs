//! API types for network diagnostics.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The network path to a connected peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PeerPath {
    /// A direct connection.
    Direct,
    /// A direct connection established by NAT hole punching.
    Punched,
    /// A connection through a relay.
    Relayed,
}

/// A diagnosis of a node's connectivity, with advice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Diagnosis {
    /// `true` if no finding impairs the node.
    pub ok: bool,
    /// The findings, one per subject.
    pub findings: Vec<Finding>,
}

/// One finding of a diagnosis.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The subject: `peers`, `ports`, `reach`, `firewall`, `udp`, `ipv6`, `dns`, `clock`, `access`,
    /// `spaces`, `store`, `map`, `broker`, `group`, `ledger` or `certificate`.
    pub about: String,
    /// Whether the finding impairs the node.
    pub hinders: bool,
    /// A human-readable description.
    pub says: String,
    /// A human-readable remedy.
    #[serde(default)]
    pub advice: Option<String>,
}
