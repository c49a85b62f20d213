//! Dialing the seeds and former members that the roster lacks, and reporting them.

use libp2p::swarm::dial_opts::PeerCondition;

use super::*;

/// For how long a former member counts as lost in reports. It is dialed for much longer.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);

/// The nodes that this node expects in its mesh, but doesn't find there. They are down, or the mesh
/// has split.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Missing {
    /// The seeds, if none of them is this node, a member or connected.
    pub seeds: Vec<Multiaddr>,
    /// The former members that this node was connected to within a day, and that went without
    /// leave message. After a restart, those that have sent one count too.
    pub members: Vec<PeerId>,
    /// The seeds and former members that have answered without the secret of this private mesh.
    pub outsiders: Vec<PeerId>,
}

impl Network {
    pub(super) fn heal(&mut self, now: Time) {
        let book = &self.address_book;
        let remembered = || book.remembered(address_book::MAX_AGE);
        for mut dial in self.planner.heal(now, remembered, |peer| book.addresses(peer).to_vec()) {
            if let Dial::Peer(peer, addresses) = &mut dial
                && !self.planner.contacts().is_seed(peer)
            {
                addresses.retain(|address| self.is_routable(address));
            }
            self.start_dial(&dial, PeerCondition::DisconnectedAndNotDialing);
        }
    }

    pub(super) fn missing(&self) -> Missing {
        let own = self.own_addresses();
        let is_found = |(peer, dial): &(Option<PeerId>, Dial)| {
            peer.is_some_and(|peer| self.planner.is_in_reach(&peer))
                || matches!(dial, Dial::Address(address) if own.contains(address))
        };
        let mut seeds = Vec::from_iter(self.planner.contacts().seeds());
        if seeds.iter().any(is_found) {
            seeds.clear();
        }
        let mut members = self.address_book.seen_within(REPORTED_FOR);
        members.retain(|peer| self.planner.is_lost(peer));
        Missing {
            seeds: seeds.into_iter().flat_map(|(_, dial)| addresses(dial)).collect(),
            members,
            outsiders: self.estranged(),
        }
    }
}

/// Returns the addresses of a dial, each with the peer id if there is one.
fn addresses(dial: Dial) -> Vec<Multiaddr> {
    match dial {
        Dial::Peer(peer, all) => all.into_iter().flat_map(|one| one.with_p2p(peer)).collect(),
        Dial::Address(address) => vec![address],
    }
}
