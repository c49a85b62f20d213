//! Suspicion, refutation and removal of failed members.
//!
//! Rules 3, 4 and 11 of the [roster](super).

use std::{mem, time::Duration};

use aether_core::{PublicKey, Time};

use super::{Card, Exchange, Output, Roster, Update, card::Version, exchange::MAX_SENT};

/// The most by which the number of members multiplies the suspicion timeout. News is passed on at
/// once, so a refutation takes little longer among thousands than among fifty.
const MAX_SCALE: u32 = 3;
/// A margin of one second is gone after this many seconds.
const MARGIN_DECAY: u32 = 8;

/// What remains of a removed member.
#[derive(Debug)]
pub(super) struct Tombstone {
    pub(super) version: Version,
    since: Time,
    leave_message: Option<Card>,
}

impl Tombstone {
    /// Whether the member was removed without a leave message, at `time` or later.
    pub(super) fn has_failed_since(&self, time: Time) -> bool {
        self.since >= time && self.leave_message.is_none()
    }
}

impl Roster {
    pub(super) fn suspect(&mut self, peer: PublicKey) {
        let Some(member) = self.members.get_mut(&peer) else { return };
        if member.suspect_since.is_some() {
            return;
        }
        member.suspect_since = Some(member.reported.unwrap_or(self.now));
        if member.reported.is_none() {
            member.suspicion_timeout = Duration::ZERO;
            let suspicion = Update::suspect(peer, member.card.version());
            self.queue_news(suspicion, self.me());
        }
        if self.connected.contains(&peer) {
            self.on_neighbour_lost(peer);
        }
    }

    fn suspicion_timeout(&self) -> Duration {
        // A newcomer may be one of hundreds that its seed has yet to answer.
        let scale = match self.comparisons.awaits_roster {
            true => MAX_SCALE,
            false => (self.members.len() + 1).ilog2().div_ceil(2).clamp(1, MAX_SCALE),
        };
        let usual = self.min_suspicion_timeout() * scale;
        let margin = self.margin_end.since(self.now) / MARGIN_DECAY;
        self.scaled(usual).max(usual + margin)
    }

    fn min_suspicion_timeout(&self) -> Duration {
        self.config.probe_interval * self.config.suspicion
    }

    /// Learns from a sign of life that has been awaited since `since`.
    pub(super) fn on_late_answer(&mut self, since: Time) {
        let delay = self.now.since(since).min(self.min_suspicion_timeout() * MAX_SCALE);
        self.margin_end = self.margin_end.max(self.now + 2 * delay * MARGIN_DECAY);
    }

    /// Removes the suspects whose time is up, and probes those that only others have suspected.
    pub(super) fn remove_dead(&mut self) {
        let timeout = self.suspicion_timeout();
        let mut gone = Vec::new();
        for (peer, member) in &mut self.members {
            let Some(since) = member.suspected_since() else { continue };
            // Our local health recovers as soon as we reach some peers again after a partition.
            // That must not shorten the timeout for the peers that we haven't reached yet.
            member.suspicion_timeout = member.suspicion_timeout.max(timeout);
            if self.now >= since + member.suspicion_timeout {
                gone.push((*peer, member.suspect_since.is_some()));
            }
        }
        for (peer, has_failed_probe) in gone {
            if !has_failed_probe {
                self.probe(peer);
            } else if let Some(member) = self.members.remove(&peer) {
                self.add_tombstone(peer, member.card.version(), None);
                self.outputs.push_back(Output::Left { peer, is_graceful: false });
            }
        }
    }

    pub(super) fn add_tombstone(
        &mut self,
        peer: PublicKey,
        version: Version,
        leave_message: Option<Card>,
    ) {
        if self.dead.len() >= self.config.max_dead {
            let oldest = self.dead.iter().min_by_key(|(_, dead)| dead.since);
            if let Some(oldest) = oldest.map(|(peer, _)| *peer) {
                self.dead.remove(&oldest);
            }
        }
        self.dead.insert(peer, Tombstone { version, since: self.now, leave_message });
        self.comparisons.changed = self.now;
        self.probes.retain(|_, probe| probe.target != peer);
    }

    /// Tells a peer that still lists a removed member why this node doesn't. The member refutes
    /// that if it is alive, and otherwise the peer removes it too.
    pub(super) fn tell_tombstone(&mut self, to: PublicKey, peer: PublicKey) {
        if let Some(dead) = self.dead.get(&peer).filter(|_| to != peer) {
            let leave_message = dead.leave_message.clone().map(Update::Card);
            self.replies.push(leave_message.unwrap_or(Update::suspect(peer, dead.version)));
        }
    }

    /// Sends the updates that correct what a peer has just said.
    pub(super) fn send_replies(&mut self, to: PublicKey) {
        let mut updates = mem::take(&mut self.replies);
        updates.truncate(MAX_SENT);
        if !updates.is_empty() {
            self.send_exchange(to, Exchange { updates, ..Exchange::default() });
        }
    }

    pub(super) fn on_suspect(&mut self, from: PublicKey, peer: PublicKey, version: Version) {
        if peer == self.me() {
            return self.on_suspected(version);
        }
        let is_near = self.is_near(&peer);
        let Some(member) = self.members.get_mut(&peer) else { return };
        if version < member.card.version() {
            self.replies.push(Update::Card(member.card.clone()));
        }
        if version != member.card.version() || member.is_suspected() {
            return;
        }
        member.reported = Some(self.now);
        member.suspicion_timeout = Duration::ZERO;
        self.queue_news(Update::suspect(peer, version), from);
        if is_near {
            self.probe_soon(peer);
        }
    }

    /// Refutes a suspicion of this node. A suspicion of a version later than our own card is bogus
    /// and is ignored, since refuting it would let an attacker exhaust our revision numbers.
    fn on_suspected(&mut self, version: Version) {
        let ours = self.card.version();
        if version == ours && !self.card.is_leaving() {
            self.revise_card(false, self.card.profile.clone());
            self.outputs.push_back(Output::Refuted);
        }
        if version <= ours {
            self.replies.push(Update::Card(self.card.clone()));
        }
    }

    /// Marks the sender as alive. A removed or unknown sender is told that it is suspected, so that
    /// it replies with a current card.
    pub(super) fn mark_alive(&mut self, from: PublicKey, has_sent_card: bool) {
        self.last_received = self.now;
        if let Some(member) = self.members.get_mut(&from) {
            member.hear(self.now);
        } else if self.members.len() < self.config.max_members {
            let dead = self.dead.get(&from);
            // The answer would be the same card again, without end.
            if dead.map_or(has_sent_card, |dead| dead.leave_message.is_some()) {
                return;
            }
            // An unknown sender is suspected at incarnation 0, so that any card it sends counts as
            // a refutation.
            let version = dead.map(|dead| dead.version).unwrap_or_default();
            self.send_hello(from, vec![Update::suspect(from, version)]);
        }
    }
}
