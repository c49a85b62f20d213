//! Which validators a member waits for.
//!
//! A member waits two seconds for a silent validator, and then leaves it out until it answers.

use std::collections::BTreeMap;

use aether_core::PublicKey;
use aether_light::Validators;

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    stake: u64,
    answered: u64,
    /// The latest round that it didn't answer in time.
    missed: u64,
    is_down: bool,
}

impl Peer {
    const fn is_awaited(&self) -> bool {
        !self.is_down && self.answered >= self.missed
    }
}

/// A member's rounds. An answer to one round also answers all before it.
#[derive(Debug)]
pub struct Rounds {
    me: PublicKey,
    latest: u64,
    quorum: u64,
    validators: BTreeMap<PublicKey, Peer>,
}

impl Rounds {
    /// Creates the state of the member `me`.
    pub fn new(me: PublicKey, set: &Validators) -> Self {
        let mut rounds = Self { me, latest: 0, quorum: 0, validators: BTreeMap::new() };
        rounds.set_validators(set);
        rounds
    }

    /// Changes the validators.
    pub fn set_validators(&mut self, set: &Validators) {
        let before = std::mem::take(&mut self.validators);
        for validator in set.iter() {
            let known = before.get(&validator.key).copied().unwrap_or_default();
            let answered = if validator.key == self.me { u64::MAX } else { known.answered };
            let peer = Peer { stake: validator.stake, answered, ..known };
            self.validators.insert(validator.key, peer);
        }
        self.quorum = set.quorum();
    }

    /// Whether a member is a validator.
    pub fn is_validator(&self, key: &PublicKey) -> bool {
        self.validators.contains_key(key)
    }

    /// Returns the latest round.
    pub const fn latest(&self) -> u64 {
        self.latest
    }

    /// Begins a round.
    pub const fn begin(&mut self) -> u64 {
        self.latest += 1;
        self.latest
    }

    /// Records whether the stream to a validator is open.
    pub fn on_stream(&mut self, key: &PublicKey, is_open: bool) {
        if let Some(peer) = self.validators.get_mut(key) {
            peer.is_down = !is_open;
        }
    }

    /// Records a validator's answer.
    pub fn on_pong(&mut self, key: &PublicKey, round: u64) {
        if let Some(peer) = self.validators.get_mut(key) {
            peer.answered = peer.answered.max(round.min(self.latest));
        }
    }

    /// Gives up on a round. Those who owe their answers aren't waited for until they give them.
    pub fn give_up(&mut self, round: u64) {
        for peer in self.validators.values_mut() {
            peer.missed = peer.missed.max(round);
        }
    }

    /// Returns the first validator that answers. Of two transactions with one nonce, of which
    /// neither outbids the other, all members keep the one that it has. A dishonest one can only
    /// choose among what the sender has signed, as any leader can.
    pub fn arbiter(&self) -> Option<&PublicKey> {
        self.validators.iter().find(|(_, peer)| peer.is_awaited()).map(|(key, _)| key)
    }

    /// Whether a quorum has answered a round.
    fn has_quorum(&self, round: u64) -> bool {
        let answered = self.validators.values().filter(|peer| peer.answered >= round);
        answered.map(|peer| peer.stake).sum::<u64>() >= self.quorum
    }

    /// Whether a quorum has answered a round, or all who can.
    pub fn is_over(&self, round: u64) -> bool {
        let is_done = |peer: &Peer| peer.answered >= round || !peer.is_awaited();
        self.has_quorum(round) || self.validators.values().all(is_done)
    }

    /// Whether a quorum has answered a round, or all whose streams are open, however slow they are.
    pub fn is_answered(&self, round: u64) -> bool {
        let is_done = |peer: &Peer| peer.answered >= round || peer.is_down;
        self.has_quorum(round) || self.validators.values().all(is_done)
    }

    /// Whether a round is over, and the [arbiter](Self::arbiter) has answered it.
    pub fn is_decided(&self, round: u64) -> bool {
        self.is_over(round)
            && self.arbiter().is_none_or(|key| self.validators[key].answered >= round)
    }
}
