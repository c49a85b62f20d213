//! Status reports of the network driver.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::{CircuitLimits, Egress, Link, Missing, Network, Reachability, Reservation};
use crate::{
    access::PeerAccess,
    discovery::{self, Scope, dns::NameServer},
    streams::Audience,
};

/// The direction in which a connection was established.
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
    /// The peer's id.
    pub peer: PeerId,
    /// Number of connections: usually one. A second may be for bulk data, or from a simultaneous
    /// dial.
    pub connections: usize,
    /// Remote address of the best connection: direct ones first, then those of the preferred
    /// transport, then the oldest.
    pub address: Multiaddr,
    /// Direction of the best connection.
    pub direction: Direction,
    /// Whether all connections are relayed.
    pub relayed: bool,
    /// The relay, if known.
    #[serde(default)]
    pub relay: Option<PeerId>,
    /// Whether hole punching created the best connection.
    #[serde(default)]
    pub punched: bool,
    /// Number of failed hole punches since the peer connected through a relay.
    #[serde(default)]
    pub failed_punches: u32,
    /// Time since the last failed hole punch.
    #[serde(default)]
    pub last_punch: Option<Duration>,
    /// The program name that the peer reports.
    pub agent: String,
    /// Whether the peer is a member that supports the link protocol, not just gossip.
    pub member: bool,
    /// The number of this node's topics for which the peer is in the gossipsub mesh.
    pub meshes: usize,
    /// The peer's gossipsub score.
    pub score: f64,
    /// The peer's membership in a closed mesh; `None` in an open one.
    pub access: Option<PeerAccess>,
}

/// A peer whose message showed its clock to be more than ten minutes off this node's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrongClock {
    /// The peer's id.
    pub peer: PeerId,
    /// Seconds by which the peer's clock is ahead; negative if it is behind.
    pub ahead_seconds: i64,
}

/// A snapshot of the node's network state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NetworkStatus {
    /// This node's advertised addresses, including its peer id.
    pub addresses: Vec<Multiaddr>,
    /// Connected peers, by peer id.
    pub connections: Vec<Connection>,
    /// This node's reachability. `None` for the presets `Local` and `Lan`, which expect no NAT.
    #[serde(default)]
    pub reachability: Option<Reachability>,
    /// This node's addresses that a peer failed to reach, limited to IP addresses that no peer has
    /// reached on any port. They don't count towards public reachability unless they are configured
    /// explicitly.
    #[serde(default)]
    pub doubtful: Vec<Multiaddr>,
    /// The outbound traffic that this node's network permits.
    #[serde(default)]
    pub outward: Egress,
    /// Whether this node has a public IPv6 address.
    #[serde(default)]
    pub has_ip6: bool,
    /// The status of the DNS server.
    #[serde(default)]
    pub name_server: NameServer,
    /// Peers with a large clock skew. A peer stays listed until it sends a message with a correct
    /// time. Nodes with such a skew receive each other's messages only if directly connected.
    #[serde(default)]
    pub wrong_clocks: Vec<WrongClock>,
    /// The peers that were refused in the last ten minutes because they run a release before 0.1.2.
    #[serde(default)]
    pub outdated: Vec<PeerId>,
}

fn wrong_clock((peer, ahead): (&PeerId, &i64)) -> WrongClock {
    WrongClock { peer: *peer, ahead_seconds: ahead / 1000 }
}

/// A question to the network driver.
#[derive(Debug)]
pub(crate) enum Query {
    Status(oneshot::Sender<NetworkStatus>),
    CircuitLimits(oneshot::Sender<BTreeMap<PeerId, CircuitLimits>>),
    Reservations(oneshot::Sender<BTreeMap<PeerId, Reservation>>),
    Missing(oneshot::Sender<Missing>),
    Streams(oneshot::Sender<BTreeMap<String, bool>>),
    /// Asks for the machine's addresses at which the node listens, the farthest-reaching first.
    Listeners(oneshot::Sender<Vec<Multiaddr>>),
}

impl Network {
    pub(super) fn answer(&self, query: Query) {
        match query {
            Query::Status(reply) => drop(reply.send(self.status())),
            Query::Reservations(reply) => _ = reply.send(self.relays.reservations()),
            Query::Missing(reply) => _ = reply.send(self.missing()),
            Query::Streams(reply) => {
                let listeners = self.swarm.behaviour().streams.listeners();
                let listed = listeners.map(|(name, to)| (name.to_string(), to == Audience::Anyone));
                drop(reply.send(listed.collect()));
            }
            Query::Listeners(reply) => {
                let direct = self.swarm.listeners().filter(|own| !discovery::is_relayed(own));
                let mut addresses: Vec<Multiaddr> = direct.cloned().collect();
                addresses.sort_by_key(|address| std::cmp::Reverse(discovery::scope(address)));
                drop(reply.send(addresses));
            }
            Query::CircuitLimits(reply) => {
                let mut limits = self.circuit_limits.clone();
                limits.retain(|relay, _| self.peers.contains_key(relay));
                drop(reply.send(limits));
            }
        }
    }

    fn status(&self) -> NetworkStatus {
        let local = *self.swarm.local_peer_id();
        let with_peer = |address: Multiaddr| match address.iter().last() {
            Some(Protocol::P2p(_)) => address,
            _ => address.with(Protocol::P2p(local)),
        };
        let gossip = &self.swarm.behaviour().gossip;
        let mut meshes = BTreeMap::<PeerId, usize>::new();
        for topic in self.topics.keys() {
            for peer in gossip.mesh_peers(topic) {
                *meshes.entry(*peer).or_default() += 1;
            }
        }
        let now = self.clock.now();
        let connections = self.peers.iter().filter_map(|(peer, state)| {
            let is_second_choice = |link: &Link| link.is_quic() != self.config.preset.is_internet();
            let rank = |link: &&Link| (link.relayed, is_second_choice(link), link.since);
            let link = state.connections.values().min_by_key(rank)?;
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
                access: self.admission.as_ref().and_then(|admission| admission.peer(&state.key)),
            })
        });
        NetworkStatus {
            addresses: self.own_addresses().into_iter().map(with_peer).collect(),
            connections: connections.collect(),
            reachability: self.reachability(),
            doubtful: self.doubtful(),
            outward: self.egress(),
            has_ip6: self.swarm.listeners().any(|address| {
                matches!(discovery::ip(address), Some(IpAddr::V6(_)))
                    && discovery::scope(address) == Scope::Global
                    && !discovery::is_relayed(address)
            }),
            name_server: self.dns.status(),
            wrong_clocks: self.clocks.iter().map(wrong_clock).collect(),
            outdated: self.outdated_peers(),
        }
    }

    /// Records and logs that a peer's clock is skewed, or correct again.
    pub(super) fn on_clock(&mut self, peer: PeerId, ahead: i64) {
        if ahead == 0 {
            self.clocks.remove(&peer);
            return tracing::info!(%peer, "peer's clock is back in sync with this node's");
        }
        self.clocks.insert(peer, ahead);
        let minutes = ahead.unsigned_abs() / 60_000;
        let side = if ahead > 0 { "ahead of" } else { "behind" };
        tracing::warn!(
            %peer,
            "peer's clock is {minutes} minutes {side} this node's: topic messages between the two \
             are rejected unless they are directly connected; correct the wrong clock (no restart \
             needed)"
        );
    }
}
