//! What the network driver says about itself.

use std::{net::IpAddr, time::Duration};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use serde::{Deserialize, Serialize};

use super::{NameServer, Network, Outward, Reachability, reach};
use crate::{
    access::PeerAccess,
    discovery::{self, Reach},
};

/// Who began a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    /// The other node dialed.
    Inbound,
    /// This node dialed.
    Outbound,
}

/// One connected peer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Connection {
    /// Who.
    pub peer: PeerId,
    /// Connections to it: one, but for a few seconds after both ends dialed at once.
    pub connections: usize,
    /// Its end of the best connection: a direct one, then the oldest.
    pub address: Multiaddr,
    /// Who began it.
    pub direction: Direction,
    /// Whether there is none but through a relay.
    pub relayed: bool,
    /// That relay, if it is known.
    #[serde(default)]
    pub relay: Option<PeerId>,
    /// Whether hole punching made the best connection.
    #[serde(default)]
    pub punched: bool,
    /// How often hole punching has failed since the peer is connected through a relay.
    #[serde(default)]
    pub failed_punches: u32,
    /// How long ago it failed last.
    #[serde(default)]
    pub last_punch: Option<Duration>,
    /// The program at the other end, as it says.
    pub agent: String,
    /// Whether it is a member that speaks the link, and not merely gossip.
    pub member: bool,
    /// In how many of our topics' gossip meshes it is.
    pub meshes: usize,
    /// Gossipsub's score of it.
    pub score: f64,
    /// Its place in a closed mesh; nothing in an open one.
    pub access: Option<PeerAccess>,
}

/// A node whose clock is more than ten minutes from this node's, as a message of it has shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrongClock {
    /// Who.
    pub peer: PeerId,
    /// How far its clock is ahead of this node's in seconds; negative if it is behind.
    pub ahead_seconds: i64,
}

/// The network as it is now.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NetworkStatus {
    /// Addresses that others reach this node at, with its peer id.
    pub addresses: Vec<Multiaddr>,
    /// Connected peers, by peer id.
    pub connections: Vec<Connection>,
    /// Whether others get through to this node. Nothing where no NAT is to be expected, by the
    /// presets `Local` and `Lan`.
    #[serde(default)]
    pub reachability: Option<Reachability>,
    /// Addresses of its own that a peer has tried in vain. Once two have, they are told no more.
    #[serde(default)]
    pub doubtful: Vec<Multiaddr>,
    /// What this node's network lets out.
    #[serde(default)]
    pub outward: Outward,
    /// Whether it has a public address by IPv6.
    #[serde(default)]
    pub has_ip6: bool,
    /// Whether names of nodes can be looked up.
    #[serde(default)]
    pub name_server: NameServer,
    /// Nodes whose clocks are far from this one's, until their next message after that is mended.
    /// Between those that aren't connected to each other no message arrives.
    #[serde(default)]
    pub wrong_clocks: Vec<WrongClock>,
}

fn wrong_clock((peer, ahead): (&PeerId, &i64)) -> WrongClock {
    WrongClock { peer: *peer, ahead_seconds: ahead / 1000 }
}

impl Network {
    pub(super) fn status(&self) -> NetworkStatus {
        let local = *self.swarm.local_peer_id();
        let with_peer = |address: Multiaddr| match address.iter().last() {
            Some(Protocol::P2p(_)) => address,
            _ => address.with(Protocol::P2p(local)),
        };
        let gossip = &self.swarm.behaviour().gossip;
        let mut meshes = std::collections::BTreeMap::<PeerId, usize>::new();
        for topic in self.topics.keys() {
            for peer in gossip.mesh_peers(topic) {
                *meshes.entry(*peer).or_default() += 1;
            }
        }
        let now = self.clock.now();
        let connections = self.peers.iter().filter_map(|(peer, state)| {
            let link = state.connections.values().min_by_key(|link| (link.relayed, link.since))?;
            Some(Connection {
                peer: *peer,
                connections: state.connections.len(),
                address: link.address.clone(),
                direction: if link.dialed { Direction::Outbound } else { Direction::Inbound },
                relayed: link.relayed,
                relay: link.relay.filter(|_| link.relayed),
                punched: link.punched,
                failed_punches: state.failed_punches.map_or(0, |(count, _)| count),
                last_punch: state.failed_punches.map(|(_, at)| now.since(at)),
                agent: state.agent.clone(),
                member: state.linked,
                meshes: meshes.get(peer).copied().unwrap_or(0),
                score: gossip.peer_score(peer).unwrap_or(0.0),
                access: self.door.as_ref().and_then(|door| door.peer(&state.key)),
            })
        });
        NetworkStatus {
            addresses: self.own_addresses().into_iter().map(with_peer).collect(),
            connections: connections.collect(),
            reachability: self.reachability(),
            doubtful: self.doubtful(),
            outward: self.outward(),
            has_ip6: self.swarm.listeners().any(|address| {
                matches!(reach::ip(address), Some(IpAddr::V6(_)))
                    && discovery::reach(address) == Reach::Global
                    && !discovery::is_relayed(address)
            }),
            name_server: self.dns.server(),
            wrong_clocks: self.clocks.iter().map(wrong_clock).collect(),
        }
    }

    /// Tells the user that a peer's clock is far from ours, or right again.
    pub(super) fn on_clock(&mut self, peer: PeerId, ahead: i64) {
        if ahead == 0 {
            self.clocks.remove(&peer);
            return tracing::info!(%peer, "the clocks of this node and of a peer agree again");
        }
        self.clocks.insert(peer, ahead);
        let minutes = ahead.unsigned_abs() / 60_000;
        let side = if ahead > 0 { "ahead of" } else { "behind" };
        tracing::warn!(
            %peer,
            "a peer's clock is {minutes} minutes {side} this node's: messages on topics between \
             nodes with such clocks are refused, unless the two are connected. Set the clock that \
             is wrong; nothing needs a restart"
        );
    }
}
