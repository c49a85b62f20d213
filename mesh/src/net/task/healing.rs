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
    /// farewell. After a restart, those that said farewell count too.
    pub members: Vec<PeerId>,
}

impl Network {
    pub(super) fn heal(&mut self, now: Time) {
        if !self.healer.is_due(now) {
            return;
        }
        // The dialer keeps trying the seeds at which no node has answered yet.
        let is_missing = |peer: &PeerId| !self.is_in_reach(peer) && !self.dialer.is_banned(peer);
        let seeds = self.dialer.seeds().filter(|(peer, _)| peer.as_ref().is_some_and(is_missing));
        let seeds = seeds.map(|(_, dial)| dial).collect();
        let mut lost = self.lost_members(address_book::MAX_AGE);
        lost.retain(is_missing);
        let lost = self.healer.pick(lost).map(|peer| {
            let known =
                self.dialer.addresses(&peer).iter().chain(self.address_book.addresses(&peer));
            Dial::Peer(peer, known.filter(|address| self.is_routable(address)).cloned().collect())
        });
        for dial in self.healer.pick(seeds).into_iter().chain(lost) {
            self.start_dial(&dial, PeerCondition::DisconnectedAndNotDialing);
        }
    }

    pub(super) fn missing(&self) -> Missing {
        let own = self.own_addresses();
        let is_found = |(peer, dial): &(Option<PeerId>, Dial)| {
            peer.is_some_and(|peer| self.is_in_reach(&peer))
                || matches!(dial, Dial::Address(address) if own.contains(address))
        };
        let mut seeds = Vec::from_iter(self.dialer.seeds());
        if seeds.iter().any(is_found) {
            seeds.clear();
        }
        let seeds = seeds.into_iter().flat_map(|(_, dial)| dial.into_addresses());
        Missing { seeds: seeds.collect(), members: self.lost_members(REPORTED_FOR) }
    }

    /// Returns the lost members that were seen within `age`, the latest first.
    fn lost_members(&self, age: Duration) -> Vec<PeerId> {
        let mut lost = self.address_book.seen_within(age);
        lost.retain(|peer| self.healer.is_lost(peer) && !self.is_in_reach(peer));
        lost
    }

    fn is_in_reach(&self, peer: &PeerId) -> bool {
        self.peers.contains_key(peer) || self.healer.members().contains(peer)
    }
}
