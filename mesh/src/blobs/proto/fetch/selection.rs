//! Group selection: chooses the groups to request from a provider next.
//!
//! Rules 1 and 3 to 5 of the [fetch](super).

use std::{collections::BTreeMap, ops::Range, time::Duration};

use aether_core::{PublicKey, Time};

use super::{Fetch, Output, PendingRequest, Provider};
use crate::blobs::proto::{
    Ranges,
    frame::{MAX_ASK_RUNS, MAX_ASKS},
    groups_of, last_group,
};

/// Time to wait for the last group before also requesting it from another provider.
const PROOF_TIMEOUT: Duration = Duration::from_secs(1);

impl Fetch {
    /// Requests the last group for each claimed size, unless the size is already verified.
    pub(super) fn request_proofs(&mut self) {
        if self.size.is_some() {
            return;
        }
        let mut sizes: BTreeMap<u64, Option<Time>> = BTreeMap::new();
        for provider in self.peers.values() {
            let Some(size) = provider.size else { continue };
            let asked = provider.asks.values().filter(|ask| ask.is_proof).map(|ask| ask.sent_at);
            let latest = sizes.entry(size).or_default();
            *latest = asked.max().max(*latest);
        }
        for (size, latest) in sizes {
            if latest.is_some_and(|latest| self.now < latest + PROOF_TIMEOUT) {
                continue;
            }
            let can_prove = |provider: &Provider| {
                provider.size == Some(size)
                    && provider.is_ready(self.now)
                    && provider.asks.is_empty()
                    && provider.held.contains(last_group(size))
            };
            let able = self.peers.iter().filter(|(_, provider)| can_prove(provider));
            let best = able.min_by_key(|(_, provider)| (!provider.preferred, provider.order));
            if let Some(peer) = best.map(|(peer, _)| *peer) {
                self.stats.doubled += u64::from(latest.is_some());
                let last = last_group(size);
                self.request(peer, Ranges::from(last..last + 1), true);
            }
        }
    }

    /// Sends requests to a provider until its window is full.
    pub(super) fn fill_window(&mut self, peer: PublicKey) {
        loop {
            let Some(provider) = self.peers.get(&peer) else { return };
            let Some(size) = provider.size.filter(|_| provider.is_ready(self.now)) else {
                return;
            };
            let is_proving = provider.asks.values().any(|ask| ask.is_proof);
            if self.size != Some(size) && !is_proving {
                return;
            }
            let len = provider.speed.request_len(&self.config);
            let in_flight = provider.in_flight();
            let is_full = in_flight > 0 && in_flight + len > provider.speed.window();
            // Leave headroom for cancelled requests that still count towards the provider's limit.
            if is_full || provider.asks.len() >= MAX_ASKS / 2 {
                return;
            }
            let groups = self.pick(&peer, size, len);
            if groups.is_empty() {
                return;
            }
            self.request(peer, groups, false);
        }
    }

    pub(super) fn request(&mut self, to: PublicKey, groups: Ranges, is_proof: bool) {
        let now = self.now;
        let Some(provider) = self.peers.get_mut(&to) else { return };
        let Some(size) = provider.size else { return };
        if provider.asks.is_empty() {
            provider.last_active = now;
            provider.speed.start(now);
        }
        provider.last_ask += 1;
        let ask = provider.last_ask;
        let (left, unsent) = (groups.clone(), groups.clone());
        provider
            .asks
            .insert(ask, PendingRequest { left, unsent, sent_at: now, is_proof, answered: false });
        self.stats.asks += 1;
        self.outputs.push_back(Output::Ask { peer: to, ask, size, groups });
    }

    /// Picks at most `len` groups to request from a provider next.
    fn pick(&mut self, peer: &PublicKey, size: u64, len: u64) -> Ranges {
        let whole = 0..groups_of(size);
        let asked = self.in_flight();
        let wants: Vec<Range<u64>> = self.wanted(whole.end).collect();
        for want in &wants {
            let free = self.available(peer, want.clone(), &[&asked], len);
            let found = if free.is_empty() { self.hedge(peer, want, len) } else { free };
            if !found.is_empty() {
                return found;
            }
        }
        for want in wants {
            let ahead = want.end..want.end.saturating_add(self.config.read_ahead).min(whole.end);
            let free = self.available(peer, ahead, &[&asked], len);
            if !free.is_empty() {
                return free;
            }
        }
        let others = self.held_by_others(peer);
        let begin = self.config.begin % whole.end;
        for excluded in [&[&asked, &others][..], &[&asked][..]] {
            for part in [begin..whole.end, 0..begin] {
                let free = self.available(peer, part, excluded, len);
                if !free.is_empty() {
                    return free;
                }
            }
        }
        self.hedge(peer, &whole, len)
    }

    /// Returns the ranges that readers want, clamped to `end`, oldest reader first.
    fn wanted(&self, end: u64) -> impl Iterator<Item = Range<u64>> + use<'_> {
        self.wants.values().map(move |want| want.start.min(end)..want.end.min(end))
    }

    /// Returns the groups in flight from any provider.
    pub(super) fn in_flight(&self) -> Ranges {
        let mut asked = Ranges::new();
        for ask in self.peers.values().flat_map(|provider| provider.asks.values()) {
            asked.extend(&ask.left);
        }
        asked
    }

    /// Returns the groups advertised by providers other than `peer`; empty if there are none.
    fn held_by_others(&self, peer: &PublicKey) -> Ranges {
        let mut held = Ranges::new();
        let is_other = |other: &PublicKey| other != peer;
        for (_, other) in self.peers.iter().filter(|(other, _)| is_other(other)) {
            if other.is_ready(self.now) && other.size == self.size {
                held.extend(&other.held);
            }
        }
        held
    }

    /// Returns the lowest missing groups in `range` that `peer` holds and that are in none of the
    /// `excluded` sets.
    fn available(
        &self,
        peer: &PublicKey,
        range: Range<u64>,
        excluded: &[&Ranges],
        len: u64,
    ) -> Ranges {
        let Some(provider) = self.peers.get(peer) else { return Ranges::new() };
        let (mut free, mut count) = (Ranges::new(), 0);
        for gap in self.held.gaps(range) {
            let mut here = provider.held.within(&gap);
            excluded.iter().for_each(|set| here.subtract(set));
            let here = here.first(len - count, MAX_ASK_RUNS - free.runs().len());
            count += here.count();
            free.extend(&here);
            if count >= len || free.runs().len() >= MAX_ASK_RUNS {
                break;
            }
        }
        free
    }

    /// Picks groups in `range` that are in flight from a much slower provider than `peer`.
    fn hedge(&mut self, peer: &PublicKey, range: &Range<u64>, len: u64) -> Ranges {
        let budget = self.config.max_excess.saturating_sub(self.stats.doubled).min(len);
        let Some(fast) = self.peers.get(peer).filter(|fast| fast.speed.rate > 0.0) else {
            return Ranges::new();
        };
        if budget == 0 || self.size != fast.size {
            return Ranges::new();
        }
        let ours = fast.eta_secs(self.now, u32::MAX) + len as f64 / fast.speed.rate;
        let mut found = Ranges::new();
        for slow in self.peers.iter().filter(|(other, _)| *other != peer).map(|(_, slow)| slow) {
            let is_late = |ask: u32| slow.eta_secs(self.now, ask) > 2.0 * ours + 0.5;
            for (_, ask) in slow.asks.iter().filter(|(number, _)| is_late(**number)) {
                found.extend(&ask.left.within(range).intersection(&fast.held));
            }
        }
        found.subtract(&self.hedged());
        fast.asks.values().for_each(|ask| found.subtract(&ask.left));
        let found = found.first(budget, MAX_ASK_RUNS);
        self.stats.doubled += found.count();
        found
    }

    /// Returns the groups in flight from two providers.
    fn hedged(&self) -> Ranges {
        let (mut once, mut twice) = (Ranges::new(), Ranges::new());
        for ask in self.peers.values().flat_map(|provider| provider.asks.values()) {
            twice.extend(&ask.left.intersection(&once));
            once.extend(&ask.left);
        }
        twice
    }
}
