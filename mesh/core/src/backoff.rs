//! Delays between attempts that double with each failure.

use std::time::Duration;

/// Exponential backoff. Callers that need jitter add their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// The delay doubles from `first`, and never exceeds `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    /// Returns the delay that follows this many earlier ones.
    pub fn nth(&self, earlier: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(earlier)).min(self.max)
    }

    /// Returns the delay that comes next, without counting it.
    pub fn peek(&self) -> Duration {
        self.nth(self.failures)
    }

    /// Counts a failure, and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.peek();
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Starts again from the first delay.
    pub const fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_their_limit_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_secs()), [1, 2, 4, 5, 5]);
        assert_eq!(backoff.nth(u32::MAX).as_secs(), 5);
        backoff.reset();
        assert_eq!(backoff.peek().as_secs(), 1);
    }
}
