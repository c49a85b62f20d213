//! Members and membership changes, as programs see them.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};
use tokio::sync::broadcast;

/// Maximum events buffered for a slow reader.
pub(crate) const MAX_UNREAD: usize = 1024;

/// Another node of the mesh.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// The member's peer id.
    pub peer: PeerId,
    /// The addresses that the member advertises.
    pub addresses: Vec<Multiaddr>,
    /// The program name and version that the member advertises.
    pub agent: String,
    /// The roles that the member advertises: `relay`, `rendezvous`.
    pub roles: Vec<String>,
    /// Whether the member is behind a symmetric NAT, if it reports that.
    #[serde(default)]
    pub is_symmetric: Option<bool>,
    /// Start time by the member's own clock, in milliseconds since the Unix epoch.
    #[serde(default)]
    pub started: u64,
    /// Smoothed round-trip time of our probes, once the member has been probed. In a large mesh, a
    /// node probes only the members that it is connected to.
    pub latency: Option<Duration>,
    /// Time since this node last heard from the member, or got a new card of it. In a large mesh,
    /// that may be days ago for a healthy member that only other nodes are connected to.
    pub last_seen: Duration,
    /// Whether our probes of the member are currently failing.
    pub suspect: bool,
}

/// A membership change.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum MemberEvent {
    /// A member joined.
    Joined(PeerId),
    /// A member announced new addresses, new roles or a new incarnation.
    Updated(PeerId),
    /// A member left gracefully.
    Left(PeerId),
    /// A member stopped responding.
    Failed(PeerId),
    /// The reader lagged and lost this many events. Request the full list again.
    Missed(u64),
}

/// A stream of membership changes. Ends when the node stops.
#[derive(Debug)]
pub struct MemberEvents(pub(crate) broadcast::Receiver<MemberEvent>);

impl MemberEvents {
    /// Returns the next change, or `None` once the node has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<MemberEvent> {
        match self.0.recv().await {
            Ok(event) => Some(event),
            Err(broadcast::error::RecvError::Lagged(count)) => Some(MemberEvent::Missed(count)),
            Err(broadcast::error::RecvError::Closed) => None,
        }
    }
}
