//! The connections to nodes outside a private mesh.

use super::*;

impl Network {
    /// Disconnects the peers whose standing may have changed, so that a new proof decides.
    pub(super) fn close_outdated(&mut self) {
        for peer in self.gate.outdated() {
            tracing::debug!(%peer, "closing all connections: the peer must prove the secret again");
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }

    /// Acts on a change of the secret. `peers` are the members that came with it.
    pub(super) fn on_terms(&mut self, peers: Vec<Multiaddr>) {
        self.close_outdated();
        self.on_introduced(peers);
        self.planner.contacts_mut().reset_backoff();
    }

    /// Dials the members through which the machine has joined, at any address that they have given.
    pub(super) fn on_introduced(&mut self, members: Vec<Multiaddr>) {
        for (address, peer) in members.iter().rev().cloned().map(discovery::split_peer) {
            if let Some(peer) = peer {
                self.planner.contacts_mut().add_address(peer, address);
            }
        }
        self.introduced = members;
    }

    /// Handles an outsider's connection. If a ticket has led to it, then from now on it is dialed
    /// only while something is shared with it.
    pub(super) fn on_outsider(&mut self, peer: PeerId) {
        self.planner.on_outsider(peer);
        let Config { seeds, relays, rendezvous, .. } = &self.config;
        let mut configured = seeds.iter().chain(relays).chain(rendezvous).cloned();
        if !configured.any(|address| discovery::split_peer(address).1 == Some(peer)) {
            self.planner.contacts_mut().remove_seeds_of(&peer);
        }
    }

    /// Forgets the addresses of an outsider that this node has no reason to dial.
    pub(super) fn on_outsider_gone(&mut self, peer: &PeerId) {
        let is_needed = self.gate.is_contact(peer)
            || self.planner.contacts().is_seed(peer)
            || !self.address_book.addresses(peer).is_empty();
        if !is_needed {
            self.planner.contacts_mut().forget(peer);
        }
    }

    /// Warns of a seed that has this mesh's id, but not its secret.
    pub(super) fn check_outside_seed(&mut self, peer: PeerId) {
        let links = self.peers.get(&peer).into_iter().flat_map(|peer| peer.connections.values());
        let dialed = links.map(|link| discovery::split_peer(link.address.clone()).0);
        let dialed: Vec<Multiaddr> = dialed.collect();
        let is_this = |seed: &Multiaddr| match discovery::split_peer(seed.clone()) {
            (_, Some(named)) => named == peer,
            (bare, None) => dialed.contains(&bare),
        };
        let is_seed = self.config.seeds.iter().any(is_this);
        let is_relay = self.config.relays.iter().any(is_this);
        if is_seed && !is_relay && self.outside_seeds.insert(peer) {
            tracing::warn!(
                "seed {peer} is not in this node's private mesh: to join its mesh, run `aether \
                 mesh invite` there, and paste the printed line here"
            );
        }
    }

    pub(super) fn on_wanted(&mut self, wanted: Wanted) {
        for (peer, address) in &wanted.addresses {
            self.planner.contacts_mut().add_address(*peer, address.clone());
        }
        self.wanted = wanted;
        self.require_peers();
    }

    /// Returns the connected outsiders with which this node shares any of these subjects.
    pub(super) fn outside_partners(
        &self,
        is_asked: impl Fn(&Subject) -> bool,
    ) -> impl Iterator<Item = PeerId> {
        let asked = self.wanted.peers.iter().filter(move |(subject, _)| is_asked(subject));
        asked.flat_map(|(_, peers)| peers).filter(|peer| self.peers.contains_key(peer)).copied()
    }

    /// Returns the seeds and former members that have answered without this node's secret.
    pub(super) fn estranged(&self) -> Vec<PeerId> {
        let former = self.address_book.seen_within(Duration::MAX);
        let all: BTreeSet<_> = self.outside_seeds.iter().copied().chain(former).collect();
        all.into_iter().filter(|peer| self.gate.has_failed(peer)).collect()
    }

    /// Whether no member is connected.
    pub(super) fn is_alone(&self) -> bool {
        self.peers.values().all(|peer| peer.is_outsider)
    }
}
