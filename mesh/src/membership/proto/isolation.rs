//! Noticing that this node was cut off, and not all the others down.
//!
//! Rule 10 of the [roster](super).

use std::{collections::BTreeMap, time::Duration};

use aether_core::{PublicKey, Time};

use super::{Exchange, Member, Roster, Update};

/// Neighbours count as lost together if they fail within this time.
const WINDOW: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// The neighbours that this node has failed to reach, and when.
    lost: BTreeMap<PublicKey, Time>,
    /// The last member that was heard from although it was suspected or removed.
    returned: Option<PublicKey>,
}

impl Roster {
    /// Whether this node has lost most of its neighbours at about the same time.
    pub(super) fn is_cut_off(&self) -> bool {
        self.isolation.lost.len() > self.max_connected / 2
    }

    /// Whether this node has lost so many neighbours that its roster proves nothing to others.
    pub(super) fn is_unsure(&self) -> bool {
        let recent = self.isolation.lost.values().filter(|at| self.now < **at + WINDOW);
        self.is_cut_off() || recent.count() > self.max_connected / 4
    }

    /// Records that a neighbour has failed a probe or a dial.
    pub(super) fn on_neighbour_lost(&mut self, peer: PublicKey) {
        if self.is_crowded() && !self.is_cut_off() {
            self.isolation.lost.retain(|_, at| self.now < *at + WINDOW);
            self.isolation.lost.entry(peer).or_insert(self.now);
        }
    }

    /// Records that a member has a newer card, or has answered a probe through others.
    pub(super) fn on_neighbour_found(&mut self, peer: &PublicKey) {
        self.isolation.lost.remove(peer);
    }

    /// Records a message, before it clears any suspicion.
    pub(super) fn note_sender(&mut self, from: PublicKey) {
        let is_suspected = self.members.get(&from).is_some_and(Member::is_suspected);
        if !self.is_cut_off() {
            self.on_neighbour_found(&from);
        } else if is_suspected || self.dead.contains_key(&from) {
            self.isolation.returned = Some(from);
        }
    }

    /// Withdraws what this node has concluded while it was cut off, if an exchange shows that the
    /// others went on without it.
    pub(super) fn review_isolation(&mut self, from: PublicKey, exchange: &Exchange) {
        if !self.is_cut_off() || exchange.is_unsure.is_some() {
            return;
        }
        let since = self.isolation.lost.values().min().copied().unwrap_or(self.now);
        let is_disproved = |update: &Update| {
            let dead = self.dead.get(&update.subject());
            matches!(update, Update::Card(_))
                && dead.is_some_and(|dead| dead.has_failed_since(since))
        };
        if self.isolation.returned == Some(from) || exchange.updates.iter().any(is_disproved) {
            self.isolation = Isolation::default();
            self.dead.retain(|_, dead| !dead.has_failed_since(since));
            self.members.values_mut().for_each(Member::acquit);
            self.probes.clear();
        }
    }
}
