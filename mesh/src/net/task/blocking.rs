//! Blocked peers: temporary bans for misbehaviour, and blocks set by the user.

use super::*;

/// Maximum peers that the user can block.
const MAX_BLOCKED: usize = 4096;

impl Network {
    pub(super) fn penalize(&mut self, peer: PublicKey, fault: Fault) {
        self.metrics.fault(fault);
        self.budget.handle(self.clock.now(), budget::Input::Fault { peer, fault });
        self.drain_budget();
    }

    pub(super) fn drain_budget(&mut self) {
        while let Some(output) = self.budget.poll_output() {
            match output {
                budget::Output::Ban { peer, fault } => {
                    tracing::warn!(peer = %peer_id(&peer), %fault, "banned a misbehaving peer");
                    self.metrics.bans.inc();
                    self.deny_peer(peer_id(&peer));
                }
                budget::Output::Pardon { peer } => {
                    if !self.blocked.contains(&peer_id(&peer)) {
                        self.allow_peer(peer_id(&peer));
                    }
                }
            }
        }
    }

    /// Disconnects and refuses a peer until unblocked. Returns false if the block list is full.
    pub(super) fn block(&mut self, peer: PeerId) -> bool {
        let fits = self.blocked.len() < MAX_BLOCKED || self.blocked.contains(&peer);
        if fits && self.blocked.insert(peer) {
            tracing::info!(%peer, "blocked");
            self.deny_peer(peer);
        }
        fits
    }

    pub(super) fn unblock(&mut self, peer: PeerId) {
        if self.blocked.remove(&peer) {
            tracing::info!(%peer, "unblocked");
            let is_banned = public_key(&peer).is_some_and(|key| self.budget.is_banned(&key));
            if !is_banned {
                self.allow_peer(peer);
            }
        }
    }

    fn deny_peer(&mut self, peer: PeerId) {
        self.planner.contacts_mut().ban(peer);
        self.swarm.behaviour_mut().guards.blocked.block_peer(peer);
    }

    fn allow_peer(&mut self, peer: PeerId) {
        self.planner.contacts_mut().unban(&peer);
        self.swarm.behaviour_mut().guards.blocked.unblock_peer(peer);
    }
}
