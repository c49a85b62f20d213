//! External addresses: which ones this node advertises, and when it withdraws them.
//!
//! | address | advertised |
//! |---|---|
//! | interface address within the preset's scope | while the interface has it |
//! | public IPv6 address | likewise, but it doesn't make the node public: home routers block inbound connections |
//! | observed address | once a peer has reached it (AutoNAT v2, or unsolicited), until no peer observes it |
//! | relayed address | while the reservation lasts |
//! | configured address | always |
//!
//! An address behind a [firewall](crate::discovery::inbound) doesn't make the node count as
//! publicly reachable, unless the address was configured explicitly.

use std::net::IpAddr;

use libp2p::{
    core::ConnectedPoint,
    kad,
    swarm::{DialError, FromSwarm, NetworkBehaviour as _, NewExternalAddrCandidate},
};

use super::*;
use crate::discovery::{
    inbound::Inbound,
    ip,
    nat::{self, PathKind},
};

/// Time after which an address test counts as failed if the testing peer hasn't dialed back.
/// AutoNAT reports no result if a firewall drops TCP packets, because its request times out
/// together with the dial-back.
const TEST_TIMEOUT: Duration = Duration::from_secs(45);
/// Addresses observed by peers are added only while fewer than this many addresses are advertised.
const MAX_ADVERTISED: usize = 8;

/// The known state of this node's external addresses.
#[derive(Debug, Default)]
pub(super) struct ExternalState {
    /// Whether this node is reachable without a relay.
    is_public: bool,
    inbound: Inbound,
    /// The NAT type inferred from peers' observations.
    nat: Reachability,
    /// The kinds of dials to public addresses that failed since the network last changed.
    failed: BTreeSet<PathKind>,
    /// A forwarded public address that this node shares with another node.
    shared: Option<IpAddr>,
}

impl Network {
    pub(super) fn on_listening(&mut self, address: Multiaddr) {
        tracing::info!(%address, "listening");
        let is_guarded =
            self.config.preset.is_internet() && matches!(ip(&address), Some(IpAddr::V6(_)));
        if self.is_routable(&address) && !discovery::is_relayed(&address) && !is_guarded {
            self.swarm.add_external_address(address.clone());
        }
        if !discovery::is_relayed(&address) {
            self.external.failed.clear();
        }
        self.on_network_changed();
    }

    /// Handles the loss of a listen address.
    pub(super) fn on_listen_expired(&mut self, address: &Multiaddr) {
        tracing::info!(%address, "no longer listening");
        if !self.config.external.contains(address) {
            self.swarm.remove_external_address(address);
        }
        if !discovery::is_relayed(address) {
            for peer in self.peers.keys().copied().collect::<Vec<_>>() {
                self.probe(peer, |_| true);
            }
        }
        self.on_network_changed();
    }

    /// Resets backoffs, since failed dials may succeed now.
    fn on_network_changed(&mut self) {
        self.planner.contacts_mut().reset_backoff();
        self.relays.reset_backoff();
        self.on_addresses();
    }

    /// Has AutoNAT test an interface's address that a peer has observed. The swarm gives it only
    /// those that aren't advertised yet, and a test that never ran would count as failed.
    pub(super) fn test_own_address(&mut self, observed: &Multiaddr) {
        let is_observed = |own: &&Multiaddr| {
            ip(own) == ip(observed)
                && PathKind::of(own) == PathKind::of(observed)
                && self.is_routable(own)
                && !discovery::is_relayed(own)
        };
        let Some(own) = self.swarm.listeners().find(is_observed).cloned() else { return };
        let event = FromSwarm::NewExternalAddrCandidate(NewExternalAddrCandidate { addr: &own });
        self.swarm.behaviour_mut().nat.autonat_client.on_swarm_event(event);
    }

    /// Handles the result of a peer's attempt to reach one of this node's addresses.
    pub(super) fn on_autonat_result(&mut self, address: Multiaddr, is_reached: bool) {
        let address = discovery::split_peer(address).0;
        if is_reached {
            self.external.inbound.on_reached(&address);
            return self.on_addresses();
        }
        let is_advertised = self.swarm.external_addresses().any(|own| *own == address);
        if !is_advertised || self.external.inbound.is_blocked(&address) {
            return;
        }
        if self.has_inbound_link() {
            self.external.inbound.on_reached(&address);
        } else if self.external.inbound.on_failed(&address) {
            tracing::warn!(%address, "peers cannot reach this address: check the firewall");
            self.on_addresses();
        }
    }

    /// Whether a peer has connected from the Internet. A connection from an address that this node
    /// may have dialed doesn't count, since simultaneous dials get through a firewall.
    fn has_inbound_link(&self) -> bool {
        self.peers.iter().any(|(peer, state)| {
            state.connections.values().any(|link| {
                let is_inbound = !link.dialed && !link.relayed && !link.punched;
                let is_known = self.planner.contacts().addresses(peer).contains(&link.address);
                is_inbound && !is_known && discovery::scope(&link.address) == Scope::Global
            })
        })
    }

    /// Marks address tests that have timed out as failed.
    pub(super) fn expire_tests(&mut self, now: Time) {
        let links = self.peers.values().flat_map(|peer| peer.connections.values());
        let overdue = links.filter(|link| link.tests_addresses && now >= link.since + TEST_TIMEOUT);
        let hosts: BTreeSet<IpAddr> = overdue.filter_map(|link| link.observed_ip).collect();
        let is_tested = |address: &&Multiaddr| {
            !discovery::is_relayed(address) && ip(address).is_some_and(|ip| hosts.contains(&ip))
        };
        let tested: Vec<_> = self.swarm.listeners().filter(is_tested).cloned().collect();
        for address in tested {
            self.on_autonat_result(address, false);
        }
    }

    /// Whether peers can reach an advertised address without a relay, as far as is known.
    fn is_open(&self, address: &Multiaddr) -> bool {
        let is_blocked =
            self.external.inbound.is_blocked(address) && !self.config.external.contains(address);
        self.is_routable(address) && !discovery::is_relayed(address) && !is_blocked
    }

    /// Handles the address at which a peer says it reached this node without being dialed.
    /// AutoNAT only queries peers that this node dialed, so a mesh's first node has no other way to
    /// learn the public address that a cloud provider or a router forwards to it.
    pub(super) fn on_reached_at(&mut self, address: Multiaddr) {
        let address = discovery::split_peer(address).0;
        let Some(seen) = ip(&address) else { return };
        let is_alike = |own: &&Multiaddr| {
            ip(own).is_some_and(|ip| ip.is_ipv4() == seen.is_ipv4())
                && own.iter().skip(1).eq(address.iter().skip(1))
        };
        let alike: Vec<&Multiaddr> = self.swarm.listeners().filter(is_alike).collect();
        let is_forwarded = !alike.is_empty() && !alike.iter().any(|own| self.is_routable(own));
        let advertised: Vec<&Multiaddr> = self.swarm.external_addresses().collect();
        let is_new = advertised.len() < MAX_ADVERTISED && !advertised.contains(&&address);
        if is_new && self.is_routable(&address) && (is_forwarded || alike.contains(&&address)) {
            self.swarm.add_external_address(address.clone());
        }
        let was_blocked = self.external.inbound.is_blocked(&address);
        if self.swarm.external_addresses().any(|own| ip(own) == Some(seen)) {
            self.external.inbound.on_reached(&address);
            if is_new || was_blocked {
                self.on_addresses();
            }
        }
    }

    /// Withdraws the advertised addresses that no peer observes any more, provided that peers
    /// observe other addresses instead.
    pub(super) fn withdraw_outdated(&mut self) {
        let links = self.peers.values().flat_map(|peer| peer.connections.values());
        // Ignore private addresses: they are observed by peers on the same network, and say nothing
        // about the public address.
        let seen: BTreeSet<IpAddr> = links
            .filter_map(|link| link.observed_ip)
            .filter(|ip| discovery::scope(&(*ip).into()) == Scope::Global)
            .collect();
        let listeners: Vec<Multiaddr> = self.swarm.listeners().cloned().collect();
        let is_outdated = |address: &&Multiaddr| {
            let Some(ip) = ip(address) else { return false };
            let is_own = self.config.external.contains(address) || listeners.contains(address);
            let is_elsewhere = seen.iter().any(|seen| seen.is_ipv4() == ip.is_ipv4());
            !is_own && !discovery::is_relayed(address) && is_elsewhere && !seen.contains(&ip)
        };
        let outdated: Vec<Multiaddr> =
            self.swarm.external_addresses().filter(is_outdated).cloned().collect();
        for address in &outdated {
            tracing::info!(%address, "removing an outdated external address");
            self.swarm.remove_external_address(address);
        }
        if !outdated.is_empty() {
            self.on_addresses();
        }
    }

    /// Advertises the current addresses and updates this node's server roles.
    ///
    /// On the Internet, a directly reachable node serves Kademlia queries and, unless disabled,
    /// acts as a relay. This is stricter than libp2p's rule, which also accepts a relayed address.
    pub(super) fn on_addresses(&mut self) {
        self.external.inbound.retain(self.swarm.external_addresses());
        let is_public = self.swarm.external_addresses().any(|address| self.is_open(address));
        if is_public != self.external.is_public {
            self.external.is_public = is_public;
            self.serve_as_public(is_public);
        }
        self.announce();
    }

    fn serve_as_public(&mut self, is_public: bool) {
        if !self.config.preset.is_internet() {
            return;
        }
        let relays = self.is_relay();
        let behaviour = self.swarm.behaviour_mut();
        let mode = if is_public { kad::Mode::Server } else { kad::Mode::Client };
        behaviour.kad.set_mode(Some(mode));
        if let Some(relay) = behaviour.nat.relay.as_mut() {
            relay.set_enabled(relays);
        }
        tracing::info!(
            is_public,
            relays,
            "this node is reachable {}",
            match is_public {
                true => "directly",
                false => "only through relays",
            }
        );
    }

    /// Whether this node is reachable without a relay.
    pub(super) const fn is_public(&self) -> bool {
        self.external.is_public
    }

    /// Returns this node's reachability, or `None` if the preset expects no NAT.
    pub(super) fn reachability(&self) -> Option<Reachability> {
        let nat = if self.is_public() { Reachability::Public } else { self.external.nat };
        self.config.preset.is_internet().then_some(nat)
    }

    /// Whether this node may have sent packets to `peer` recently, including hole punching attempts
    /// and packets sent before a restart. False if the peer is unknown, or if no known node could
    /// have relayed between this node and the peer.
    fn may_have_dialed(&self, peer: &PeerId) -> bool {
        let contacts = self.planner.contacts();
        let mut known = contacts.peers().flat_map(|peer| contacts.addresses(&peer));
        contacts.knows(peer) && known.any(|address| !discovery::is_relayed(address))
    }

    /// Builds the state of a new connection.
    pub(super) fn new_link(&self, peer: &PeerId, endpoint: &ConnectedPoint) -> Link {
        let address = endpoint.get_remote_address().clone();
        let through = match endpoint {
            ConnectedPoint::Dialer { address, .. } => address,
            ConnectedPoint::Listener { local_addr, .. } => local_addr,
        };
        // All addresses of a peer are dialed concurrently, with a 250 ms head start for QUIC.
        let is_tcp = matches!(PathKind::of(&address), Some(PathKind::Tcp | PathKind::Https));
        let known = self.planner.contacts().addresses(peer).iter();
        let has_quic = known.map(PathKind::of).any(|kind| kind == Some(PathKind::Udp));
        let uses_quic =
            self.peers.get(peer).is_some_and(|state| state.connections.values().any(Link::is_quic));
        // Behind NAT, a direct inbound connection can only be a hole punch. DCUtR reports only the
        // hole punches that this node dialed, so inbound ones are inferred here.
        let is_replaced = |state: &Peer| state.connections.values().any(|link| link.relayed);
        let was_relayed = self.peers.get(peer).is_some_and(is_replaced);
        let is_inward = !endpoint.is_dialer() && !endpoint.is_relayed();
        let is_from_outside = self.config.preset.is_internet() && self.is_routable(&address);
        Link {
            unsolicited: is_inward
                && is_from_outside
                && !was_relayed
                && !self.may_have_dialed(peer),
            probed: None,
            rtt: None,
            answered: None,
            relay: discovery::relay(through),
            punched: is_inward && was_relayed && !self.is_public(),
            beat_quic: endpoint.is_dialer() && is_tcp && has_quic && !uses_quic,
            dialed: endpoint.is_dialer(),
            relayed: endpoint.is_relayed(),
            since: self.clock.now(),
            observed_ip: None,
            observed_port: None,
            tests_addresses: false,
            address,
        }
    }

    /// Marks a connection as created by hole punching.
    pub(super) fn on_punched(&mut self, peer: PeerId, connection: ConnectionId) {
        let state = self.peers.get_mut(&peer);
        if let Some(link) = state.and_then(|state| state.connections.get_mut(&connection)) {
            tracing::debug!(%peer, "hole punching succeeded: connected directly");
            link.punched = true;
        }
    }

    /// Records a failed dial. If the peer has only relayed connections, the dial was a hole punch.
    pub(super) fn record_dial_failure(&mut self, peer: Option<PeerId>, error: &DialError) {
        let DialError::Transport(errors) = error else { return };
        // Skip IPv6: on a host without it, all such dials fail.
        let by_ip4 = errors.iter().filter(|(a, _)| !matches!(ip(a), Some(IpAddr::V6(_))));
        self.external.failed.extend(by_ip4.filter_map(|(address, _)| PathKind::of(address)));
        let now = self.clock.now();
        if let Some(state) = peer.and_then(|peer| self.peers.get_mut(&peer))
            && state.connections.values().all(|link| link.relayed)
        {
            let before = state.failed_punches.map_or(0, |(count, _)| count);
            state.failed_punches = Some((before.saturating_add(1), now));
        }
    }

    /// Infers the NAT type from the observed source ports of outbound connections, preferring IPv4,
    /// and announces any change.
    pub(super) fn detect_nat(&mut self) {
        let mut seen: [Vec<(PeerId, u16)>; 2] = Default::default();
        for (peer, state) in &self.peers {
            for link in state.connections.values().filter(|link| link.dialed && !link.punched) {
                if let (Some(ip), Some(port)) = (link.observed_ip, link.observed_port)
                    && discovery::scope(&ip.into()) == Scope::Global
                {
                    seen[usize::from(ip.is_ipv6())].push((*peer, port));
                }
            }
        }
        let is_ip6 = seen[0].is_empty();
        let is_meant = |address: &&Multiaddr| {
            ip(address).is_some_and(|ip| ip.is_ipv6() == is_ip6) && !discovery::is_relayed(address)
        };
        let own = self.swarm.listeners().filter(is_meant);
        let sockets: BTreeSet<u16> = own.filter_map(udp_port).collect();
        let nat = nat::mapping(&sockets, &seen[usize::from(is_ip6)]);
        if std::mem::replace(&mut self.external.nat, nat) != nat {
            tracing::debug!(?nat, "detected NAT type changed");
            self.announce();
        }
    }

    /// Returns the advertised addresses that a peer failed to reach.
    pub(super) fn doubtful(&self) -> Vec<Multiaddr> {
        self.external.inbound.failures().cloned().collect()
    }

    /// Returns the outbound traffic that the network permits.
    pub(super) fn egress(&self) -> Egress {
        let links = self.peers.values().flat_map(|peer| peer.connections.values());
        // An inbound TCP connection is no evidence about egress.
        let link = |link: &Link| Some((PathKind::of(&link.address)?, link.beat_quic, link.dialed));
        let links =
            links.filter_map(link).filter(|(kind, _, dialed)| *dialed || *kind == PathKind::Udp);
        let links: Vec<(PathKind, bool)> =
            links.map(|(kind, beat_quic, _)| (kind, beat_quic)).collect();
        nat::egress(&links, &self.external.failed)
    }

    /// Whether this node currently acts as a relay.
    pub(super) fn is_relay(&self) -> bool {
        let config = &self.config;
        let by_itself = config.preset.is_internet() && config.relay_when_public;
        config.roles.relay || by_itself && self.external.is_public
    }

    /// Records whether a peer is behind the same router that forwards a port to this node.
    pub(super) fn on_peer_address(&mut self, address: &Multiaddr) {
        let Some(theirs) = ip(address).filter(|_| !discovery::is_relayed(address)) else { return };
        let has_it = |own: &Multiaddr| !discovery::is_relayed(own) && ip(own) == Some(theirs);
        if self.swarm.external_addresses().any(has_it) && !self.swarm.listeners().any(has_it) {
            self.external.shared = Some(theirs);
        }
    }

    /// Whether all peers can reach this node directly. The node needs an IPv4 address, since many
    /// hosts have no IPv6. Also, no peer may be behind the same router, since few routers support
    /// hairpinning.
    fn is_reached_by_all(&self) -> bool {
        let is_partial = |ip: IpAddr| ip.is_ipv6() || Some(ip) == self.external.shared;
        let mut addresses = self.swarm.external_addresses();
        addresses.any(|address| self.is_open(address) && !ip(address).is_some_and(is_partial))
    }

    /// Opens the relay listeners that are due and closes those no longer needed.
    pub(super) fn listen_through_relays(&mut self) {
        let now = self.clock.now();
        let is_public = self.is_reached_by_all() || !self.config.preset.is_internet();
        let is_seeking = !is_public && self.relays.are_too_few();
        let interest = Interest {
            is_advertised: self.is_relay(),
            idle: self.relays.refusing().collect(),
            ..Interest::participant(if is_seeking { Interest::<PeerId>::FEW } else { 0 })
        };
        self.set_interest(planning::relay_subject(), Some(interest));
        for listener in self.relays.surplus(is_public) {
            self.swarm.remove_listener(listener);
        }
        for relay in self.relays.due(now, is_public) {
            match self.swarm.listen_on(relay.clone().with(Protocol::P2pCircuit)) {
                Ok(listener) => self.relays.on_listening(&relay, listener),
                Err(error) => {
                    tracing::warn!(%relay, %error, "failed to listen through the relay");
                    self.relays.on_refused(now, &relay);
                }
            }
        }
    }
}

/// Returns the UDP port of an address, if any.
pub(super) fn udp_port(address: &Multiaddr) -> Option<u16> {
    match address.iter().nth(1)? {
        Protocol::Udp(port) => Some(port),
        _ => None,
    }
}
