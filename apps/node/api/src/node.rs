//! API types for the node itself, its peers and its health.

mod client;

use aether_mesh::{Direction, Multiaddr, PeerId, Reachability};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The node's current status.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// The node's peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The node's mesh.
    pub mesh: Mesh,
    /// The node's membership of a closed mesh; `null` if the mesh is private or open.
    pub access: Option<Access>,
    /// The program's version.
    pub version: String,
    /// The program name and version advertised to peers.
    pub agent: String,
    /// Seconds since the node started.
    pub uptime_seconds: f64,
    /// The node's reachable addresses, including its peer id. Other nodes can use them as seeds.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<Multiaddr>,
    /// Roles that the node performs for peers: `relay`, `rendezvous`.
    pub roles: Vec<String>,
    /// Names of the joined topics.
    pub topics: Vec<String>,
    /// Number of connected peers.
    pub connections: usize,
    /// Number of other mesh members known to be alive.
    pub members: usize,
    /// How reachable the node is: `public`, `port-keeping` (a firewall or NAT that hole punching
    /// can traverse), `symmetric` (a NAT that it can't), or `unknown` so far; `null` for presets
    /// that expect no NAT.
    #[serde(default)]
    #[schema(value_type = Option<String>, example = "port-keeping")]
    pub reachability: Option<Reachability>,
}

/// A mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Mesh {
    /// The mesh's name.
    pub name: String,
    /// The hash of the genesis, in hex.
    pub id: String,
}

/// Another node: a member of the mesh, a connected peer, or both.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Peer {
    /// The peer id.
    #[schema(value_type = String)]
    pub peer: PeerId,
    /// The peer's liveness.
    pub state: PeerState,
    /// Whether this node is connected to the peer.
    pub connected: bool,
    /// The advertised addresses, first those with the connection's transport; for a non-member, the
    /// remote address of the connection.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<Multiaddr>,
    /// The advertised program name and version.
    pub agent: String,
    /// The advertised roles.
    pub roles: Vec<String>,
    /// Smoothed round trip time, once measured.
    pub latency_ms: Option<f64>,
    /// Seconds since the peer was last seen, if it is a member. In a large mesh, that may be long
    /// ago for a healthy member that this node isn't connected to.
    pub last_seen_seconds: Option<f64>,
    /// The direction in which the connection was opened.
    #[schema(value_type = Option<String>, example = "outbound")]
    pub direction: Option<Direction>,
    /// Whether the connection goes through a relay.
    pub relayed: Option<bool>,
    /// Number of this node's topics whose gossip mesh includes the peer.
    pub meshes: Option<usize>,
    /// The peer's gossipsub score.
    pub score: Option<f64>,
    /// The peer's membership of a closed mesh, if connected.
    pub access: Option<PeerAccess>,
    /// The network path to the peer, if connected.
    #[serde(default)]
    pub path: Option<PeerPath>,
    /// The relay in use, if any.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    pub relay: Option<PeerId>,
    /// A best-effort explanation of why the connection isn't direct.
    #[serde(default)]
    pub why_relayed: Option<String>,
}

/// A peer's liveness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PeerState {
    /// A responsive member.
    Alive,
    /// A member whose probes are currently failing.
    Suspect,
    /// Connected, and not (yet) a member.
    Connected,
}

/// A membership change. Each variant is sent as a server-sent event named after the variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum MemberChange {
    /// A member joined.
    Joined {
        /// The member.
        #[schema(value_type = String)]
        peer: PeerId,
    },
    /// A member updated its advertised information.
    Updated {
        /// The member.
        #[schema(value_type = String)]
        peer: PeerId,
    },
    /// A member left gracefully.
    Left {
        /// The member.
        #[schema(value_type = String)]
        peer: PeerId,
    },
    /// A member stopped responding.
    Failed {
        /// The member.
        #[schema(value_type = String)]
        peer: PeerId,
    },
    /// The subscriber lagged and missed changes. Fetch the full list again.
    Missed {
        /// Number of missed changes.
        count: u64,
    },
}

/// An address to dial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Dial {
    /// A multiaddress, preferably ending in a peer id.
    #[schema(example = "/ip4/192.0.2.1/udp/4001/quic-v1")]
    pub address: String,
}

/// The result of a health check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// Whether the check passed.
    pub ok: bool,
    /// The reasons it failed.
    pub reasons: Vec<String>,
}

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
    /// `disk`, `api`, `blobs`, `service`, `spaces`, `store`, `map`, `broker`, `queue`, `group`,
    /// `ledger`, `chain`, `cluster`, `jobs`, `pipeline`, `site`, `app`, `traces`, `audit`,
    /// `certificate` or `node`.
    pub about: String,
    /// Whether the finding is a problem that impairs the node.
    pub hinders: bool,
    /// A human-readable description.
    pub says: String,
    /// A human-readable remedy.
    #[serde(default)]
    pub advice: Option<String>,
}

/// The node's own membership of a closed mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Access {
    /// The node's role: `reader`, `writer`, `validator` or `admin`.
    pub role: String,
    /// Expiry unless renewed, in seconds since 1970.
    pub expires: u64,
    /// Whether the node joined with an invite, and has not yet been made a full member by an admin
    /// node.
    pub provisional: bool,
    /// Whether the node renews other nodes' memberships.
    pub admits: bool,
    /// Number of known revocations.
    pub revocations: usize,
    /// The reason given by the last peer that refused this node.
    pub refused: Option<String>,
    /// Whether the node's credentials are currently accepted, as far as it knows.
    #[serde(default = "yes")]
    pub is_in: bool,
    /// A warning if the membership is at risk, with a remedy.
    #[serde(default)]
    pub warning: Option<String>,
}

const fn yes() -> bool {
    true
}

/// A connected peer's membership of a closed mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerAccess {
    /// The peer's role: `reader`, `writer`, `validator` or `admin`.
    pub role: String,
    /// Expiry unless renewed, in seconds since 1970.
    pub expires: u64,
}
