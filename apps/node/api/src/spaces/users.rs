//! The people behind edits.

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Somebody who uses a space: a node's own user, or one of its guests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceUser {
    /// The person's id, or else the node's. A guest's is the node's, a slash and the name.
    pub id: String,
    /// The name that the person chose, or that the node gave its guest. It isn't unique.
    pub name: String,
    /// The node through which they act.
    #[schema(value_type = String)]
    pub node: PeerId,
    /// Whether they are a guest of that node.
    pub is_guest: bool,
    #[doc(hidden)]
    #[serde(skip)]
    pub _non_exhaustive: (),
}
