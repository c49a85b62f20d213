//! Relay selection for nodes that aren't directly reachable.
//!
//! Rules:
//!
//! 1. The node always listens through configured relays.
//! 2. A node without a public IPv4 address of its own listens through up to [`MAX_DISCOVERED`]
//!    relays among its connected peers. It stops using those relays once it has such an address.
//! 3. A relay is one peer, at which the node has one reservation. Its addresses are tried in turn.
//! 4. A relay that refuses or is lost at all its addresses is retried with a backoff that doubles
//!    from 5 seconds up to 5 minutes. A discovered relay is removed when its peer disconnects.

use std::{collections::BTreeMap, time::Duration};

use aether_core::{Time, backoff::Backoff};
use libp2p::{Multiaddr, PeerId, core::transport::ListenerId};

use super::split_peer;

/// Maximum discovered relays to listen through, in addition to configured ones.
const MAX_DISCOVERED: usize = 2;
/// Maximum relays tracked.
const MAX_KNOWN: usize = 64;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));

/// The state of a node's reservation at a relay, through which other nodes can then reach it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reservation {
    /// The relay has accepted it, and it hasn't ended.
    Held,
    /// The relay is unreachable, has refused, or has not answered yet.
    #[default]
    Lacking,
    /// It had expired when it arrived: this node's clock is far ahead of the relay's.
    ClockAhead,
}

#[derive(Debug, Default)]
pub(crate) struct Relays {
    /// Relays by their peer id. An address without one is a relay of its own, and never works.
    known: BTreeMap<Result<PeerId, Multiaddr>, Relay>,
}

#[derive(Debug, Default)]
struct Relay {
    /// Each ends in the relay's peer id. The first is in use, or is tried next.
    addresses: Vec<Multiaddr>,
    is_configured: bool,
    listener: Option<ListenerId>,
    reservation: Reservation,
    /// The attempts since the last success.
    failures: u32,
    until: Time,
}

fn key(address: &Multiaddr) -> Result<PeerId, Multiaddr> {
    split_peer(address.clone()).1.ok_or_else(|| address.clone())
}

impl Relays {
    pub(crate) fn new(configured: impl IntoIterator<Item = Multiaddr>) -> Self {
        let mut relays = Self::default();
        for address in configured {
            let relay = relays.known.entry(key(&address)).or_default();
            relay.is_configured = true;
            relay.addresses.push(address);
        }
        relays
    }

    /// Adds a connected peer that offers relaying.
    pub(crate) fn on_discovered(&mut self, address: Multiaddr) {
        if self.known.len() < MAX_KNOWN {
            let relay = self.known.entry(key(&address));
            relay.or_insert_with(|| Relay { addresses: vec![address], ..Relay::default() });
        }
    }

    /// Removes a disconnected peer, unless it is a configured relay.
    pub(crate) fn on_disconnected(&mut self, peer: &PeerId) {
        self.known.retain(|key, relay| relay.is_configured || key.as_ref() != Ok(peer));
    }

    /// Returns the relays to start listening through.
    pub(crate) fn due(&self, now: Time, is_public: bool) -> Vec<Multiaddr> {
        let found = |relay: &&Relay| !relay.is_configured && relay.listener.is_some();
        let capacity = MAX_DISCOVERED.saturating_sub(self.known.values().filter(found).count());
        let capacity = if is_public { 0 } else { capacity };
        let ready = |relay: &&Relay| relay.listener.is_none() && relay.until <= now;
        let (configured, mut found): (Vec<_>, Vec<_>) =
            self.known.values().filter(ready).partition(|relay| relay.is_configured);
        found.sort_by_key(|relay| relay.failures);
        let due = configured.into_iter().chain(found.into_iter().take(capacity));
        due.map(|relay| relay.addresses[0].clone()).collect()
    }

    /// Returns the relay listeners that are no longer needed.
    pub(crate) fn surplus(&self, is_public: bool) -> Vec<ListenerId> {
        let found = self.known.values().filter(|relay| is_public && !relay.is_configured);
        found.filter_map(|relay| relay.listener).collect()
    }

    /// Returns the relays that this node listens through.
    pub(crate) fn in_use(&self) -> impl Iterator<Item = PeerId> {
        let listening = self.known.iter().filter(|(_, relay)| relay.listener.is_some());
        listening.filter_map(|(key, _)| key.as_ref().ok().copied())
    }

    /// Whether a node without a public address should look for more relays.
    pub(crate) fn are_too_few(&self) -> bool {
        let held = self.known.values().filter(|relay| relay.reservation == Reservation::Held);
        held.count() < MAX_DISCOVERED
    }

    /// Returns the connected relays that have refused this node.
    pub(crate) fn refusing(&self) -> impl Iterator<Item = PeerId> {
        let failed = self.known.iter().filter(|(_, relay)| relay.failures > 0);
        failed.filter_map(|(key, _)| key.as_ref().ok().copied())
    }

    /// Returns the reservations at the configured relays, and at the others that were asked.
    pub(crate) fn reservations(&self) -> BTreeMap<PeerId, Reservation> {
        let is_wanted = |relay: &Relay| {
            relay.is_configured
                || relay.listener.is_some()
                || relay.reservation != Reservation::Lacking
        };
        let wanted = self.known.iter().filter(|(_, relay)| is_wanted(relay));
        wanted.filter_map(|(key, relay)| Some((*key.as_ref().ok()?, relay.reservation))).collect()
    }

    pub(crate) fn on_listening(&mut self, address: &Multiaddr, listener: ListenerId) {
        if let Some(relay) = self.known.get_mut(&key(address)) {
            relay.listener = Some(listener);
        }
    }

    /// Records that a relay accepted this node's reservation.
    pub(crate) fn on_accepted(&mut self, listener: ListenerId) {
        if let Some(relay) = self.known.values_mut().find(|r| r.listener == Some(listener)) {
            relay.failures = 0;
            relay.reservation = Reservation::Held;
        }
    }

    /// Records that a listener closed. Returns the relay that it listened through, if any.
    pub(crate) fn on_closed(
        &mut self,
        now: Time,
        listener: ListenerId,
        is_clock_ahead: bool,
    ) -> Option<Multiaddr> {
        let relay = self.known.values_mut().find(|relay| relay.listener == Some(listener))?;
        let address = relay.addresses[0].clone();
        relay.on_failed(now);
        if is_clock_ahead {
            relay.reservation = Reservation::ClockAhead;
        }
        Some(address)
    }

    /// Backs off after listening through a relay failed.
    pub(crate) fn on_refused(&mut self, now: Time, address: &Multiaddr) {
        if let Some(relay) = self.known.get_mut(&key(address)) {
            relay.on_failed(now);
        }
    }

    /// Resets all backoffs after a change of this node's network.
    pub(crate) fn reset_backoff(&mut self) {
        for relay in self.known.values_mut() {
            relay.until = Time::ZERO;
        }
    }
}

impl Relay {
    fn on_failed(&mut self, now: Time) {
        self.listener = None;
        self.reservation = Reservation::Lacking;
        self.addresses.rotate_left(1);
        self.failures = self.failures.saturating_add(1);
        let addresses = u32::try_from(self.addresses.len()).unwrap_or(u32::MAX);
        if self.failures.is_multiple_of(addresses) {
            self.until = now + BACKOFF.nth(self.failures / addresses - 1);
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
    fn a_relay_with_two_addresses_gets_one_reservation_by_the_one_that_works() {
        let (peer, tcp) = relay(1);
        let quic: Multiaddr = format!("/ip4/192.0.2.1/udp/1/quic-v1/p2p/{peer}").parse().unwrap();
        let mut relays = Relays::new([quic.clone(), tcp.clone()]);
        let listen = |relays: &mut Relays, address: &Multiaddr| {
            assert_eq!(relays.due(Time::ZERO, false), std::slice::from_ref(address));
            let listener = ListenerId::next();
            relays.on_listening(address, listener);
            listener
        };
        let blocked = listen(&mut relays, &quic);
        relays.on_closed(Time::ZERO, blocked, false);
        let open = listen(&mut relays, &tcp);
        assert_eq!(relays.reservations()[&peer], Reservation::Lacking);
        relays.on_accepted(open);
        assert_eq!(relays.reservations()[&peer], Reservation::Held);
        assert_eq!(relays.due(Time::ZERO, false), []);
        relays.on_closed(Time::ZERO, open, true);
        assert_eq!(relays.reservations()[&peer], Reservation::ClockAhead);
    }

    #[test]
    fn one_that_refuses_is_asked_ever_less_often() {
        let (_, address) = relay(1);
        let mut relays = Relays::new([address.clone()]);
        let (mut now, mut waits) = (Time::ZERO, Vec::new());
        for _ in 0..8 {
            let listener = ListenerId::next();
            relays.on_listening(&address, listener);
            assert_eq!(relays.on_closed(now, listener, false), Some(address.clone()));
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
