//! How long an author's envelopes currently wait in the queues of slow links.
//!
//! That is their age on arrival, less the smallest age seen. So the two clocks needn't agree.

use std::time::Duration;

use aether_core::Time;

/// A larger change is taken for a step of a clock. After a pause this long, the queues are empty.
const MAX_LAG: Duration = Duration::from_secs(15);
/// The smallest age is forgotten at a hundredth of the passing time, since clocks drift.
const FORGETTING: u32 = 100;

#[derive(Debug, Default)]
pub(super) struct Lag {
    /// When the last envelope arrived, and its age in milliseconds.
    last: Option<(Time, i64)>,
    lag: Duration,
}

impl Lag {
    pub(super) fn on_arrival(&mut self, now: Time, age: i64) {
        let Some((at, earlier)) = self.last.replace((now, age)) else { return };
        let change = Duration::from_millis(age.abs_diff(earlier));
        let lag = if age > earlier { self.lag + change } else { self.lag.saturating_sub(change) };
        let pause = now.since(at);
        self.lag = match change.max(pause) <= MAX_LAG {
            true => lag.saturating_sub(pause / FORGETTING).min(MAX_LAG),
            false => Duration::ZERO,
        };
    }

    pub(super) const fn get(&self) -> Duration {
        self.lag
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_follows_the_queue_whatever_the_clocks_show() {
        for offset in [-3_600_000, 0, 3_600_000] {
            let mut lag = Lag::default();
            // The time of an arrival, its age, and the lag. Near the end, a clock is set.
            for (now, age, expected) in
                [(0, 80, 0), (1000, 1080, 990), (2000, 580, 480), (3000, 80, 0), (4000, 60_000, 0)]
            {
                lag.on_arrival(Time::from_millis(now), offset + age);
                assert_eq!(lag.get(), Duration::from_millis(expected));
            }
        }
    }
}
