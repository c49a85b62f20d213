//! A limit on the addresses that a listener reports.
//!
//! A container host has hundreds of addresses. They would exceed identify's limit of 4,096 bytes,
//! and displace the working address from every peer's list. These addresses are clustered in IP
//! ranges, and systems list physical interfaces first, so a listener reports only the first few
//! addresses of each range. It still accepts connections on all of them.

use std::collections::BTreeMap;

use libp2p::{Multiaddr, core::transport::ListenerId, multiaddr::Protocol};

/// Maximum addresses with the same first byte that a listener reports.
const MAX_PER_RANGE: usize = 3;

/// The addresses of all listeners, by range, in order of arrival.
#[derive(Debug, Default)]
pub(super) struct Interfaces(BTreeMap<Option<u8>, Vec<(ListenerId, Multiaddr)>>);

impl Interfaces {
    pub(super) fn contains(&self, address: &Multiaddr) -> bool {
        self.0.get(&range(address)).into_iter().flatten().any(|(_, known)| known == address)
    }

    /// Adds an address. Returns whether to report it.
    pub(super) fn add(&mut self, listener: ListenerId, address: &Multiaddr) -> bool {
        let range = self.0.entry(range(address)).or_default();
        range.push((listener, address.clone()));
        range.iter().filter(|(of, _)| *of == listener).count() <= MAX_PER_RANGE
    }

    /// Removes an address. Returns the address to report in its place, if any.
    pub(super) fn remove(
        &mut self,
        listener: ListenerId,
        address: &Multiaddr,
    ) -> Option<Multiaddr> {
        let range = self.0.get_mut(&range(address))?;
        let own = || range.iter().filter(|(of, _)| *of == listener).map(|(_, known)| known);
        let was_reported = own().take(MAX_PER_RANGE).any(|known| known == address);
        let next = own().nth(MAX_PER_RANGE).filter(|_| was_reported).cloned();
        range.retain(|(of, known)| *of != listener || known != address);
        next
    }

    pub(super) fn close(&mut self, listener: ListenerId) {
        self.0.values_mut().for_each(|range| range.retain(|(of, _)| *of != listener));
    }
}

fn range(address: &Multiaddr) -> Option<u8> {
    match address.iter().next()? {
        Protocol::Ip4(ip) => Some(ip.octets()[0]),
        Protocol::Ip6(ip) => Some(ip.octets()[0]),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bridges_leave_capacity_for_other_addresses_and_take_each_others_places() {
        let (mut all, listener) = (Interfaces::default(), ListenerId::next());
        let bridge = |n: u8| format!("/ip4/172.18.{n}.1/tcp/1").parse::<Multiaddr>().unwrap();
        let reported: Vec<u8> = (0..200).filter(|n| all.add(listener, &bridge(*n))).collect();
        assert_eq!(reported, [0, 1, 2]);
        assert!(all.add(listener, &"/ip4/192.168.1.2/tcp/1".parse().unwrap()));
        assert!(all.contains(&bridge(199)));
        assert_eq!(all.remove(listener, &bridge(3)), None);
        assert_eq!(all.remove(listener, &bridge(0)), Some(bridge(4)));
    }
}
