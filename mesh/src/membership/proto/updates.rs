//! The queue of updates to piggyback on outgoing messages.

use std::collections::BTreeMap;

use aether_core::PublicKey;

use super::Update;

/// Pending updates, at most one per member, with their transmission counts.
#[derive(Debug, Default)]
pub(super) struct Updates {
    pending: BTreeMap<PublicKey, (u32, Update)>,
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
        if self.pending.len() > max.max(1) {
            let most = self.pending.iter().max_by_key(|(_, (sent, _))| *sent);
            if let Some(most) = most.map(|(about, _)| *about) {
                self.pending.remove(&most);
            }
        }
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
