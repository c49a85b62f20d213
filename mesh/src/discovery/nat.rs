//! NAT and firewall detection, from observed addresses and dial results.
//!
//! Rules:
//!
//! 1. All QUIC connections originate from the listening sockets. If peers observe more ports than
//!    there are sockets, the NAT is symmetric (RFC 4787: address-dependent mapping).
//! 2. The NAT's port mapping is stable if an observed port matches a socket's port, or if two peers
//!    observe the same port.
//! 3. A single peer that observes a different port is inconclusive.
//! 4. UDP is blocked if a TCP dial completed before a QUIC dial that had a head start, and no QUIC
//!    connection exists.
//! 5. TCP is restricted to port 443 if all connections use that port and dials to others fail.

use std::collections::BTreeSet;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use serde::{Deserialize, Serialize};

use super::{Scope, is_relayed, scope};

/// A node's reachability from the Internet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reachability {
    /// Not known yet: too few peers have observed the node.
    #[default]
    Unknown,
    /// Directly reachable by all peers.
    Public,
    /// Behind a firewall, or a NAT that maps all connections to the same port. Peers connect by
    /// hole punching.
    PortKeeping,
    /// Behind a NAT that maps each connection to a different port. Peers need a relay.
    Symmetric,
}

/// The outbound traffic that the network permits, as observed so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Egress {
    /// Whether UDP is permitted, if known.
    pub udp: Option<bool>,
    /// Whether only TCP to port 443 is permitted.
    pub https_alone: bool,
}

/// The transport used to dial a public address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PathKind {
    Udp,
    Tcp,
    /// TCP to port 443, which even restrictive firewalls permit.
    Https,
}

impl PathKind {
    /// Classifies an address. Returns `None` if it is relayed or not global.
    pub(crate) fn of(address: &Multiaddr) -> Option<Self> {
        if is_relayed(address) || scope(address) != Scope::Global {
            return None;
        }
        address.iter().find_map(|part| match part {
            Protocol::Udp(_) => Some(Self::Udp),
            Protocol::Tcp(443) => Some(Self::Https),
            Protocol::Tcp(_) => Some(Self::Tcp),
            _ => None,
        })
    }
}

/// Applies rules 1 to 3. `sockets` are this node's UDP listen ports, and `seen` the source ports
/// that peers observe.
pub(crate) fn mapping(sockets: &BTreeSet<u16>, seen: &[(PeerId, u16)]) -> Reachability {
    let ports: BTreeSet<u16> = seen.iter().map(|(_, port)| *port).collect();
    if ports.len() > sockets.len().max(1) {
        return Reachability::Symmetric;
    }
    let is_kept = |port: &u16| {
        let peers = seen.iter().filter(|(_, seen)| seen == port).map(|(peer, _)| peer);
        sockets.contains(port) || peers.collect::<BTreeSet<_>>().len() > 1
    };
    match ports.iter().any(is_kept) {
        true => Reachability::PortKeeping,
        false => Reachability::Unknown,
    }
}

/// Applies rules 4 and 5. `links` has the transport of each direct connection, and whether it
/// connected before a concurrent QUIC dial. `failed` has the transports of failed dials.
pub(crate) fn egress(links: &[(PathKind, bool)], failed: &BTreeSet<PathKind>) -> Egress {
    let any = |kind| links.iter().any(|(link, _)| *link == kind);
    let https_alone = any(PathKind::Https)
        && !any(PathKind::Tcp)
        && !any(PathKind::Udp)
        && failed.contains(&PathKind::Tcp);
    let is_blocked = https_alone || links.iter().any(|(_, was_faster)| *was_faster);
    let udp = if any(PathKind::Udp) { Some(true) } else { is_blocked.then_some(false) };
    Egress { udp, https_alone }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nat_is_known_by_the_ports_that_peers_see() {
        let peers = [0; 3].map(|_| PeerId::random());
        let judged = |sockets: &[u16], ports: &[u16]| {
            let seen: Vec<_> = peers.iter().copied().zip(ports.iter().copied()).collect();
            mapping(&sockets.iter().copied().collect(), &seen)
        };
        assert_eq!(judged(&[4001], &[]), Reachability::Unknown);
        assert_eq!(judged(&[4001], &[4001]), Reachability::PortKeeping);
        assert_eq!(judged(&[4001], &[50_000]), Reachability::Unknown);
        assert_eq!(judged(&[4001], &[50_000, 50_000]), Reachability::PortKeeping);
        assert_eq!(judged(&[4001], &[50_000, 50_001]), Reachability::Symmetric);
        assert_eq!(judged(&[4001], &[4001, 50_001]), Reachability::Symmetric);
        // Two sockets are mapped to two ports by any NAT, so two observed ports are inconclusive.
        assert_eq!(judged(&[4001, 4002], &[50_000, 50_001]), Reachability::Unknown);
        assert_eq!(judged(&[4001, 4002], &[50_000, 50_001, 50_002]), Reachability::Symmetric);
        // A node without listeners dials from one socket.
        assert_eq!(judged(&[], &[50_000, 50_001]), Reachability::Symmetric);
        // A peer with two connections counts as one observer.
        let twice = [(peers[0], 50_000), (peers[0], 50_000)];
        assert_eq!(mapping(&BTreeSet::from([4001]), &twice), Reachability::Unknown);
    }

    #[test]
    fn what_is_blocked_shows_by_what_gets_through() {
        let judged = |links: &[(PathKind, bool)], failed: &[PathKind]| {
            let outward = egress(links, &failed.iter().copied().collect());
            (outward.udp, outward.https_alone)
        };
        assert_eq!(
            judged(&[], &[PathKind::Udp, PathKind::Tcp]),
            (None, false),
            "the others may be away"
        );
        assert_eq!(judged(&[(PathKind::Tcp, false)], &[PathKind::Udp]), (None, false));
        assert_eq!(judged(&[(PathKind::Tcp, true)], &[]), (Some(false), false));
        assert_eq!(
            judged(&[(PathKind::Tcp, true), (PathKind::Udp, false)], &[]),
            (Some(true), false)
        );
        assert_eq!(judged(&[(PathKind::Https, false)], &[]), (None, false));
        assert_eq!(judged(&[(PathKind::Https, false)], &[PathKind::Tcp]), (Some(false), true));
        assert!(!judged(&[(PathKind::Https, true), (PathKind::Tcp, true)], &[PathKind::Tcp]).1);
    }

    #[test]
    fn paths_are_classified_by_public_addresses() {
        let kind = |text: &str| PathKind::of(&text.parse().unwrap());
        let peer = PeerId::random();
        assert_eq!(kind("/ip4/203.0.113.1/udp/443/quic-v1"), Some(PathKind::Udp));
        assert_eq!(kind("/dns4/example.org/tcp/443/ws"), Some(PathKind::Https));
        assert_eq!(kind("/ip4/203.0.113.1/tcp/4001"), Some(PathKind::Tcp));
        assert_eq!(kind("/ip4/192.168.1.1/tcp/4001"), None);
        assert_eq!(kind(&format!("/ip4/203.0.113.1/tcp/4001/p2p/{peer}/p2p-circuit")), None);
    }
}
