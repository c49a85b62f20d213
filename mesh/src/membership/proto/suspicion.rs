//! Suspicion, refutation and removal of failed members.
//!
//! Rules 3 and 4 of the [roster](super).

use std::time::Duration;

use aether_core::PublicKey;

use super::{Output, Roster, Update};

impl Roster {
    pub(super) fn suspect(&mut self, peer: PublicKey) {
        let now = self.now;
        let Some(member) = self.members.get_mut(&peer) else { return };
        if member.suspect_since.is_none() {
            member.suspect_since = Some(now);
            member.suspicion_timeout = Duration::ZERO;
            let (incarnation, revision) = (member.card.life, member.card.revision);
            let suspicion =
                Update::Suspect { peer: (*peer.as_bytes()).into(), life: incarnation, revision };
            self.updates.push(suspicion, self.config.max_members);
        }
    }

    fn suspicion_timeout(&self) -> Duration {
        let scale = (self.members.len() + 1).ilog2().max(1);
        self.scaled(self.config.probe_interval * self.config.suspicion * scale.div_ceil(2))
    }

    pub(super) fn remove_dead(&mut self) {
        let (now, timeout) = (self.now, self.suspicion_timeout());
        let mut gone = Vec::new();
        for (peer, member) in &mut self.members {
            let Some(since) = member.suspect_since else { continue };
            // Our local health recovers as soon as we reach some peers again after a partition.
            // That must not shorten the timeout for the peers that we haven't reached yet.
            member.suspicion_timeout = member.suspicion_timeout.max(timeout);
            if now >= since + member.suspicion_timeout {
                gone.push(*peer);
            }
        }
        for peer in gone {
            if let Some(member) = self.members.remove(&peer) {
                self.add_tombstone(peer, (member.card.life, member.card.revision));
                self.outputs.push_back(Output::Left { peer, farewell: false });
            }
        }
    }

    pub(super) fn add_tombstone(&mut self, peer: PublicKey, (incarnation, revision): (u64, u64)) {
        if self.dead.len() >= self.config.max_dead {
            let oldest = self.dead.iter().min_by_key(|(_, (_, _, since))| *since);
            if let Some(oldest) = oldest.map(|(peer, _)| *peer) {
                self.dead.remove(&oldest);
            }
        }
        self.dead.insert(peer, (incarnation, revision, self.now));
        self.probes.retain(|_, probe| probe.target != peer);
    }

    pub(super) fn on_suspect(&mut self, peer: PublicKey, incarnation: u64, revision: u64) {
        if peer == self.me() {
            self.on_suspected(incarnation, revision);
            return;
        }
        let Some(member) = self.members.get(&peer) else { return };
        let current = (member.card.life, member.card.revision) == (incarnation, revision);
        if current && !self.urgent.contains(&peer) && self.urgent.len() < self.config.max_members {
            self.urgent.push_back(peer);
        }
    }

    /// Refutes a suspicion of this node. A suspicion of a version later than our own card is bogus
    /// and is ignored, since refuting it would let an attacker exhaust our revision numbers.
    fn on_suspected(&mut self, incarnation: u64, revision: u64) {
        let ours = (self.card.life, self.card.revision);
        if (incarnation, revision) == ours && !self.card.is_leaving() {
            self.revise_card(false, self.card.profile.clone());
        } else if (incarnation, revision) < ours {
            self.updates.push(Update::Card(self.card.clone()), self.config.max_members);
        }
    }

    /// Marks the sender as alive. A removed or unknown sender is told that it is suspected, so that
    /// it replies with a current card.
    pub(super) fn mark_alive(&mut self, from: PublicKey) {
        self.last_received = self.now;
        if let Some(member) = self.members.get_mut(&from) {
            member.last_seen = self.now;
            member.suspect_since = None;
        } else if self.members.len() < self.config.max_members {
            // An unknown sender is suspected at incarnation 0, so that any card it sends counts as
            // a refutation.
            let (incarnation, revision, _) = self.dead.get(&from).copied().unwrap_or_default();
            let peer = (*from.as_bytes()).into();
            self.send_hello(from, vec![Update::Suspect { peer, life: incarnation, revision }]);
        }
    }
}
