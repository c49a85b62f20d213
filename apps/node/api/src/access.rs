//! API types for private and closed meshes.

mod client;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A revocation or membership in its printed form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// The text.
    #[schema(example = "aether_revocation1_...")]
    pub token: String,
}

/// A line by which one machine joins a private mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinLine {
    /// The argument of `aether join`. It works once, within an hour, while the node runs.
    #[schema(example = "aether_join1_...")]
    pub line: String,
}

/// Whom a private mesh admits without its current secret, and what outsiders reach.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PrivateMesh {
    /// The peers that the data folder remembered at its upgrade. They are members by their keys.
    #[schema(value_type = Vec<String>)]
    pub kept: Vec<PeerId>,
    /// Whether the secret that the settings had before still admits.
    pub accepts_previous_secret: bool,
    /// The peers that closing the mesh would cut off.
    #[schema(value_type = Vec<String>)]
    pub lacking_secret: Vec<PeerId>,
    /// The connected peers that are no members.
    #[schema(value_type = Vec<String>)]
    pub outsiders: Vec<PeerId>,
    /// The protocols of the streams that only members can open.
    pub member_streams: Vec<String>,
    /// Those that outsiders can open too. Each checks its own ticket or role.
    pub shared_streams: Vec<String>,
}

/// The members and revocations of a closed mesh that the node knows about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Roll {
    /// The members that the node has seen, excluding itself, ordered by peer id.
    pub members: Vec<RollMember>,
    /// The revoked keys, ordered by id.
    pub revoked: Vec<Revoked>,
}

/// A member, as last seen by the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RollMember {
    /// The peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The member's role: `reader`, `writer`, `validator` or `admin`.
    pub role: String,
    /// The last known expiry, in seconds since 1970.
    pub expires: u64,
    /// The id of the invite that the member joined with, if known.
    #[schema(value_type = Option<String>)]
    pub invite: Option<PeerId>,
    /// Time first seen, in seconds since 1970.
    pub first_seen: u64,
    /// Time last seen, accurate to within an hour.
    pub last_seen: u64,
}

/// A revoked key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Revoked {
    /// The id of a peer, an invite or an admin's key.
    #[schema(value_type = String)]
    pub id: PeerId,
    /// Time of the revocation, in seconds since 1970.
    pub at: u64,
}
