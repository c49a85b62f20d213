//! API types for presence.

mod client;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// A node's presence value under a name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Present {
    /// The node.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The node's value.
    pub value: Value,
}

/// A presence change. Each variant is sent as a server-sent event named after the variant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum PresenceEvent {
    /// A node set or changed its value.
    Says(Present),
    /// A node cleared its value or timed out.
    Gone {
        /// The node.
        #[schema(value_type = String)]
        peer: PeerId,
    },
    /// The subscriber lagged. Fetch the current values again.
    Missed,
}

impl PresenceEvent {
    /// Returns the event's name.
    #[doc(hidden)]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Says(_) => "says",
            Self::Gone { .. } => "gone",
            Self::Missed => "missed",
        }
    }
}
