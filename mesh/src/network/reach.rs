//! Where others reach this node: which of its addresses it tells them, and when it takes them back.
//!
//! | address | is told |
//! |---|---|
//! | one of an interface, as far as the preset reaches | while the interface has it |
//! | a public one by IPv6 | likewise, but alone it makes no public node: home routers let nobody in |
//! | one that peers see | once a peer has reached it (AutoNAT v2, or unsolicited), until no peer sees it any more |
//! | one at a relay | while the relay keeps it |
//! | one that the user named | always |

use std::net::IpAddr;

use libp2p::{core::ConnectedPoint, kad, relay, swarm::DialError};

use super::*;
use crate::discovery::nat::{self, Way};

/// So many peers have to say that an address can't be reached before they are believed.
const WITNESSES: usize = 2;
/// Addresses of which it is remembered who couldn't reach them.
const MAX_DENIED: usize = 64;

/// Addresses that are told, beyond which no peer's word adds one.
const MAX_TOLD: usize = 8;

/// What is known of this node's own addresses.
#[derive(Debug, Default)]
pub(super) struct Reached {
    /// Whether others reach this node without a relay.
    is_public: bool,
    /// Who couldn't reach an address.
    denied: BTreeMap<Multiaddr, BTreeSet<PeerId>>,
    /// What peers show of the NAT before this node.
    nat: Reachability,
    /// By what dials to public addresses failed since the network changed.
    failed: BTreeSet<Way>,
}

impl Network {
    pub(super) fn on_listening(&mut self, address: Multiaddr) {
        tracing::info!(%address, "listening");
        let is_guarded =
            self.config.preset.is_internet() && matches!(ip(&address), Some(IpAddr::V6(_)));
        if self.is_useful(&address) && !discovery::is_relayed(&address) && !is_guarded {
            self.swarm.add_external_address(address.clone());
        }
        if !discovery::is_relayed(&address) {
            self.reached.failed.clear();
        }
        self.on_new_network();
    }

    /// An interface has lost an address.
    pub(super) fn on_unlistened(&mut self, address: &Multiaddr) {
        tracing::info!(%address, "no longer listening");
        if !self.config.external.contains(address) {
            self.swarm.remove_external_address(address);
        }
        if !discovery::is_relayed(address) {
            for peer in self.peers.keys().copied().collect::<Vec<_>>() {
                self.probe(peer, |_| true);
            }
        }
        self.on_new_network();
    }

    /// What failed before may be possible now.
    fn on_new_network(&mut self) {
        self.dialer.try_again();
        self.relays.try_again();
        self.on_addresses();
    }

    /// A peer has tried to reach an address of this node.
    pub(super) fn on_tested(&mut self, by: PeerId, address: &Multiaddr, is_reached: bool) {
        // Whoever came from outside by itself is a better witness than those who say they couldn't.
        let links = self.peers.values().flat_map(|peer| peer.connections.values());
        let comes_from_outside = |link: &Link| {
            !link.dialed && !link.relayed && discovery::reach(&link.address) == Reach::Global
        };
        let is_reached = is_reached || links.into_iter().any(comes_from_outside);
        let denied = &mut self.reached.denied;
        if is_reached || !denied.contains_key(address) && denied.len() >= MAX_DENIED {
            denied.remove(address);
            return;
        }
        let witnesses = denied.entry(address.clone()).or_default();
        witnesses.insert(by);
        if witnesses.len() >= WITNESSES && !self.config.external.contains(address) {
            denied.remove(address);
            tracing::warn!(%address, "others can't reach this address: a firewall may be closed");
            self.swarm.remove_external_address(address);
            self.on_addresses();
        }
    }

    /// A peer came in unsolicited, and says that it dialed this address. AutoNAT asks only peers
    /// that a node has dialed itself, so a mesh's first node has no other way to learn the address
    /// that a cloud or a router forwards to it.
    pub(super) fn on_reached_at(&mut self, address: Multiaddr) {
        let address = discovery::split_peer(address).0;
        let Some(seen) = ip(&address) else { return };
        let is_alike = |own: &&Multiaddr| {
            ip(own).is_some_and(|ip| ip.is_ipv4() == seen.is_ipv4())
                && own.iter().skip(1).eq(address.iter().skip(1))
        };
        let alike: Vec<&Multiaddr> = self.swarm.listeners().filter(is_alike).collect();
        let is_forwarded = !alike.is_empty() && !alike.iter().any(|own| self.is_useful(own));
        let told: Vec<&Multiaddr> = self.swarm.external_addresses().collect();
        let is_new = told.len() < MAX_TOLD && !told.contains(&&address);
        if is_new && self.is_useful(&address) && (is_forwarded || alike.contains(&&address)) {
            self.swarm.add_external_address(address);
            self.on_addresses();
        }
    }

    /// Takes those addresses back under which no peer sees this node any more, as others do.
    pub(super) fn forget_outdated(&mut self) {
        let links = self.peers.values().flat_map(|peer| peer.connections.values());
        // A peer on the same network sees a private one, which says nothing of the others.
        let seen: BTreeSet<IpAddr> = links
            .filter_map(|link| link.seen_as)
            .filter(|ip| discovery::reach(&(*ip).into()) == Reach::Global)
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
            tracing::info!(%address, "others see this node elsewhere now");
            self.swarm.remove_external_address(address);
        }
        if !outdated.is_empty() {
            self.on_addresses();
        }
    }

    /// The node's addresses may have changed: tells others, and does for them what it can.
    ///
    /// On the Internet a node that is reached without a relay answers Kademlia's questions, and
    /// relays for others unless it was told not to. It isn't libp2p's own rule, by which an address
    /// at a relay would do, too.
    pub(super) fn on_addresses(&mut self) {
        let is_direct = |a: &Multiaddr| self.is_useful(a) && !discovery::is_relayed(a);
        let is_public = self.swarm.external_addresses().any(is_direct);
        if is_public != self.reached.is_public {
            self.reached.is_public = is_public;
            self.serve_as_public(is_public);
        }
        self.announce();
    }

    fn serve_as_public(&mut self, is_public: bool) {
        if !self.config.preset.is_internet() {
            return;
        }
        let relays = self.relays_for_others();
        let behaviour = self.swarm.behaviour_mut();
        let mode = if is_public { kad::Mode::Server } else { kad::Mode::Client };
        behaviour.kad.set_mode(Some(mode));
        if let Some(relay) = behaviour.relay.as_mut() {
            let status = if relays { relay::Status::Enable } else { relay::Status::Disable };
            relay.set_status(Some(status));
        }
        tracing::info!(
            is_public,
            relays,
            "others reach this node {}",
            match is_public {
                true => "directly",
                false => "through relays alone",
            }
        );
    }

    /// Whether others reach this node without a relay.
    pub(super) const fn is_public(&self) -> bool {
        self.reached.is_public
    }

    /// Whether others get through to this node; nothing where no NAT is to be expected.
    pub(super) fn reachability(&self) -> Option<Reachability> {
        let nat = if self.is_public() { Reachability::Public } else { self.reached.nat };
        self.config.preset.is_internet().then_some(nat)
    }

    /// What is to be known of a new connection.
    pub(super) fn link(&self, peer: &PeerId, endpoint: &ConnectedPoint) -> Link {
        let address = endpoint.get_remote_address().clone();
        let through = match endpoint {
            ConnectedPoint::Dialer { address, .. } => address,
            ConnectedPoint::Listener { local_addr, .. } => local_addr,
        };
        // All that is known of a peer is dialed at once, QUIC a quarter of a second ahead.
        let is_tcp = matches!(Way::of(&address), Some(Way::Tcp | Way::Https));
        let known = self.dialer.addresses(peer).iter();
        let has_quic = known.map(Way::of).any(|way| way == Some(Way::Udp));
        // Nobody else gets in unasked. What this node dials itself, DCUtR tells.
        let is_replaced = |state: &Peer| state.connections.values().any(|link| link.relayed);
        let was_relayed = self.peers.get(peer).is_some_and(is_replaced);
        let is_inward = !endpoint.is_dialer() && !endpoint.is_relayed();
        let is_from_outside = self.config.preset.is_internet() && self.is_useful(&address);
        Link {
            unsolicited: is_inward
                && is_from_outside
                && !was_relayed
                && !self.dialer.may_have_dialed(peer),
            probed: None,
            relay: discovery::relay(through),
            punched: is_inward && was_relayed && !self.is_public(),
            was_faster: endpoint.is_dialer() && is_tcp && has_quic,
            dialed: endpoint.is_dialer(),
            relayed: endpoint.is_relayed(),
            since: self.clock.now(),
            seen_as: None,
            seen_port: None,
            address,
        }
    }

    /// Hole punching has made a connection.
    pub(super) fn on_punched(&mut self, peer: PeerId, connection: ConnectionId) {
        let state = self.peers.get_mut(&peer);
        if let Some(link) = state.and_then(|state| state.connections.get_mut(&connection)) {
            tracing::debug!(%peer, "reached without the relay from now on");
            link.punched = true;
        }
    }

    /// Notes what a failed dial shows. A peer that is reached through a relay is dialed by hole
    /// punching alone.
    pub(super) fn on_unreached(&mut self, peer: Option<PeerId>, error: &DialError) {
        let DialError::Transport(errors) = error else { return };
        // Where there is no IPv6, all that is dialed by it fails.
        let by_ip4 = errors.iter().filter(|(a, _)| !matches!(ip(a), Some(IpAddr::V6(_))));
        self.reached.failed.extend(by_ip4.filter_map(|(address, _)| Way::of(address)));
        let now = self.clock.now();
        if let Some(state) = peer.and_then(|peer| self.peers.get_mut(&peer))
            && state.connections.values().all(|link| link.relayed)
        {
            let before = state.failed_punches.map_or(0, |(count, _)| count);
            state.failed_punches = Some((before.saturating_add(1), now));
        }
    }

    /// Looks at the ports that peers see this node's own connections come from, by IPv4 if there
    /// are some, and tells others what that shows.
    pub(super) fn look_at_nat(&mut self) {
        let mut seen: [Vec<(PeerId, u16)>; 2] = Default::default();
        for (peer, state) in &self.peers {
            for link in state.connections.values().filter(|link| link.dialed && !link.punched) {
                if let (Some(ip), Some(port)) = (link.seen_as, link.seen_port)
                    && discovery::reach(&ip.into()) == Reach::Global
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
        if std::mem::replace(&mut self.reached.nat, nat) != nat {
            tracing::debug!(?nat, "others see where this node's connections come from");
            self.announce();
        }
    }

    /// Addresses that are told to others, though one couldn't reach them.
    pub(super) fn doubtful(&self) -> Vec<Multiaddr> {
        let told = self.swarm.external_addresses();
        told.filter(|address| self.reached.denied.contains_key(address)).cloned().collect()
    }

    /// What the network lets out.
    pub(super) fn outward(&self) -> Outward {
        let links = self.peers.values().flat_map(|peer| peer.connections.values());
        // Who came in by TCP shows nothing of the way out.
        let link = |link: &Link| Some((Way::of(&link.address)?, link.was_faster, link.dialed));
        let links = links.filter_map(link).filter(|(way, _, dialed)| *dialed || *way == Way::Udp);
        let links: Vec<(Way, bool)> = links.map(|(way, was_faster, _)| (way, was_faster)).collect();
        nat::outward(&links, &self.reached.failed)
    }

    /// Whether this node relays for others now.
    pub(super) fn relays_for_others(&self) -> bool {
        let config = &self.config;
        let by_itself = config.preset.is_internet() && config.relay_when_public;
        config.roles.relay || by_itself && self.reached.is_public
    }

    /// Whether others reach this node by IPv4 without a relay. One that is reached by IPv6 alone
    /// needs relays all the same: many hosts have no IPv6.
    fn is_public_to_all(&self) -> bool {
        let mut addresses = self.swarm.external_addresses();
        let is_ip6 = |address: &Multiaddr| matches!(ip(address), Some(IpAddr::V6(_)));
        addresses.any(|a| self.is_useful(a) && !discovery::is_relayed(a) && !is_ip6(a))
    }

    /// Listens through relays where that is due, and no longer where it isn't needed.
    pub(super) fn listen_through_relays(&mut self) {
        let now = self.clock.now();
        let is_public = self.is_public_to_all() || !self.config.preset.is_internet();
        for listener in self.relays.surplus(is_public) {
            self.swarm.remove_listener(listener);
        }
        for relay in self.relays.due(now, is_public) {
            match self.swarm.listen_on(relay.clone().with(Protocol::P2pCircuit)) {
                Ok(listener) => self.relays.begun(&relay, listener),
                Err(error) => {
                    tracing::warn!(%relay, %error, "can't listen through the relay");
                    self.relays.refused(now, &relay);
                }
            }
        }
    }
}

/// The port, if it is one of UDP.
pub(super) fn udp_port(address: &Multiaddr) -> Option<u16> {
    match address.iter().nth(1)? {
        Protocol::Udp(port) => Some(port),
        _ => None,
    }
}

/// The address that a multiaddress begins with.
pub(super) fn ip(address: &Multiaddr) -> Option<IpAddr> {
    match address.iter().next()? {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.into()),
        _ => None,
    }
}
