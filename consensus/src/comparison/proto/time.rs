//! The time that a member gives its blocks, by the validators' clocks.

use aether_core::Time;

use super::{Comparison, stake};
use crate::clocks::proto::Median;

impl Comparison {
    /// Notes the time of the latest final block. A clock that shows less is probably slow.
    pub const fn set_block_time(&mut self, time: u64) {
        self.block_time = time;
    }

    /// Returns this member's `clock`, or the validators' median if the two differ by seconds.
    pub fn time(&self, now: Time, clock: u64) -> u64 {
        self.median(now, clock).map_or(clock, |median| median.correct(clock))
    }

    /// Returns the validators' median, or this member's `clock` while it hears no quorum.
    pub fn common_time(&self, now: Time, clock: u64) -> u64 {
        self.median(now, clock).map_or(clock, |median| median.time)
    }

    /// Returns the median of the clocks of a quorum, which faulty validators can't move past the
    /// honest ones.
    pub(super) fn median(&self, now: Time, clock: u64) -> Option<Median> {
        let mut clocks = vec![(clock, stake(&self.validators, [&self.me]))];
        clocks.extend(self.heard_validators(now).map(|(stake, peer)| (peer.clock.at(now), stake)));
        let total: u64 = clocks.iter().map(|(_, stake)| stake).sum();
        Median::of(clocks, self.block_time).filter(|_| total >= self.validators.quorum())
    }
}
