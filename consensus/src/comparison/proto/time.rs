//! The time that a member gives its blocks.
//!
//! Block time never goes back, so one wrong clock must not set it. A member whose clock differs
//! from the validators' median uses the median. That doesn't help a lone validator, or if all
//! clocks jump together, so a very large jump also needs an operator's word.

use std::time::Duration;

use aether_core::Time;

use super::{Comparison, stake, value_above_stake};

/// The most that a block may be ahead of a validator's time, in milliseconds. A clock that is off
/// by more counts as wrong.
pub const MAX_CLOCK_DRIFT: u64 = 5_000;

/// The largest step forward that a member takes on trust, in milliseconds: 30 days. It can't tell
/// a jump from having been switched off, so this is longer than a holiday.
pub const MAX_TIME_JUMP: u64 = 30 * 86_400_000;

/// How long a reading of a peer's clock outweighs later ones that show less.
const READING_LIFETIME: Duration = Duration::from_secs(20);

/// A reading of a wall clock, which runs on with the monotonic one.
#[derive(Clone, Copy, Debug)]
struct Reading {
    at: Time,
    millis: u64,
}

impl Reading {
    fn at(self, now: Time) -> u64 {
        let passed = u64::try_from(now.since(self.at).as_millis()).unwrap_or(u64::MAX);
        self.millis.saturating_add(passed)
    }
}

/// An estimate of a peer's clock. A delayed report makes the clock seem slow, so the recent reading
/// that shows the most is the best.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerClock(Reading);

impl PeerClock {
    pub(super) const fn new(now: Time, millis: u64) -> Self {
        Self(Reading { at: now, millis })
    }

    pub(super) fn update(&mut self, now: Time, millis: u64) {
        if millis >= self.at(now) || now.since(self.0.at) > READING_LIFETIME {
            *self = Self::new(now, millis);
        }
    }

    pub(super) fn at(self, now: Time) -> u64 {
        self.0.at(now)
    }
}

impl Comparison {
    /// Returns this member's `clock`, or the validators' median if the two differ by seconds.
    pub fn time(&self, now: Time, clock: u64) -> u64 {
        let median = self.median_time(now, clock);
        median.filter(|median| median.abs_diff(clock) > MAX_CLOCK_DRIFT / 2).unwrap_or(clock)
    }

    /// Returns the lower median of the clocks of a quorum, which faulty validators can't move past
    /// the honest ones.
    pub(super) fn median_time(&self, now: Time, clock: u64) -> Option<u64> {
        let mut clocks = vec![(clock, stake(&self.validators, [&self.me]))];
        clocks.extend(self.heard_validators(now).map(|(stake, peer)| (peer.clock.at(now), stake)));
        let total: u64 = clocks.iter().map(|(_, stake)| stake).sum();
        if total < self.validators.quorum() {
            return None;
        }
        clocks.sort_unstable();
        value_above_stake(clocks, (total - 1) / 2)
    }
}

/// The latest time that a member has trusted, in milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct TrustedTime(Reading);

impl TrustedTime {
    /// Starts from a time that was trusted earlier.
    pub const fn new(now: Time, millis: u64) -> Self {
        Self(Reading { at: now, millis })
    }

    /// Returns `clock`, unless it has jumped. Time then goes on from where it was.
    pub fn limit(&self, now: Time, clock: u64) -> u64 {
        let expected = self.0.at(now);
        if clock.saturating_sub(expected) > MAX_TIME_JUMP { expected } else { clock }
    }

    /// Trusts a time: a result of [`limit`](Self::limit), a final block's, or the operator's.
    pub fn trust(&mut self, now: Time, millis: u64) {
        if millis > self.0.at(now) {
            *self = Self::new(now, millis);
        }
    }
}
