//! Merging of updates received from other members.
//!
//! Rule 1 of the [roster](super).

use std::{sync::Arc, time::Duration};

use aether_core::{PublicKey, ring::Place};

use super::{Card, CardError, Member, Output, Roster, Update};

impl Roster {
    pub(super) fn on_update(&mut self, from: PublicKey, update: Update) {
        match update {
            Update::Card(card) => self.on_card(from, card),
            Update::Suspect { peer, life: incarnation, revision } => {
                self.on_suspect(from, PublicKey::from_bytes(peer.into()), (incarnation, revision));
            }
        }
    }

    fn on_card(&mut self, from: PublicKey, card: Card) {
        let peer = card.peer();
        let is_known = |known: &Member| card.version() <= known.card.version();
        if peer == self.me() || self.members.get(&peer).is_some_and(is_known) {
            return;
        }
        if self.dead.get(&peer).is_some_and(|dead| card.version() <= dead.version) {
            if !card.is_leaving() {
                self.tell_tombstone(from, peer);
            }
            return;
        }
        // Only newer cards are verified, so a repeated card costs no signature check.
        match (self.verify)(&card, &self.mesh) {
            Ok(()) if card.is_leaving() => self.on_leave_message(from, card),
            Ok(()) => self.list(from, card),
            // Don't penalize the sender: a later release may have higher limits.
            Err(CardError::TooLarge) => {}
            Err(CardError::Outdated) if peer == from => self.on_outdated(peer),
            // A card that is passed on may be from before its owner's upgrade.
            Err(CardError::Outdated) => {}
            Err(CardError::Forged(_)) => self.outputs.push_back(Output::Forged { from }),
        }
    }

    fn on_outdated(&mut self, peer: PublicKey) {
        if self.members.remove(&peer).is_some() {
            self.outputs.push_back(Output::Left { peer, is_graceful: false });
        }
        self.outputs.push_back(Output::Outdated { peer });
    }

    fn on_leave_message(&mut self, from: PublicKey, card: Card) {
        let peer = card.peer();
        self.add_tombstone(peer, card.version(), Some(card.clone()));
        if self.members.remove(&peer).is_some() {
            self.outputs.push_back(Output::Left { peer, is_graceful: true });
            self.queue_news(Update::Card(card), from);
        }
    }

    /// Adds a member, or replaces its card.
    fn list(&mut self, from: PublicKey, card: Card) {
        let peer = card.peer();
        if self.members.is_empty() {
            // There was no member to probe until now, so an overdue probe doesn't mean that the
            // timer fired late.
            self.next_probe = self.next_probe.max(self.now);
        }
        // A member that has restarted was suspected rightly.
        let same_run = self.members.get(&peer).filter(|known| known.card.life == card.life);
        if let Some(since) = same_run.and_then(Member::suspected_since) {
            self.on_late_answer(since);
        }
        let known = self.members.remove(&peer);
        if known.is_none() && self.members.len() >= self.config.max_members {
            return;
        }
        self.dead.remove(&peer);
        self.on_neighbour_found(&peer);
        let member = self.member(card.clone(), known.as_ref());
        if known.as_ref().is_some_and(|known| !known.tags.is_empty() && member.tags.is_empty()) {
            self.outputs.push_back(Output::Tags { peer, tags: Arc::default() });
        }
        self.members.insert(peer, member);
        self.comparisons.changed = self.now;
        self.comparisons.learned += 1;
        self.queue_news(Update::Card(card.clone()), from);
        let is_new_run = known.as_ref().is_none_or(|known| known.card.life != card.life);
        match known {
            None => self.outputs.push_back(Output::Joined(card)),
            // New tags have their own output.
            Some(known) if !is_new_run && known.card.profile == card.profile => {}
            Some(_) => self.outputs.push_back(Output::Updated(card)),
        }
    }

    /// Returns the state of a member with a new card. Its old tags count until the new ones arrive.
    fn member(&self, card: Card, known: Option<&Member>) -> Member {
        let has_none = card.names_tags(&[]);
        let is_same = known.is_some_and(|known| known.has_tags && known.card.has_tags_of(&card));
        let kept = known.filter(|_| !has_none).map(|known| Arc::clone(&known.tags));
        Member {
            latency: known.and_then(|known| known.latency),
            last_seen: self.now,
            suspect_since: None,
            suspicion_timeout: Duration::ZERO,
            reported: None,
            place: known.map_or_else(|| Place::of(&card.peer()), |known| known.place),
            tags: kept.unwrap_or_default(),
            has_tags: has_none || is_same,
            card,
        }
    }
}
