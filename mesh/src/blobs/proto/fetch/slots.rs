//! Decides which providers get one of the few streams.
//!
//! Rule 8 of the [fetch](super).

use std::time::Duration;

use aether_core::{PublicKey, Time};

use super::{Fetch, Output, Provider, State};

/// Interval between replacements of idle providers, while nothing can be requested.
const ROTATION: Duration = Duration::from_secs(1);

impl Fetch {
    /// Evicts the least useful provider without a stream. Returns false if all have one.
    pub(super) fn evict_one(&mut self) -> bool {
        let rank = |provider: &Provider| match provider.state {
            State::Gone => Some(0),
            State::Backoff { .. } => Some(1),
            // Evicting a banned peer lifts its ban, but it must be discovered again first.
            State::Banned => Some(2),
            State::Waiting => Some(3),
            State::Opening { .. } | State::Open => None,
        };
        let ranked = self.peers.iter().filter_map(|(peer, provider)| {
            rank(provider).map(|rank| (rank, provider.preferred, provider.order, *peer))
        });
        let Some((.., peer)) = ranked.min() else { return false };
        self.peers.remove(&peer).is_some()
    }

    pub(super) fn open_more(&mut self) {
        while self.active() < self.config.max_parallel {
            let Some(peer) = self.best_waiting() else { return };
            let deadline = self.now + self.config.open_timeout;
            if let Some(provider) = self.peers.get_mut(&peer) {
                provider.state = State::Opening { deadline };
                provider.last_turn = Some(self.now);
            }
            self.outputs.push_back(Output::Open { peer });
        }
    }

    fn active(&self) -> usize {
        self.peers.values().filter(|provider| provider.is_active()).count()
    }

    /// Returns the next provider to open a stream to.
    fn best_waiting(&self) -> Option<PublicKey> {
        let waiting = self.peers.iter().filter(|(_, provider)| provider.state == State::Waiting);
        let rank = |provider: &Provider| {
            let rate = (provider.speed.rate * 1000.0) as u64;
            (provider.last_turn, !provider.preferred, rate > 0, u64::MAX - rate, provider.order)
        };
        waiting.min_by_key(|(_, provider)| rank(provider)).map(|(peer, _)| *peer)
    }

    /// Whether a provider is waiting while all stream slots are taken.
    pub(super) fn is_saturated(&self) -> bool {
        let waits = self.peers.values().any(|provider| provider.state == State::Waiting);
        waits && self.active() >= self.config.max_parallel
    }

    pub(super) fn replace_slowest(&mut self) {
        // New providers haven't had time to show their speed.
        let is_known = |provider: &Provider| {
            provider.state == State::Open && provider.opened + self.config.review / 2 <= self.now
        };
        let open = self.peers.iter().filter(|(_, provider)| is_known(provider));
        let open: Vec<_> = open.collect();
        let useful = |provider: &Provider| {
            let rate = if provider.asks.is_empty() { 0.0 } else { provider.speed.rate };
            (rate, provider.order)
        };
        let slowest = open.iter().map(|(peer, provider)| (useful(provider), **peer));
        let Some(((rate, _), peer)) =
            slowest.min_by(|(a, _), (b, _)| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)))
        else {
            return;
        };
        let average = open.iter().map(|(_, each)| each.speed.rate).sum::<f64>() / open.len() as f64;
        let next = self.best_waiting().and_then(|next| self.peers.get(&next));
        let is_better = next.is_some_and(|next| {
            let known = next.speed.rate;
            known == 0.0 || known > 2.0 * rate
        });
        if is_better && rate * 2.0 <= average {
            self.requeue(peer);
        }
    }

    /// Returns when idle providers make way for waiting ones, if the download depends on that.
    pub(super) fn rotation_due(&self) -> Option<Time> {
        (self.is_stuck() && self.is_saturated()).then_some(self.next_rotation)
    }

    /// Replaces the providers that have nothing to request, the longest open first. Otherwise nodes
    /// that all lack the same groups would fill each other's slots.
    pub(super) fn rotate_if_due(&mut self) {
        if self.rotation_due().is_none_or(|due| self.now < due) {
            return;
        }
        self.next_rotation = self.now + ROTATION;
        let waiting = self.peers.values().filter(|each| each.state == State::Waiting).count();
        let idle = self.peers.iter().filter(|(_, provider)| provider.is_ready(self.now));
        let mut idle: Vec<_> = idle.map(|(peer, provider)| (provider.opened, *peer)).collect();
        idle.sort();
        for (_, peer) in idle.into_iter().take(waiting) {
            self.requeue(peer);
        }
        self.open_more();
    }

    /// Closes a provider's stream, and puts the provider behind all that are waiting.
    fn requeue(&mut self, peer: PublicKey) {
        self.outputs.push_back(Output::Close { peer });
        self.found_count += 1;
        if let Some(provider) = self.peers.get_mut(&peer) {
            provider.reset(State::Waiting);
            provider.order = self.found_count;
            provider.preferred = false;
            provider.last_turn = Some(self.now);
        }
    }
}
