//! Peers that have only stock gossipsub, and so can't repair a gap.
//!
//! A node's gossip mesh has at most three peers, which suffices only with repair. So a stock peer
//! is one of gossipsub's *explicit* peers, to which every message of its topics is forwarded.

use super::*;

impl Network {
    pub(super) fn set_stock(&mut self, peer: PeerId, is_stock: bool) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.is_stock = is_stock && !state.linked;
        let gossip = &mut self.swarm.behaviour_mut().gossip;
        match state.is_stock {
            true => gossip.add_explicit_peer(&peer),
            false => gossip.remove_explicit_peer(&peer),
        }
    }

    /// Takes subscribers that don't identify themselves for stock peers.
    pub(super) fn find_stock_peers(&mut self, now: Time) {
        let is_unidentified = |state: &Peer| {
            let has_settled = state.connections.values().all(|link| now >= link.since + SETTLE);
            has_settled && !state.linked && !state.is_stock && !state.topics.is_empty()
        };
        let found = self.peers.iter().filter(|(_, state)| is_unidentified(state));
        for peer in found.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.set_stock(peer, true);
        }
    }

    /// Gossips an envelope that gossip has failed to bring here, if a stock peer needs it.
    pub(super) fn pass_to_stock_peers(&mut self, topic: TopicId, envelope: &[u8]) {
        if !self.peers.values().any(|peer| peer.is_stock && peer.topics.contains(&topic)) {
            return;
        }
        let hash = TopicHash::from_raw(topic.gossip_name());
        if let Err(error) = self.swarm.behaviour_mut().gossip.publish(hash, envelope) {
            tracing::debug!(%error, ?topic, "failed to pass a repaired envelope to stock peers");
        }
    }
}
