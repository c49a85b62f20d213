//! Direct connections to peers that are on the local network but weren't discovered there.
//!
//! Two hosts behind one router may first connect through a relay. Hole punching fails between them,
//! since few routers support hairpinning. But they can reach each other at the private addresses
//! that they report through identify.

use libp2p::swarm::dial_opts::PeerCondition;

use super::*;

/// Maximum local addresses dialed per peer.
const MAX_LAN_ADDRESSES: usize = 8;

impl Network {
    /// Dials a peer that has only relayed connections at addresses that may be on our LAN.
    pub(super) fn dial_on_lan(&mut self, peer: PeerId, listens: &[Multiaddr]) {
        let is_far = |peer: &Peer| peer.connections.values().all(|link| link.relayed);
        if !self.peers.get(&peer).is_some_and(is_far) {
            return;
        }
        let own: BTreeSet<[u8; 2]> = self.swarm.listeners().filter_map(lan_prefix).collect();
        let is_near = |address: &&Multiaddr| {
            !discovery::is_relayed(address)
                && lan_prefix(address).is_some_and(|it| own.contains(&it))
        };
        let near: Vec<Multiaddr> =
            listens.iter().filter(is_near).take(MAX_LAN_ADDRESSES).cloned().collect();
        if near.is_empty() {
            return;
        }
        let options = DialOpts::peer_id(peer).condition(PeerCondition::Always).addresses(near);
        if let Err(error) = self.swarm.dial(options.build()) {
            tracing::debug!(%peer, %error, "failed to dial a peer on the local network");
        }
    }
}

/// Returns the /16 prefix of a private IPv4 address. Hosts that share it may reach each other.
fn lan_prefix(address: &Multiaddr) -> Option<[u8; 2]> {
    match discovery::ip(address)? {
        IpAddr::V4(ip) if ip.is_private() => Some([ip.octets()[0], ip.octets()[1]]),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_of_one_private_network_are_near() {
        let network = |text: &str| lan_prefix(&text.parse().unwrap());
        assert_eq!(network("/ip4/10.1.2.3/udp/4001/quic-v1"), network("/ip4/10.1.9.9/tcp/1"));
        assert_ne!(network("/ip4/10.1.2.3/tcp/1"), network("/ip4/10.2.2.3/tcp/1"));
        assert_eq!(network("/ip4/203.0.113.1/tcp/1"), None);
        assert_eq!(network("/ip4/127.0.0.1/tcp/1"), None);
    }
}
