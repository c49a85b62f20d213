//! The people behind edits.

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Somebody who uses a space: a node's own user, or one of its guests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceUser {
    /// The person's id, or the node's if they used apps there before they had a person. A guest's
    /// is the node's, a slash and the name.
    pub id: String,
    /// The name that the person chose, or that the node gave its guest. It isn't unique.
    pub name: String,
    /// The node through which they act.
    #[schema(value_type = String)]
    pub node: PeerId,
    /// Whether they are a guest of that node.
    pub is_guest: bool,
}

/// A visitor of an app, who uses a space through a member's node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceGuest {
    /// The node that hosts the guest.
    #[schema(value_type = String)]
    pub node: PeerId,
    /// The name that the node gave its guest.
    pub name: String,
    /// `reader` or `writer`, or `owner` if the guest has created the space.
    pub role: String,
}
