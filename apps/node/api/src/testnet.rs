//! API types of the routes that only a testnet's nodes have.
//!
//! `GET /v1/testnet` and `POST /v1/testnet/faults`, which takes a [`TestnetFault`], both answer
//! with [`TestnetNodes`]. A node that is asked to kill, pause or restart itself first answers 202,
//! with the state before the fault.

use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A testnet's nodes.
#[derive(Debug, Serialize, ToSchema)]
pub struct TestnetNodes {
    /// The number of the node that answers.
    pub node: u8,
    /// All nodes, by number.
    pub nodes: Vec<TestnetNode>,
}

/// A node of a testnet, and the faults that were inflicted on it.
#[derive(Debug, Serialize, ToSchema)]
pub struct TestnetNode {
    /// The node's number, from 1.
    pub node: u8,
    /// The node's name, such as `node1`.
    pub name: String,
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The URL of its API and dashboard, such as `http://127.0.0.1:7101`.
    pub api: String,
    /// The state of its process.
    pub process: TestnetProcess,
    /// Nodes reach each other if they are on the same side of a cut. It is 0 without a cut.
    pub side: u32,
    /// The nodes that this one doesn't hear, while they hear it.
    pub deaf_to: Vec<u8>,
    /// How much later it receives everything.
    pub delay_ms: u64,
    /// Whether its disk seems full.
    pub disk_full: bool,
}

/// The state of a node's process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[doc(hidden)]
pub enum TestnetProcess {
    #[default]
    Stopped,
    Running,
    Paused,
    Killed,
    /// The node has exited by itself.
    Failed,
}

/// A fault to inflict, named as the command of `aether testnet`: `{"fault": "kill", "node": 2}`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(tag = "fault", rename_all = "lowercase", deny_unknown_fields)]
#[doc(hidden)]
pub enum TestnetFault {
    /// Ends a node's process at once.
    Kill { node: u8 },
    /// Stops a node if it runs, and starts it.
    Restart { node: u8 },
    /// Suspends a node's process.
    Pause { node: u8 },
    /// Cuts these nodes off from the others.
    Cut { nodes: Vec<u8> },
    /// Cuts links one way: `node` no longer hears the nodes in `to`, while they hear it.
    Deafen { node: u8, to: Vec<u8> },
    /// Delays all that a node receives, by at most 10,000 ms.
    Delay { node: u8, delay_ms: u64 },
    /// Makes a node's disk seem full.
    Fill { node: u8 },
    /// Undoes all faults. Answers before the nodes are ready.
    Heal,
}
