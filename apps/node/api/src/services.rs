//! API types for services.

pub mod client;

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Instances of services.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ServiceList)]
pub struct Services {
    /// One instance per service and node.
    pub instances: Vec<Instance>,
}

/// An instance of a service, as its node announces it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Instance {
    /// The service's name.
    pub service: String,
    /// The node that runs the instance.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The advertised version.
    pub version: String,
    /// The callable endpoints.
    pub endpoints: Vec<String>,
    /// `serving`, `draining` or `unhealthy`.
    pub health: String,
    /// Number of calls in progress, as last reported.
    pub in_flight: u32,
    /// Maximum concurrent calls; 0 if unlimited.
    pub capacity: u32,
}

/// One instance's reply or error, from a call to every instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeReply {
    /// The node.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The reply, on success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reply: Option<serde_json::Value>,
    /// The error, on failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<String>,
}

/// An item of a streamed reply, or its end. Sent as a server-sent event named after the variant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum Item {
    /// An item.
    Item {
        /// The item's value.
        value: serde_json::Value,
    },
    /// The stream is complete.
    End,
    /// The call failed; no more items follow.
    Failed {
        /// The error message.
        error: String,
    },
}

/// A service that this node calls, as its load balancer sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CalledService {
    /// The service's name.
    pub service: String,
    /// Up to 64 instances: those with an open breaker first, then the busiest.
    pub instances: Vec<CalledInstance>,
}

/// An instance of a service, as this node's load balancer sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CalledInstance {
    /// The node that runs the instance.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// Number of this node's calls in flight at the instance.
    pub in_flight: usize,
    /// The estimated latency in milliseconds, which rises at once on a slow reply and falls slowly;
    /// `null` if it hasn't been measured.
    pub latency_ms: Option<f64>,
    /// Whether the circuit breaker is open: after repeated failures, the instance gets only probes
    /// until one succeeds.
    pub is_breaker_open: bool,
}
