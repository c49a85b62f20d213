//! The trait for sans-I/O protocols, and their time type.

use std::{
    fmt,
    ops::{Add, Sub},
    time::Duration,
};

/// A sans-I/O protocol: a state machine that makes decisions but has no side effects.
///
/// An implementation is a plain struct: no clock, entropy, task, socket or file. Randomness is
/// supplied at construction, as a seeded generator. Every caller (a driver, the simulator, a
/// fuzzer) follows the same contract:
///
/// 1. call [`handle`](Self::handle) with exactly one input;
/// 2. drain [`poll_output`](Self::poll_output) until it returns `None`, and act on each output in
///    order;
/// 3. read [`poll_timeout`](Self::poll_timeout) and call `handle` with the protocol's timeout input
///    no earlier than that time, unless another input arrives first.
///
/// `now` never decreases between calls. An early timeout is harmless, as the protocol compares
/// `now` with its own deadlines. `handle` never panics on remote input; it reports a misbehaving
/// peer through an output.
pub trait Protocol {
    /// An event for the protocol: a message, a command or a timeout.
    type Input;
    /// An action for the caller: send a message, deliver a value or penalize a peer.
    type Output;

    /// Handles one event.
    fn handle(&mut self, now: Time, input: Self::Input);

    /// Returns the next action, or `None` if none is pending.
    fn poll_output(&mut self) -> Option<Self::Output>;

    /// Returns when the protocol must be called again if no other input arrives.
    fn poll_timeout(&self) -> Option<Time>;
}

/// A point on a driver's monotonic clock, in microseconds since an origin that the driver chose.
///
/// Times from different drivers aren't comparable, and are never signed or stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Time(u64);

impl Time {
    /// The origin of the clock.
    pub const ZERO: Self = Self(0);
    /// A time later than any that a clock reaches.
    pub const MAX: Self = Self(u64::MAX);

    /// Returns the time `micros` microseconds after the origin.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Returns the time `millis` milliseconds after the origin, saturating on overflow.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1000))
    }

    /// Returns the microseconds since the origin.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// Returns the time elapsed since `earlier`, saturating at zero.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(micros))
    }
}

impl Sub<Duration> for Time {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Self(self.0.saturating_sub(micros))
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates_instead_of_wrapping() {
        assert_eq!(Time::MAX + Duration::from_secs(1), Time::MAX);
        assert_eq!(Time::ZERO - Duration::from_secs(1), Time::ZERO);
        assert_eq!(Time::ZERO.since(Time::MAX), Duration::ZERO);
        assert_eq!(Time::from_millis(u64::MAX), Time::MAX);
    }

    #[test]
    fn difference_undoes_addition() {
        let start = Time::from_millis(5);
        assert_eq!((start + Duration::from_millis(7)).since(start), Duration::from_millis(7));
    }
}
