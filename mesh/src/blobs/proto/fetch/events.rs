//! Handlers for provider events.
//!
//! Rules 1, 6 and 7 of the [fetch](super).

use std::{ops::Range, time::Duration};

use aether_core::PublicKey;

use super::{Blame, Fetch, MAX_BACKOFF, Output, Provider, ProviderError, Reason, State};
use crate::blobs::proto::{Ranges, frame::EndReason, groups_of, last_group};

/// Bounds on the retry delay that a provider may request.
const MIN_RETRY: Duration = Duration::from_millis(100);
const MAX_RETRY: Duration = Duration::from_secs(30);

impl Fetch {
    pub(super) fn on_found(&mut self, peer: PublicKey, preferred: bool) {
        if let Some(known) = self.peers.get_mut(&peer) {
            known.preferred |= preferred;
            if known.state == State::Gone {
                (known.state, known.losses) = (State::Waiting, 0);
            }
            return;
        }
        if self.peers.len() >= self.config.max_peers && !self.evict_one() {
            return;
        }
        self.found_count += 1;
        self.peers.insert(peer, Provider::new(preferred, self.found_count));
    }

    pub(super) fn on_held(&mut self, peer: PublicKey, size: u64, groups: Ranges) {
        let proved = self.size;
        let Some(provider) = self.peers.get_mut(&peer).filter(|each| each.is_active()) else {
            return;
        };
        if size > self.config.max_size {
            self.close(peer, State::Gone, ProviderError::TooLarge);
            return;
        }
        let known = provider.size.or(proved);
        if known.is_some_and(|known| known != size) || proved.is_some_and(|proved| proved != size) {
            self.blame(peer, Blame::FalseSize);
            return;
        }
        if provider.state != State::Open {
            (provider.state, provider.opened) = (State::Open, self.now);
        }
        provider.size = Some(size);
        provider.held = groups.within(&(0..groups_of(size)));
        if !self.held.includes(&provider.held) {
            self.search_backoff.reset();
            self.next_search = self.next_search.min(self.now + self.search_backoff.peek());
        }
    }

    pub(super) fn on_verified(&mut self, peer: PublicKey, number: u32, groups: Range<u64>) {
        let (now, proved) = (self.now, self.size);
        let count = groups.end.saturating_sub(groups.start);
        let provider = self.peers.get_mut(&peer);
        let ask = provider.and_then(|provider| {
            let (size, ask) = (provider.size?, provider.asks.get_mut(&number)?);
            // Until the size is verified, accept only the last group, which proves it.
            let counts = proved == Some(size) || ask.is_proof;
            counts.then_some((size, provider.asks.get_mut(&number)?, &mut provider.speed))
        });
        let Some((size, ask, speed)) = ask else {
            self.stats.late += count;
            return;
        };
        if !ask.answered {
            ask.answered = true;
            speed.on_first(now.since(ask.sent_at));
        }
        speed.on_groups(now, count);
        let is_proof = ask.is_proof && groups.contains(&last_group(size));
        ask.unsent.remove(groups.clone());
        self.mark_held(peer, groups);
        self.last_progress = Some(now);
        if is_proof && self.size.is_none() {
            self.on_proved(size);
        }
        let Some(provider) = self.peers.get_mut(&peer) else { return };
        (provider.last_active, provider.losses, provider.error) = (now, 0, None);
        provider.last_turn = None;
    }

    /// Marks groups received from `from` as held, and removes them from all requests.
    fn mark_held(&mut self, from: PublicKey, groups: Range<u64>) {
        let new: u64 = self.held.gaps(groups.clone()).map(|gap| gap.end - gap.start).sum();
        self.stats.verified += new;
        self.stats.excess += groups.end.saturating_sub(groups.start) - new;
        self.held.insert(groups.clone());
        for (peer, provider) in &mut self.peers {
            let asks = provider.asks.len();
            provider.asks.retain(|number, ask| {
                ask.left.remove(groups.clone());
                // Other providers delivered the rest of this request, so cancel it.
                if ask.left.is_empty() && !ask.unsent.is_empty() {
                    self.outputs.push_back(Output::Cancel { peer: *peer, ask: *number });
                }
                !ask.left.is_empty()
            });
            if provider.asks.len() < asks && *peer == from {
                provider.speed.update_window(&self.config);
            }
            if provider.asks.is_empty() {
                provider.speed.stop();
            }
        }
    }

    fn on_proved(&mut self, size: u64) {
        self.size = Some(size);
        self.held = self.held.within(&(0..groups_of(size)));
        self.outputs.push_back(Output::Proved { size });
        let other = |provider: &Provider| provider.size.is_some_and(|claimed| claimed != size);
        let faulty = self.peers.iter().filter(|(_, provider)| other(provider));
        for peer in faulty.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            self.blame(peer, Blame::FalseSize);
        }
    }

    pub(super) fn on_ended(&mut self, peer: PublicKey, number: u32, why: EndReason) {
        let max = self.config.max_false_claims;
        let Some(provider) = self.peers.get_mut(&peer) else { return };
        let Some(ask) = provider.asks.remove(&number) else { return };
        match why {
            EndReason::NotHeld => {
                provider.held.subtract(&ask.left);
                provider.false_claims += 1;
                let is_faulty = provider.false_claims > max;
                self.on_refused(peer, ask.is_proof);
                if is_faulty {
                    self.blame(peer, Blame::FalseClaim);
                }
            }
            // We remove a request when we cancel it, so we never cancelled this one.
            EndReason::Cancelled => self.blame(peer, Blame::Protocol),
            EndReason::Failed => {
                self.outputs.push_back(Output::Close { peer });
                self.on_lost(peer, ProviderError::Failed);
            }
        }
    }

    /// Handles a refused request. If it was the size proof, the requests pipelined behind it are
    /// useless.
    fn on_refused(&mut self, peer: PublicKey, was_proof: bool) {
        let Some(provider) = self.peers.get_mut(&peer) else { return };
        if was_proof && self.size.is_none() {
            for ask in std::mem::take(&mut provider.asks).into_keys() {
                self.outputs.push_back(Output::Cancel { peer, ask });
            }
        }
        if provider.asks.is_empty() {
            provider.speed.stop();
        }
    }

    pub(super) fn on_busy(&mut self, peer: PublicKey, number: u32, retry_after: Duration) {
        let until = self.now + retry_after.clamp(MIN_RETRY, MAX_RETRY);
        if number == 0 {
            self.close(peer, State::Backoff { until }, ProviderError::Busy);
            return;
        }
        let Some(provider) = self.peers.get_mut(&peer) else { return };
        let Some(ask) = provider.asks.remove(&number) else { return };
        (provider.busy_until, provider.error) = (until, Some(ProviderError::Busy));
        self.on_refused(peer, ask.is_proof);
    }

    /// Handles the loss of a stream, whether it ended by itself or was closed locally.
    pub(super) fn on_lost(&mut self, peer: PublicKey, error: ProviderError) {
        let Some(provider) = self.peers.get_mut(&peer).filter(|each| each.is_active()) else {
            return;
        };
        provider.losses += 1;
        let doubled = 1u32.checked_shl(provider.losses - 1).unwrap_or(u32::MAX);
        let backoff = self.config.rest.saturating_mul(doubled).min(MAX_BACKOFF);
        let is_gone = provider.losses > self.config.max_losses;
        let state = State::Backoff { until: self.now + backoff };
        provider.reset(if is_gone { State::Gone } else { state });
        provider.error = Some(error);
    }

    pub(super) fn blame(&mut self, peer: PublicKey, blame: Blame) {
        if self.close(peer, State::Banned, ProviderError::Lied(blame)) {
            self.outputs.push_back(Output::Blame { peer, blame });
        }
    }

    /// Closes a provider's stream. Returns false if it has none.
    pub(super) fn close(&mut self, peer: PublicKey, state: State, error: ProviderError) -> bool {
        let Some(provider) = self.peers.get_mut(&peer).filter(|each| each.is_active()) else {
            return false;
        };
        provider.reset(state);
        provider.error = Some(error);
        self.outputs.push_back(Output::Close { peer });
        true
    }

    pub(super) fn on_timeout(&mut self) {
        let (now, stall) = (self.now, self.config.stall_timeout);
        let mut silent = Vec::new();
        for (peer, provider) in &mut self.peers {
            match provider.state {
                State::Backoff { until } if until <= now => provider.state = State::Waiting,
                State::Opening { deadline } if deadline <= now => silent.push(*peer),
                State::Open if !provider.asks.is_empty() && provider.last_active + stall <= now => {
                    silent.push(*peer);
                }
                _ => {}
            }
        }
        for peer in silent {
            self.stats.stalls += 1;
            self.outputs.push_back(Output::Close { peer });
            self.on_lost(peer, ProviderError::Silent);
        }
        if self.is_saturated() && self.next_review <= now {
            self.next_review = now + self.config.review;
            self.replace_slowest();
        }
        if self.deadline() <= now {
            self.fail(Reason::NoProviders);
        }
    }
}
