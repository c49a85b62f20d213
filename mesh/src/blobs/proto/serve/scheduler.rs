//! Round-robin scheduling of store reads.
//!
//! Rules 2, 3 and 7 of the [serving side](super).

use std::time::Duration;

use aether_core::{PublicKey, Time};

use super::{EndReason, Frame, Output, Peer, Serve, first_piece};

impl Serve {
    /// Starts reads for peers in round-robin order.
    pub(super) fn start_reads(&mut self) {
        let mut passed = 0;
        while self.reads < self.config.max_reads && passed < self.round_robin.len() {
            let Some(peer) = self.round_robin.pop_front() else { return };
            self.round_robin.push_back(peer);
            passed = if self.read_for(&peer) { 0 } else { passed + 1 };
        }
    }

    /// Starts a read for the peer's next stream that needs one. Returns false if none does.
    fn read_for(&mut self, peer: &PublicKey) -> bool {
        let (now, rate) = (self.now, self.config.rate);
        let Some(peer) = self.peers.get_mut(peer) else { return false };
        if !peer.has_tokens(now, rate) {
            return false;
        }
        for _ in 0..peer.streams.len() {
            let Some(stream) = peer.streams.pop_front() else { return false };
            peer.streams.push_back(stream);
            let Some(known) = self.streams.get_mut(&stream) else { continue };
            if known.reading.is_some() || known.unwritten >= self.config.max_unsent {
                continue;
            }
            let (Some(id), Some(ask)) = (known.id, known.asks.front_mut()) else { continue };
            let held = self.blobs.get(&id).and_then(|blob| blob.held.as_ref()?.as_ref());
            let Some(groups) = first_piece(&ask.left) else { continue };
            let size = held.filter(|(_, held)| held.covers(&groups)).map(|(size, _)| *size);
            let number = ask.number;
            let Some(size) = size else {
                // The groups were held when they were requested, but no longer are.
                self.remove_request(stream, number);
                self.send(stream, Frame::End { ask: number, why: EndReason::NotHeld });
                return true;
            };
            ask.left.remove(groups.clone());
            known.reading = Some(number);
            self.reads += 1;
            self.outputs.push_back(Output::Read { stream, ask: number, id, size, groups });
            return true;
        }
        false
    }
}

impl Peer {
    /// Refills the token bucket, and returns whether data may be sent now.
    fn has_tokens(&mut self, now: Time, rate: Option<u64>) -> bool {
        let Some(rate) = rate else { return true };
        let gained = now.since(self.at).as_secs_f64() * rate as f64;
        (self.tokens, self.at) = ((self.tokens + gained).min(rate as f64), now);
        self.tokens > 0.0
    }

    /// Returns the time at which data may be sent again.
    pub(super) fn ready_at(&self, rate: u64) -> Time {
        let wait = (1.0 - self.tokens).max(0.0) / (rate as f64).max(1.0);
        self.at + Duration::from_secs_f64(wait.min(3600.0)) + Duration::from_micros(1)
    }
}
