//! The queue of updates to piggyback on outgoing messages.

use std::collections::BTreeMap;

use aether_core::PublicKey;

use super::Update;

/// For this many passes over the members after a change, each ping carries a random card.
const ROUNDS_AFTER_CHANGE: usize = 8;
/// Later, one in this many does. A card is many times the size of a ping.
const PINGS_PER_CARD: usize = 8;

/// Pending updates, at most one per member, with their transmission counts.
#[derive(Debug, Default)]
pub(super) struct Updates {
    pending: BTreeMap<PublicKey, (u32, Update)>,
    /// The number of pings since the last update was queued.
    quiet_pings: usize,
}

impl Updates {
    /// Queues an update, replacing any for the same member. Beyond `max` updates, the most
    /// transmitted one is dropped.
    pub(super) fn push(&mut self, update: Update, max: usize) {
        let about = match &update {
            Update::Card(card) => card.peer(),
            Update::Suspect { peer, .. } => PublicKey::from_bytes((*peer).into()),
        };
        self.pending.insert(about, (0, update));
        self.quiet_pings = 0;
        if self.pending.len() > max.max(1) {
            let most = self.pending.iter().max_by_key(|(_, (sent, _))| *sent);
            if let Some(most) = most.map(|(about, _)| *about) {
                self.pending.remove(&most);
            }
        }
    }

    /// Counts a ping, and returns whether it should carry a random card.
    pub(super) const fn is_card_due(&mut self, members: usize) -> bool {
        self.quiet_pings = self.quiet_pings.saturating_add(1);
        self.quiet_pings <= ROUNDS_AFTER_CHANGE * members
            || self.quiet_pings.is_multiple_of(PINGS_PER_CARD)
    }

    /// Returns the `count` least transmitted updates. Each is dropped after `limit` sends.
    pub(super) fn take(&mut self, count: usize, limit: u32) -> Vec<Update> {
        let mut order: Vec<(u32, PublicKey)> =
            self.pending.iter().map(|(about, (sent, _))| (*sent, *about)).collect();
        order.sort_unstable();
        let mut taken = Vec::new();
        for (_, about) in order.into_iter().take(count) {
            let Some((sent, update)) = self.pending.get_mut(&about) else { continue };
            taken.push(update.clone());
            *sent += 1;
            if *sent >= limit {
                self.pending.remove(&about);
            }
        }
        taken
    }
}
