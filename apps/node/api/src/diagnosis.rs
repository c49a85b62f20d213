//! Findings with all that a node says of them. The public types in `node` can't gain fields.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One finding of a diagnosis.
// Programs can build `api::Finding`, so that can't gain fields. It reads the same JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The subject: `peers`, `ports`, `reach`, `firewall`, `udp`, `ipv6`, `dns`, `clock`, `access`,
    /// `disk`, `api`, `blobs`, `service`, `spaces`, `store`, `map`, `broker`, `queue`, `group`,
    /// `ledger`, `chain`, `cluster`, `jobs`, `pipeline`, `site`, `app`, `traces`, `audit`,
    /// `certificate` or `node`.
    pub about: String,
    /// Whether the finding is a problem that impairs the node.
    pub hinders: bool,
    /// Whether requests fail because of the problem, as without a majority or with a full disk.
    #[serde(default)]
    pub critical: bool,
    /// A human-readable description.
    pub says: String,
    /// A human-readable remedy.
    #[serde(default)]
    pub advice: Option<String>,
    /// What is the same in all nodes' findings on one problem, whatever their words. It is for
    /// the overview, and no part of the published API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub key: Option<String>,
}

/// A diagnosis of a node's connectivity, with advice.
// `api::Diagnosis` reads the same JSON, into the findings that programs know.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Diagnosis {
    /// `true` if no finding impairs the node.
    pub ok: bool,
    /// The findings, one per subject.
    pub findings: Vec<Finding>,
}
