//! A node's role and problems in a space, and the events of a whole space.

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What a node may do in a space, and what keeps it from syncing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceStanding {
    /// `owner`, `admin`, `writer`, `reader` or `keeper`; `null` if the node is sent nothing.
    pub role: Option<String>,
    /// The current problems.
    pub problems: Vec<SpaceProblem>,
}

/// The bytes of a space's entries on one node, without attachments and before compression. In a
/// space above 1 MiB, the latest writes all count as live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceBytes {
    /// The entries that the present state depends on.
    pub live: u64,
    /// The entries that it no longer depends on, which a checkpoint drops.
    pub dead: u64,
    /// Revoked entries, and in a private space what was deleted or replaced.
    pub trashed: u64,
    /// Whether the space has checkpoints, or will have when one pays.
    pub has_checkpoints: bool,
}

/// Something that the user of a space should know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceProblem {
    /// Such as `expelled`, `demoted`, `refused`, `different`, `limit` or `attachments`. Later
    /// releases may add kinds.
    pub kind: String,
    /// The other node, if the problem concerns one.
    #[schema(value_type = Option<String>)]
    pub peer: Option<PeerId>,
    /// What has happened, and what to do.
    pub message: String,
    /// Whether somebody has to act. Only then is it one of the space's `warnings`.
    pub is_warning: bool,
}

/// A change in a space. Sent as a server-sent event named after the variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
#[non_exhaustive]
pub enum SpaceEvent {
    /// The first event, and sent again whenever the node's role or its problems change.
    Standing {
        /// The node's role, if it has one.
        role: Option<String>,
        /// The current problems.
        problems: Vec<SpaceProblem>,
    },
    /// A map was written.
    Map {
        /// The map's name.
        name: String,
    },
    /// A document was edited.
    Document {
        /// The document's name.
        name: String,
    },
    /// A document was deleted.
    Deleted {
        /// The document's name.
        name: String,
    },
    /// The space can't be read; no more events follow.
    Failed {
        /// The error message.
        error: String,
    },
    /// Anything may have changed: list the contents again.
    #[serde(other)]
    Missed,
}

impl SpaceEvent {
    /// Returns the event's name.
    #[doc(hidden)]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Standing { .. } => "standing",
            Self::Map { .. } => "map",
            Self::Document { .. } => "document",
            Self::Deleted { .. } => "deleted",
            Self::Failed { .. } => "failed",
            Self::Missed => "missed",
        }
    }
}
