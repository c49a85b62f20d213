//! Membership cards: what this node advertises about itself, and how it reacts to what peers
//! advertise.

use libp2p::PeerId;

use super::*;

/// Maximum peers whose incarnation is tracked.
const MAX_INCARNATIONS: usize = 4096;

/// After this node closes all connections to a peer, it waits this long for the peer to reconnect
/// before dialing it.
const REDIAL_DELAY: Duration = Duration::from_secs(3);

impl Network {
    /// Sends this node's current profile to the membership driver, which advertises it.
    pub(super) fn announce(&mut self) {
        let addresses = self.own_addresses();
        let admits = self.admission.as_ref().is_some_and(|admission| admission.status().admits);
        let roles = self.roles().names().into_iter();
        let profile = roster::Profile {
            addresses: addresses.iter().map(ToString::to_string).collect(),
            agent: self.config.agent.clone(),
            roles: roles.chain(admits.then(|| ADMIN_ROLE.to_owned())).collect(),
            is_symmetric: match self.reachability() {
                None | Some(Reachability::Unknown) => None,
                Some(reachability) => Some(reachability == Reachability::Symmetric),
            },
        };
        self.to_roster.send(RosterEvent::Profile(profile));
        self.addresses.send_if_modified(|old| std::mem::replace(old, addresses) != *old);
    }

    pub(super) fn roles(&self) -> Roles {
        let is_volunteer = self.is_public() && self.config.preset.is_internet();
        let rendezvous = self.config.roles.rendezvous || is_volunteer;
        Roles { relay: self.is_relay(), rendezvous }
    }

    /// Returns the addresses to advertise, confirmed ones first.
    pub(super) fn own_addresses(&self) -> Vec<Multiaddr> {
        let mut addresses: Vec<Multiaddr> = Vec::new();
        for address in self.swarm.external_addresses().chain(self.swarm.listeners()) {
            let bare = discovery::split_peer(address.clone()).0;
            if self.is_routable(&bare) && !addresses.contains(&bare) {
                addresses.push(bare);
            }
        }
        addresses
    }

    /// Whether an address is meaningful to peers under this node's preset.
    pub(super) fn is_routable(&self, address: &Multiaddr) -> bool {
        let least = match self.config.preset {
            Preset::Local => Scope::Machine,
            Preset::Lan => Scope::Local,
            Preset::Internet | Preset::Closed => Scope::Global,
        };
        discovery::scope(address) >= least
    }

    pub(super) fn on_roster(&mut self, change: RosterChange) {
        match change {
            RosterChange::Card { peer, incarnation, addresses, admits } => {
                if let Some(admission) = self.admission.as_ref().filter(|_| admits) {
                    admission.on_admin_announced(peer);
                }
                self.on_card(peer, &addresses);
                self.on_incarnation(peer_id(&peer), incarnation);
            }
            RosterChange::Outdated { peer } => self.refuse_outdated(peer_id(&peer)),
            RosterChange::Tags { peer, tags } => self.planner.on_tags(&peer_id(&peer), tags),
            RosterChange::Left { peer, is_graceful } => {
                self.gate.set_listed(peer_id(&peer), false);
                self.planner.on_left(peer_id(&peer), is_graceful);
                self.remove_route(&peer_id(&peer));
            }
        }
    }

    fn on_card(&mut self, key: PublicKey, addresses: &[String]) {
        let peer = peer_id(&key);
        self.outdated.remove(&peer);
        let addresses = addresses.iter().filter_map(|address| address.parse().ok());
        let mut addresses = discovery::one_per_relay(addresses);
        addresses.retain(|address| self.is_routable(address));
        for address in &addresses {
            self.on_peer_address(address);
            self.planner.contacts_mut().add_address(peer, address.clone());
        }
        self.gate.set_listed(peer, true);
        let is_new = self.planner.on_listed(self.clock.now(), peer, key);
        self.add_route(peer, addresses, is_new);
    }

    /// Forces a restarted peer to reconnect. After a crash, the peer reconnects before QUIC times
    /// out its old connection, and would otherwise never receive our subscriptions.
    fn on_incarnation(&mut self, peer: PeerId, incarnation: u64) {
        let before = self.incarnations.insert(peer, incarnation);
        if self.incarnations.len() > MAX_INCARNATIONS {
            self.incarnations.pop_first();
        }
        let restarted = before.is_some_and(|before| before < incarnation);
        let connections = self.peers.get(&peer).map_or(0, |peer| peer.connections.len());
        if restarted && connections > 1 {
            self.reset_peer(peer, "the peer restarted");
        }
    }

    /// Closes all connections to a peer and lets the peer redial. Gossipsub sends subscriptions
    /// only on the first connection to a peer, so a stale connection at either end suppresses them.
    /// If this node redialed, the dial could arrive before the peer has noticed the close, and
    /// wouldn't count as the first connection there.
    pub(super) fn reset_peer(&mut self, peer: PeerId, why: &str) {
        tracing::debug!(%peer, why, "closing all connections to reset the peer's state");
        let _ = self.swarm.disconnect_peer_id(peer);
        self.planner.contacts_mut().defer(peer, self.clock.now() + REDIAL_DELAY);
    }
}
