//! Relay selection for nodes that aren't directly reachable.
//!
//! Rules:
//!
//! 1. The node always listens through configured relays.
//! 2. A node without a public IPv4 address of its own listens through up to [`MAX_DISCOVERED`]
//!    relays among its connected peers. It stops using those relays once it has such an address.
//! 3. A relay that refuses or is lost is retried with a backoff that doubles from 5 seconds up to 5
//!    minutes. A discovered relay is removed when its peer disconnects.

use std::{collections::BTreeMap, time::Duration};

use aether_core::{Time, backoff::Backoff};
use libp2p::{Multiaddr, PeerId, core::transport::ListenerId};

use super::split_peer;

/// Maximum discovered relays to listen through, in addition to configured ones.
const MAX_DISCOVERED: usize = 2;
/// Maximum relays tracked.
const MAX_KNOWN: usize = 64;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));

#[derive(Debug, Default)]
pub(crate) struct Relays {
    /// Relays by address, which ends in the relay's peer id.
    known: BTreeMap<Multiaddr, Relay>,
}

#[derive(Debug, Default)]
struct Relay {
    is_configured: bool,
    listener: Option<ListenerId>,
    failures: u32,
    until: Time,
}

impl Relays {
    pub(crate) fn new(configured: impl IntoIterator<Item = Multiaddr>) -> Self {
        let relay = || Relay { is_configured: true, ..Relay::default() };
        Self { known: configured.into_iter().map(|address| (address, relay())).collect() }
    }

    /// Adds a connected peer that offers relaying.
    pub(crate) fn on_discovered(&mut self, address: Multiaddr) {
        let peer = split_peer(address.clone()).1;
        let is_new = !self.known.keys().any(|known| split_peer(known.clone()).1 == peer);
        if is_new && self.known.len() < MAX_KNOWN {
            self.known.insert(address, Relay::default());
        }
    }

    /// Removes a disconnected peer, unless it is a configured relay.
    pub(crate) fn on_disconnected(&mut self, peer: &PeerId) {
        self.known.retain(|address, relay| {
            relay.is_configured || split_peer(address.clone()).1.as_ref() != Some(peer)
        });
    }

    /// Returns the relays to start listening through.
    pub(crate) fn due(&self, now: Time, is_public: bool) -> Vec<Multiaddr> {
        let found = |relay: &&Relay| !relay.is_configured && relay.listener.is_some();
        let capacity = MAX_DISCOVERED.saturating_sub(self.known.values().filter(found).count());
        let capacity = if is_public { 0 } else { capacity };
        let ready =
            |(_, relay): &(&Multiaddr, &Relay)| relay.listener.is_none() && relay.until <= now;
        let (configured, mut found): (Vec<_>, Vec<_>) =
            self.known.iter().filter(ready).partition(|(_, relay)| relay.is_configured);
        found.sort_by_key(|(_, relay)| relay.failures);
        configured
            .into_iter()
            .chain(found.into_iter().take(capacity))
            .map(|(a, _)| a.clone())
            .collect()
    }

    /// Returns the relay listeners that are no longer needed.
    pub(crate) fn surplus(&self, is_public: bool) -> Vec<ListenerId> {
        let found = self.known.values().filter(|relay| is_public && !relay.is_configured);
        found.filter_map(|relay| relay.listener).collect()
    }

    pub(crate) fn on_listening(&mut self, address: &Multiaddr, listener: ListenerId) {
        if let Some(relay) = self.known.get_mut(address) {
            relay.listener = Some(listener);
        }
    }

    /// Records that a relay accepted this node's reservation.
    pub(crate) fn on_accepted(&mut self, listener: ListenerId) {
        if let Some(relay) = self.known.values_mut().find(|r| r.listener == Some(listener)) {
            relay.failures = 0;
        }
    }

    /// Records that a listener closed. Returns the relay that it listened through, if any.
    pub(crate) fn on_closed(&mut self, now: Time, listener: ListenerId) -> Option<Multiaddr> {
        let mut all = self.known.iter().filter(|(_, relay)| relay.listener == Some(listener));
        let address = all.next()?.0.clone();
        self.on_refused(now, &address);
        Some(address)
    }

    /// Backs off after listening through a relay failed.
    pub(crate) fn on_refused(&mut self, now: Time, address: &Multiaddr) {
        if let Some(relay) = self.known.get_mut(address) {
            relay.listener = None;
            relay.until = now + BACKOFF.nth(relay.failures);
            relay.failures = relay.failures.saturating_add(1);
        }
    }

    /// Resets all backoffs after a change of this node's network.
    pub(crate) fn reset_backoff(&mut self) {
        for relay in self.known.values_mut() {
            relay.until = Time::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn relay(port: u16) -> (PeerId, Multiaddr) {
        let peer = PeerId::random();
        (peer, format!("/ip4/192.0.2.1/tcp/{port}/p2p/{peer}").parse().unwrap())
    }

    #[test]
    fn a_node_without_a_public_address_listens_through_two_that_it_knows() {
        let (configured, found) = (relay(1).1, [relay(2), relay(3), relay(4)]);
        let mut relays = Relays::new([configured.clone()]);
        for (_, address) in &found {
            relays.on_discovered(address.clone());
            relays.on_discovered(address.clone());
        }
        let due = relays.due(Time::ZERO, false);
        assert_eq!(due.len(), 3);
        assert!(due.contains(&configured));
        let listeners: Vec<ListenerId> = due.iter().map(|_| ListenerId::next()).collect();
        for (address, listener) in due.iter().zip(&listeners) {
            relays.on_listening(address, *listener);
        }
        assert_eq!(relays.due(Time::ZERO, false), []);
        assert_eq!(relays.surplus(false), []);
        assert_eq!(relays.surplus(true).len(), 2, "the named one stays");
        // One relay disconnects, and another replaces it.
        let lost = found.iter().find(|(_, address)| due.contains(address)).unwrap();
        relays.on_disconnected(&lost.0);
        assert_eq!(relays.due(Time::ZERO, false).len(), 1);
        assert_eq!(relays.due(Time::ZERO, true), []);
    }

    #[test]
    fn one_that_refuses_is_asked_ever_less_often() {
        let (_, address) = relay(1);
        let mut relays = Relays::new([address.clone()]);
        let (mut now, mut waits) = (Time::ZERO, Vec::new());
        for _ in 0..8 {
            let listener = ListenerId::next();
            relays.on_listening(&address, listener);
            assert_eq!(relays.on_closed(now, listener), Some(address.clone()));
            let begun = now;
            while relays.due(now, true).is_empty() {
                now = now + Duration::from_secs(1);
            }
            waits.push(now.since(begun).as_secs());
        }
        assert_eq!(waits, [5, 10, 20, 40, 80, 160, 300, 300]);
        relays.on_refused(now, &address);
        relays.reset_backoff();
        assert_eq!(relays.due(now, true), [address]);
    }
}
