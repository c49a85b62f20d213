//! Adaptive view timeouts.

use std::time::Duration;

/// The bounds of a validator's view timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pacing {
    /// The minimum timeout, however quickly views complete. A leader that stalls for longer loses
    /// its view.
    pub least: Duration,
    /// The maximum timeout, however many views have failed. It bounds how long a dead leader stalls
    /// the group.
    pub most: Duration,
}

impl Default for Pacing {
    fn default() -> Self {
        Self { least: Duration::from_millis(400), most: Duration::from_secs(20) }
    }
}

/// The view timeout estimator. The timer starts once there is something to agree on. The timeout is
/// four times the recent view duration, doubled for each consecutive failed view.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Pacemaker {
    bounds: Pacing,
    /// The smoothed view duration, in microseconds.
    average: u64,
    failed: u32,
}

impl Pacemaker {
    pub(crate) const fn new(bounds: Pacing) -> Self {
        Self { bounds, average: 0, failed: 0 }
    }

    pub(crate) fn timeout(&self) -> Duration {
        let usual = Duration::from_micros(self.average.saturating_mul(4));
        let timeout = usual.clamp(self.bounds.least, self.bounds.most.max(self.bounds.least));
        let doubled = timeout.saturating_mul(1 << self.failed.min(20));
        doubled.min(self.bounds.most.max(self.bounds.least))
    }

    /// Records that a view's block was notarized after `took`.
    pub(crate) fn on_notarized(&mut self, took: Duration) {
        let took = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.average = if self.average == 0 { took } else { self.average / 8 * 7 + took / 8 };
    }

    /// Records that a view was nullified after it had used up much of the timeout.
    pub(crate) fn on_nullified(&mut self) {
        self.failed = self.failed.saturating_add(1);
    }

    /// Records that a block was finalized.
    pub(crate) fn on_finalized(&mut self) {
        self.failed = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_follows_what_is_usual_doubles_with_failures_and_comes_back() {
        let second = Duration::from_secs(1);
        let bounds = Pacing { least: second, most: 20 * second };
        let mut pace = Pacemaker::new(bounds);
        assert_eq!(pace.timeout(), second);
        for _ in 0..3 {
            pace.on_nullified();
        }
        assert_eq!(pace.timeout(), 8 * second);
        pace.on_nullified();
        pace.on_nullified();
        assert_eq!(pace.timeout(), 20 * second, "it has a bound");
        pace.on_finalized();
        assert_eq!(pace.timeout(), second);
        for _ in 0..40 {
            pace.on_notarized(second);
        }
        assert!(pace.timeout() > 3 * second);
        for _ in 0..40 {
            pace.on_notarized(Duration::from_millis(1));
        }
        assert_eq!(pace.timeout(), second, "it comes down again");
    }
}
