//! The rules of time that Simplex and Raft share.
//!
//! The time of blocks and log entries never goes back, so one wrong clock must not set it. A member
//! whose clock differs from the voters' [`Median`] uses the median. That doesn't help a lone voter,
//! or if all clocks jump together, so [`TrustedTime`] holds a very large jump back until it is
//! confirmed. Wall times are in milliseconds since 1970.

use std::time::Duration;

use aether_core::Time;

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
pub(crate) struct PeerClock(Reading);

impl PeerClock {
    pub(crate) const fn new(now: Time, millis: u64) -> Self {
        Self(Reading { at: now, millis })
    }

    pub(crate) fn update(&mut self, now: Time, millis: u64) {
        // No delay makes a report show less than an earlier one did.
        let is_set_back = millis < self.0.millis;
        if is_set_back || millis >= self.at(now) || now.since(self.0.at) > READING_LIFETIME {
            *self = Self::new(now, millis);
        }
    }

    pub(crate) fn at(self, now: Time) -> u64 {
        self.0.at(now)
    }
}

/// The middle of the voters' clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Median {
    pub(crate) time: u64,
    /// The weight of the clocks that are close to `time`. Unless that is most of the weight,
    /// nobody knows which clocks are wrong.
    pub(crate) support: u64,
}

impl Median {
    /// Finds the median of pairs of clock and weight, unless they weigh nothing. `logged` is the
    /// time of the latest block or entry.
    pub(crate) fn of(mut clocks: Vec<(u64, u64)>, logged: u64) -> Option<Self> {
        clocks.sort_unstable();
        let total: u64 = clocks.iter().map(|(_, weight)| weight).sum();
        // Of two in the middle the earlier does less harm, unless the log shows it to be wrong.
        let earlier = value_above_weight(clocks.iter().copied(), total.checked_sub(1)? / 2)?;
        let later = value_above_weight(clocks.iter().copied(), total / 2)?;
        let time = if earlier.saturating_add(MAX_CLOCK_DRIFT) < logged { later } else { earlier };
        let close = clocks.iter().filter(|(clock, _)| clock.abs_diff(time) <= MAX_CLOCK_DRIFT);
        Some(Self { time, support: close.map(|(_, weight)| weight).sum() })
    }

    /// Returns the member's `own` clock, or the median if the two differ by seconds.
    pub(crate) const fn correct(self, own: u64) -> u64 {
        if self.time.abs_diff(own) > MAX_CLOCK_DRIFT / 2 { self.time } else { own }
    }
}

/// Adds up the weights in pairs of value and weight. Returns the value where they pass `limit`.
pub(crate) fn value_above_weight(
    pairs: impl IntoIterator<Item = (u64, u64)>,
    limit: u64,
) -> Option<u64> {
    let mut sum = 0;
    pairs.into_iter().find_map(|(value, weight)| {
        sum += weight;
        (sum > limit).then_some(value)
    })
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
