//! Peer discovery: the sources of addresses.
//!
//! The sources are seed addresses, mDNS, Kademlia, DNS, rendezvous, the addresses that members
//! advertise, and the persisted address book. They run concurrently and only supply addresses. The
//! [planner](crate::overlay::proto) decides which peers to dial, and when.

pub(crate) mod address_book;
pub(crate) mod dns;
pub(crate) mod inbound;
pub(crate) mod mdns;
pub(crate) mod nat;
pub(crate) mod relays;

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

/// Splits the trailing peer id, if any, off an address.
pub(crate) fn split_peer(mut address: Multiaddr) -> (Multiaddr, Option<PeerId>) {
    match address.iter().last() {
        Some(Protocol::P2p(peer)) => {
            address.pop();
            (address, Some(peer))
        }
        _ => (address, None),
    }
}

/// Returns the IP address that a multiaddress starts with, if any.
pub(crate) fn ip(address: &Multiaddr) -> Option<IpAddr> {
    match address.iter().next()? {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.into()),
        _ => None,
    }
}

/// The scope in which an address is routable, narrowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// This machine.
    Machine,
    /// The local network: private, link-local and carrier-grade NAT ranges.
    Local,
    /// The Internet. DNS names count as global.
    Global,
}

/// Returns the scope of an address, based on its first component.
pub(crate) fn scope(address: &Multiaddr) -> Scope {
    let ip = match address.iter().next() {
        Some(Protocol::Ip4(ip)) => IpAddr::V4(ip),
        Some(Protocol::Ip6(ip)) => IpAddr::V6(ip),
        Some(Protocol::Memory(_)) => return Scope::Machine,
        _ => return Scope::Global,
    };
    if ip.is_loopback() || ip.is_unspecified() {
        return Scope::Machine;
    }
    let local = match ip {
        IpAddr::V4(ip) => ip.is_private() || ip.is_link_local() || is_shared(ip),
        // fc00::/7 and fe80::/10.
        IpAddr::V6(ip) => {
            ip.segments()[0] & 0xfe00 == 0xfc00 || ip.segments()[0] & 0xffc0 == 0xfe80
        }
    };
    if local { Scope::Local } else { Scope::Global }
}

/// Whether `ip` is in 100.64.0.0/10 (RFC 6598), used by carrier-grade NAT and overlay networks.
fn is_shared(ip: Ipv4Addr) -> bool {
    let [first, second, ..] = ip.octets();
    first == 100 && second & 0b1100_0000 == 64
}

/// Whether an address names a host and a supported transport.
pub(crate) fn is_dialable(address: &Multiaddr) -> bool {
    use Protocol::{Dnsaddr, Ip4, Ip6, Memory, Quic, QuicV1, Tcp, Udp};
    match &address.iter().collect::<Vec<_>>()[..] {
        [Ip4(ip), ..] if ip.is_unspecified() => false,
        [Ip6(ip), ..] if ip.is_unspecified() => false,
        [_, Tcp(_), Quic | QuicV1, ..] => false,
        [Memory(_) | Dnsaddr(_), ..] | [_, Tcp(_), ..] | [_, Udp(_), QuicV1, ..] => true,
        _ => false,
    }
}

/// Whether an address goes through a relay.
pub(crate) fn is_relayed(address: &Multiaddr) -> bool {
    address.iter().any(|part| part == Protocol::P2pCircuit)
}

/// Whether an address is one of QUIC.
pub(crate) fn is_quic(address: &Multiaddr) -> bool {
    address.iter().any(|part| part == Protocol::QuicV1)
}

/// Returns the relay that an address goes through.
pub(crate) fn relay(address: &Multiaddr) -> Option<PeerId> {
    let mut last = None;
    for part in address {
        match part {
            Protocol::P2p(peer) => last = Some(peer),
            Protocol::P2pCircuit => return last,
            _ => {}
        }
    }
    None
}

/// Reduces a peer's relayed addresses to one per relay. A dial tries all addresses, and each
/// address uses up one of the few circuits that a relay grants a node. The choice is deterministic
/// and prefers TCP, which works on every network.
pub(crate) fn one_per_relay(addresses: impl IntoIterator<Item = Multiaddr>) -> Vec<Multiaddr> {
    let mut addresses: Vec<Multiaddr> = addresses.into_iter().collect();
    addresses.sort_unstable();
    let mut relays = BTreeSet::new();
    addresses.retain(|address| relay(address).is_none_or(|relay| relays.insert(relay)));
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_as_people_mistype_them_are_not_dialable() {
        for (address, expected) in [
            ("/ip4/192.0.2.1/udp/1/quic-v1", true),
            ("/dns4/example.org/tcp/443/wss", true),
            ("/dnsaddr/example.org", true),
            ("/ip4/192.0.2.1/udp/1", false),
            ("/ip4/192.0.2.1/udp/1/quic", false),
            ("/ip4/192.0.2.1/tcp/1/quic-v1", false),
            ("/ip4/0.0.0.0/tcp/1", false),
            ("/ip4/192.0.2.1", false),
        ] {
            assert_eq!(is_dialable(&address.parse().unwrap()), expected, "{address}");
        }
    }

    #[test]
    fn reaches() {
        let cases = [
            ("/ip4/127.0.0.1/tcp/1", Scope::Machine),
            ("/ip6/::1/tcp/1", Scope::Machine),
            ("/memory/5", Scope::Machine),
            ("/ip4/10.1.2.3/udp/1/quic-v1", Scope::Local),
            ("/ip6/fd00::2/tcp/1", Scope::Local),
            ("/ip6/fe80::1/tcp/1", Scope::Local),
            ("/ip4/100.64.1.2/tcp/1", Scope::Local),
            ("/ip4/100.127.255.1/tcp/1", Scope::Local),
            ("/ip4/100.128.0.1/tcp/1", Scope::Global),
            ("/ip4/8.8.8.8/tcp/1", Scope::Global),
            ("/dns4/example.org/tcp/1", Scope::Global),
        ];
        for (address, expected) in cases {
            assert_eq!(scope(&address.parse().unwrap()), expected, "{address}");
        }
    }

    #[test]
    fn a_relay_stands_before_the_circuit() {
        let (via, peer) = (PeerId::random(), PeerId::random());
        let direct: Multiaddr = format!("/ip4/192.0.2.1/tcp/1/p2p/{via}").parse().unwrap();
        assert_eq!(relay(&direct), None);
        let relayed = direct.with(Protocol::P2pCircuit);
        assert_eq!(relay(&relayed), Some(via));
        assert_eq!(relay(&relayed.with(Protocol::P2p(peer))), Some(via));
    }

    #[test]
    fn a_relay_is_asked_once() {
        let (one, other) = (PeerId::random(), PeerId::random());
        let address = |text: String| text.parse::<Multiaddr>().unwrap();
        let through = |transport: &str, relay: &PeerId| {
            address(format!("/ip4/192.0.2.1/{transport}/p2p/{relay}/p2p-circuit"))
        };
        let direct =
            ["udp/4001/quic-v1", "tcp/4001"].map(|t| address(format!("/ip4/192.0.2.2/{t}")));
        let relayed = [through("tcp/443", &one), through("tcp/443", &other)];
        let also = [through("udp/443/quic-v1", &one), through("tcp/4001", &one)];
        let left = one_per_relay(also.into_iter().chain(direct.clone()).chain(relayed.clone()));
        let expected: BTreeSet<Multiaddr> = direct.into_iter().chain(relayed).collect();
        assert_eq!(left.into_iter().collect::<BTreeSet<_>>(), expected);
    }

    #[test]
    fn peer_ids_split_off() {
        let peer = PeerId::random();
        let address: Multiaddr = "/ip4/127.0.0.1/tcp/1".parse().unwrap();
        assert_eq!(split_peer(address.clone().with(Protocol::P2p(peer))), (address, Some(peer)));
    }
}
