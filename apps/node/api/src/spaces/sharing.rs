//! Private spaces, the people in a space, and invites.
//!
//! Programs may match on all variants of [`SpaceAccess`](super::SpaceAccess) and [`SpaceRole`], so
//! the values that were added since are in types of their own.

use aether_mesh::PeerId;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::SpaceRole;

/// Access to a space for nodes that haven't been granted a role.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, ValueEnum,
)]
#[serde(rename_all = "lowercase")]
#[schema(as = SpaceAccess)]
#[non_exhaustive]
pub enum SpaceMode {
    /// Anyone with the ticket can read and write.
    #[default]
    Open,
    /// Anyone with the ticket can read; writing requires a role.
    Readable,
    /// Both reading and writing require a role.
    Granted,
    /// Both require a role, and all content is encrypted for the members.
    Private,
}

/// What a node can be granted in a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, ValueEnum)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum SpaceGrant {
    /// Can read.
    Reader,
    /// Can write.
    Writer,
    /// Can admit and remove writers.
    Admin,
    /// Stores and forwards a private space, and can't read it.
    Keeper,
}

/// Parameters for creating a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewSpace)]
pub struct SpaceRequest {
    /// The space's name, at most 255 bytes.
    pub name: String,
    /// Access for nodes that haven't been granted a role. Without it the space is `granted`, and
    /// this node's ticket makes its holders writers until the first removal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub access: Option<SpaceMode>,
}

/// Parameters for copying a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SpaceCopy {
    /// The copy's name, at most 255 bytes.
    pub name: String,
    /// Access to the copy for nodes that haven't been granted a role.
    pub access: SpaceMode,
}

/// Who takes part in a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpacePeople {
    /// `open`, `readable`, `granted` or `private`.
    pub access: String,
    /// Each person followed by their nodes, and then the other nodes.
    pub people: Vec<SpaceParticipant>,
}

/// A person, a node or a keeper in a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceParticipant {
    /// The id of the node, or of the person.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// `owner`, `admin`, `writer`, `reader` or `keeper`; `null` after an expulsion.
    pub role: Option<String>,
    /// The person whose node this is, or who this is if it equals `peer`.
    #[schema(value_type = Option<String>)]
    pub person: Option<PeerId>,
    /// That person's name, if the node knows it.
    pub person_name: Option<String>,
    /// The node's name, if that person has confirmed the node.
    pub name: Option<String>,
}

/// Parameters for an invite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSpaceInvite {
    /// The role that it grants.
    pub role: SpaceRole,
    /// How long it works: 7 days by default, and 366 days at most.
    pub expires_in_seconds: Option<u64>,
}

/// An invite to a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceInvite {
    /// The id by which it is revoked.
    pub id: String,
    /// The role that it grants.
    pub role: String,
    /// When it expires (RFC 3339).
    pub expires: String,
    /// Whether it is the invite that the space's ticket carries, which admits any number of nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_standing: bool,
    /// The secret that is joined with like a ticket; only in the response that makes it.
    pub link: Option<String>,
}
