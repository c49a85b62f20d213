//! Passing news on, to the nearest connected members on a few rings.
//!
//! Rule 6 of the [roster](super).

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use aether_core::{PublicKey, Time, ring};

use super::{Exchange, Roster, Update, exchange::MAX_SENT};

/// The least time between two batches of news.
const BATCH_INTERVAL: Duration = Duration::from_millis(50);

/// The news that waits for the next batch, by the member that it is about.
#[derive(Debug, Default)]
pub(super) struct Updates {
    pub(super) pending: BTreeMap<PublicKey, News>,
    next_batch: Time,
}

#[derive(Debug)]
pub(super) struct News {
    update: Update,
    /// Whether the member's tags go with it.
    has_tags: bool,
    /// The peer that told it, and so needn't hear it.
    from: PublicKey,
}

impl Updates {
    /// Queues an update, in place of any about the same member. Beyond `max`, it is dropped.
    pub(super) fn push(&mut self, update: Update, from: PublicKey, max: usize) {
        let about = update.subject();
        let earlier = self.pending.remove(&about);
        if self.pending.len() < max.max(1) {
            let has_tags = earlier.is_some_and(|earlier| earlier.has_tags);
            self.pending.insert(about, News { update, has_tags, from });
        }
    }

    /// Sends a member's tags with the update that waits.
    pub(super) fn add_tags(&mut self, about: &PublicKey) {
        if let Some(news) = self.pending.get_mut(about) {
            news.has_tags = true;
        }
    }

    pub(super) fn due(&self) -> Option<Time> {
        (!self.pending.is_empty()).then_some(self.next_batch)
    }
}

impl Roster {
    pub(super) fn queue_news(&mut self, update: Update, from: PublicKey) {
        if self.comparisons.first_source != Some(from) || !matches!(update, Update::Card(_)) {
            self.updates.push(update, from, self.config.max_members);
        }
    }

    /// Sends the news that waits, if a batch is due.
    pub(super) fn spread_news(&mut self) {
        if self.updates.due().is_none_or(|due| due > self.now) {
            return;
        }
        self.updates.next_batch = self.now + BATCH_INTERVAL;
        let pending = mem::take(&mut self.updates.pending);
        for to in self.listeners() {
            let is_news = |news: &&News| {
                let is_own_card = matches!(&news.update, Update::Card(card) if card.peer() == to);
                news.from != to && !is_own_card
            };
            let news: Vec<&News> = pending.values().filter(is_news).collect();
            self.tell(to, &news);
        }
    }

    fn tell(&mut self, to: PublicKey, news: &[&News]) {
        for some in news.chunks(MAX_SENT) {
            let tagged = some.iter().filter(|news| news.has_tags).map(|news| news.update.subject());
            let tags = self.tag_lists(tagged);
            let updates = some.iter().map(|news| news.update.clone()).collect();
            self.send_exchange(to, Exchange { updates, tags, ..Exchange::default() });
        }
    }

    /// Returns the members that news goes to. A suspect may not pass it on, so the next one
    /// behind it is told too.
    fn listeners(&self) -> BTreeSet<PublicKey> {
        let mut near: Vec<_> = self.connected_members().collect();
        if near.is_empty() && !self.is_crowded() {
            near = self.members.iter().collect();
        }
        let mut listeners = BTreeSet::new();
        for side in ring::sides(0..self.config.retransmit.div_ceil(2).max(1) as usize) {
            near.sort_by_key(|(_, member)| self.place.distance(&member.place, side));
            for (key, member) in &near {
                listeners.insert(**key);
                if !member.is_suspected() {
                    break;
                }
            }
        }
        listeners
    }
}
