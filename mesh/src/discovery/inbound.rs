//! Detection of a firewall in front of a public address.
//!
//! AutoNAT tests an address only once, through one peer, and only if a connection originated from
//! that address. The result of a test is therefore applied to the whole host, and a single failure
//! is enough to count the host as firewalled.
//!
//! Rules:
//!
//! 1. A host is *blocked* if a peer failed to reach one of its addresses, and no peer has reached
//!    any of them.
//! 2. A blocked host's addresses stay advertised. A false positive thus costs only an unnecessary
//!    relay, and is corrected when a peer connects.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use libp2p::Multiaddr;

use super::ip;

/// Once more than this many hosts are known to be reachable, those that are no longer advertised
/// are forgotten.
const MAX_REACHED: usize = 64;

/// The known inbound reachability of this node's advertised addresses.
#[derive(Debug, Default)]
pub(crate) struct Inbound {
    /// The first address of each host that a peer failed to reach.
    failed: BTreeMap<IpAddr, Multiaddr>,
    reached: BTreeSet<IpAddr>,
}

impl Inbound {
    pub(crate) fn on_reached(&mut self, address: &Multiaddr) {
        if let Some(host) = ip(address) {
            self.failed.remove(&host);
            self.reached.insert(host);
        }
    }

    /// Records a failure. Returns whether the host is blocked, and wasn't before.
    pub(crate) fn on_failed(&mut self, address: &Multiaddr) -> bool {
        let is_open = |host: &IpAddr| !self.reached.contains(host) && !self.is_blocked(address);
        let host = ip(address).filter(is_open);
        host.map(|host| self.failed.insert(host, address.clone())).is_some()
    }

    pub(crate) fn is_blocked(&self, address: &Multiaddr) -> bool {
        ip(address).is_some_and(|host| self.failed.contains_key(&host))
    }

    /// Returns an address of each blocked host.
    pub(crate) fn failures(&self) -> impl Iterator<Item = &Multiaddr> {
        self.failed.values()
    }

    /// Forgets the hosts that are no longer advertised. A limited number of reachable hosts is
    /// retained, because AutoNAT doesn't test them again if they are advertised again.
    pub(crate) fn retain<'a>(&mut self, advertised: impl Iterator<Item = &'a Multiaddr>) {
        let hosts: BTreeSet<IpAddr> = advertised.filter_map(ip).collect();
        self.failed.retain(|host, _| hosts.contains(host));
        if self.reached.len() > MAX_REACHED {
            self.reached.retain(|host| hosts.contains(host));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failure_blocks_a_host_until_a_peer_gets_in() {
        let [quic, tcp, other] = ["192.0.2.1/udp/1/quic-v1", "192.0.2.1/tcp/1", "192.0.2.2/tcp/1"]
            .map(|text| format!("/ip4/{text}").parse::<Multiaddr>().unwrap());
        let mut inbound = Inbound::default();
        assert!(inbound.on_failed(&quic));
        assert!(!inbound.on_failed(&tcp), "it is reported once");
        assert!(inbound.is_blocked(&tcp) && !inbound.is_blocked(&other));

        inbound.on_reached(&tcp);
        assert!(!inbound.on_failed(&quic));
        assert_eq!(inbound.failures().count(), 0);

        inbound.on_failed(&other);
        inbound.retain([].into_iter());
        assert!(!inbound.is_blocked(&other) && !inbound.on_failed(&quic));
    }
}
