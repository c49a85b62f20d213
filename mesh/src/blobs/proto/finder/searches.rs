//! Searches started by this node.
//!
//! Rules 1, 2, 4 and 7 of the [finder](super).

use std::collections::BTreeSet;

use aether_core::{BlobId, PublicKey, Time};
use rand_chacha::rand_core::Rng as _;

use super::{Finder, MAX_ENOUGH, MAX_IDS, Output, QueryMessage, QueryReply, slots};

/// Maximum number of replies processed per query.
const MAX_ANSWERS: usize = 256;

/// A search for the holders of one blob.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) until: Time,
    enough: u8,
    /// The holders already reported. The size limit is proportional to that of the holder cache.
    reported: BTreeSet<PublicKey>,
    next_find: Time,
}

/// A published query that is collecting replies.
#[derive(Debug)]
pub(super) struct Round {
    ids: Vec<BlobId>,
    enough: u8,
    /// The number of holders found for each blob, in the order of `ids`.
    counts: Vec<u32>,
    answered: BTreeSet<PublicKey>,
    is_enough: bool,
    /// The time by which all holders will have replied. Until then, surplus replies need to be
    /// suppressed.
    slots_end: Time,
    pub(super) end: Time,
}

impl Finder {
    pub(super) fn search(&mut self, id: BlobId, enough: u8) {
        let until = self.now + self.config.patience;
        let enough = enough.clamp(1, MAX_ENOUGH);
        if !self.searches.contains_key(&id) && self.searches.len() >= self.config.max_searches {
            self.stats.ignored += 1;
            return;
        }
        let now = self.now;
        let fresh = || Search { until, enough, reported: BTreeSet::new(), next_find: now };
        let search = self.searches.entry(id).or_insert_with(fresh);
        (search.until, search.enough) = (until, enough);
        let mut reported = 0;
        for (peer, preferred) in self.holders.get(&id, now) {
            if search.reported.insert(peer) {
                reported += 1;
                self.outputs.push_back(Output::Found { id, peer, preferred });
            }
        }
        if reported >= usize::from(enough) {
            return;
        }
        if search.next_find <= now {
            search.next_find = now + self.config.find_interval;
            self.outputs.push_back(Output::Find { id });
        }
        if self.wanted.is_empty() {
            self.next_query = self.next_query.max(now + self.config.batch);
        }
        if !self.wanted.contains(&id) {
            self.wanted.push(id);
        }
    }

    pub(super) fn on_hint(&mut self, id: BlobId, peer: PublicKey) {
        if peer != self.me {
            self.holders.insert(id, peer, true, self.now, &self.config);
            self.report_holder(id, peer, true);
        }
    }

    fn report_holder(&mut self, id: BlobId, peer: PublicKey, preferred: bool) {
        if let Some(search) = self.searches.get_mut(&id) {
            if search.reported.len() < self.config.max_holders * 4 {
                search.reported.insert(peer);
            }
            self.outputs.push_back(Output::Found { id, peer, preferred });
        }
    }

    pub(super) fn publish_if_due(&mut self) {
        if self.wanted.is_empty() || self.now < self.next_query {
            return;
        }
        let ids: Vec<BlobId> = self.wanted.drain(..self.wanted.len().min(MAX_IDS)).collect();
        let of = |id: &BlobId| self.searches.get(id).map_or(1, |search| search.enough);
        let enough = ids.iter().map(of).max().unwrap_or(1);
        let nonce = self.rng.next_u64();
        self.next_query = self.now + self.config.look_interval;
        let slots_end = self.now + self.config.slot * slots(self.nodes, enough);
        let round = Round {
            counts: vec![0; ids.len()],
            ids: ids.clone(),
            enough,
            answered: BTreeSet::new(),
            is_enough: false,
            slots_end,
            end: slots_end + self.config.slot * 4,
        };
        self.rounds.insert(nonce, round);
        self.stats.looks += 1;
        let message = QueryMessage::Look { nonce, ids, enough };
        self.outputs.push_back(Output::Publish(message.encode().into()));
    }

    pub(super) fn on_reply(&mut self, from: PublicKey, reply: QueryReply) {
        let Some(round) = self.rounds.get_mut(&reply.nonce) else {
            self.stats.ignored += 1;
            return;
        };
        let beyond = u32::from(reply.held) >> round.ids.len();
        if reply.held == 0 || beyond != 0 || reply.whole & !reply.held != 0 {
            self.penalize(from);
            return;
        }
        let is_over = round.answered.len() >= MAX_ANSWERS || !round.answered.insert(from);
        if is_over || from == self.me {
            self.stats.ignored += 1;
            return;
        }
        let is_held = |at: &usize| reply.held & (1 << at) != 0;
        let held: Vec<usize> = (0..round.ids.len()).filter(is_held).collect();
        held.iter().for_each(|at| round.counts[*at] += 1);
        let ids: Vec<BlobId> = held.into_iter().map(|at| round.ids[at]).collect();
        let is_enough = round.counts.iter().all(|count| *count >= u32::from(round.enough));
        if is_enough && !round.is_enough {
            round.is_enough = true;
            // During the last time slot, `Enough` would arrive too late to suppress any reply.
            if self.now + self.config.slot < round.slots_end {
                let message = QueryMessage::Enough { nonce: reply.nonce };
                self.outputs.push_back(Output::Publish(message.encode().into()));
            }
        }
        for id in ids {
            self.holders.insert(id, from, false, self.now, &self.config);
            self.report_holder(id, from, false);
        }
    }

    pub(super) fn on_found(&mut self, id: BlobId, mut peers: Vec<PublicKey>) {
        if !self.searches.contains_key(&id) {
            return;
        }
        peers.retain(|peer| *peer != self.me);
        // Anyone can publish a provider record, so sample at random to keep an attacker from
        // controlling the choice.
        for _ in 0..self.config.max_found.min(peers.len()) {
            let chosen = self.random_below(peers.len() as u64) as usize;
            let peer = peers.swap_remove(chosen);
            self.holders.insert(id, peer, false, self.now, &self.config);
            self.report_holder(id, peer, false);
        }
    }

    pub(super) fn end_rounds(&mut self) {
        let now = self.now;
        self.rounds.retain(|_, round| round.end > now);
        self.searches.retain(|_, search| search.until > now);
        self.wanted.retain(|id| self.searches.contains_key(id));
    }
}
