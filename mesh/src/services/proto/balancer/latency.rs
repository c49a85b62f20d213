//! Latency estimation.

use std::{collections::VecDeque, time::Duration};

use aether_core::Time;

/// The cost of an unmeasured instance during its first call. It exceeds any measured cost, so the
/// instance gets no second call before its first reply.
const UNMEASURED_COST: f64 = 1e9;

/// Peak-EWMA latency of one instance (Finagle's `peakEwma`, linkerd's default). It rises to a
/// slower sample at once, and falls as a time-decayed moving average.
#[derive(Debug, Default)]
pub(super) struct Latency {
    /// The estimate in seconds.
    estimate: Option<f64>,
    at: Time,
}

impl Latency {
    /// Records the latency of a reply.
    pub(super) fn observe(&mut self, now: Time, took: Duration, decay: Duration) {
        // The clock can't resolve less than a microsecond, and a cost of zero would hide the
        // attempts in flight.
        let sample = took.as_secs_f64().max(1e-6);
        let estimate = match self.estimate {
            Some(estimate) if sample < estimate => {
                let passed = now.since(self.at).as_secs_f64();
                let old = (-passed / decay.as_secs_f64()).exp();
                estimate * old + sample * (1.0 - old)
            }
            _ => sample,
        };
        self.estimate = Some(estimate);
        self.at = now;
    }

    /// Records a lower bound on the latency: no reply arrived within `ran`.
    pub(super) fn observe_at_least(&mut self, now: Time, ran: Duration) {
        if self.is_at_most(ran) {
            self.estimate = Some(ran.as_secs_f64().max(1e-6));
            self.at = now;
        }
    }

    /// Whether the estimate is at most `ran`. True if there is no estimate yet.
    pub(super) fn is_at_most(&self, ran: Duration) -> bool {
        self.estimate.is_none_or(|estimate| ran.as_secs_f64() >= estimate)
    }

    /// Lowers the estimate by `share`, after another instance was preferred.
    pub(super) fn discount(&mut self, share: f64) {
        self.estimate = self.estimate.map(|estimate| (estimate * (1.0 - share)).max(1e-6));
    }

    /// Returns the estimated latency.
    pub(super) fn estimate(&self) -> Option<Duration> {
        self.estimate.map(Duration::from_secs_f64)
    }

    /// Returns the cost of one more call, given the number in flight.
    pub(super) fn cost(&self, in_flight: usize) -> f64 {
        let queue = in_flight as f64 + 1.0;
        match self.estimate {
            Some(estimate) => estimate * queue,
            None if in_flight == 0 => 0.0,
            None => UNMEASURED_COST * queue,
        }
    }
}

/// The most recent latencies of a service, across all instances.
#[derive(Debug, Default)]
pub(super) struct LatencySamples(VecDeque<Duration>);

impl LatencySamples {
    /// Adds a sample, dropping the oldest beyond `max`.
    pub(super) fn add(&mut self, latency: Duration, max: usize) {
        self.0.push_back(latency);
        while self.0.len() > max {
            self.0.pop_front();
        }
    }

    /// Returns the 95th percentile, if there are at least `min` samples.
    pub(super) fn p95(&self, min: usize) -> Option<Duration> {
        if self.0.is_empty() || self.0.len() < min {
            return None;
        }
        let mut sorted: Vec<Duration> = self.0.iter().copied().collect();
        let rank = (sorted.len() * 95).div_ceil(100) - 1;
        Some(*sorted.select_nth_unstable(rank).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DECAY: Duration = Duration::from_secs(10);

    fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn it_jumps_up_and_comes_down_with_time() {
        let mut latency = Latency::default();
        latency.observe(Time::ZERO, ms(10), DECAY);
        latency.observe(Time::ZERO, ms(100), DECAY);
        assert_eq!(latency.estimate(), Some(ms(100)));
        latency.observe(Time::ZERO, ms(10), DECAY);
        assert_eq!(latency.estimate(), Some(ms(100)), "many answers at once weigh nothing");
        latency.observe(Time::from_millis(10_000), ms(10), DECAY);
        let third = latency.estimate().unwrap();
        assert!((ms(43)..ms(44)).contains(&third), "10 + 90 / e, not {third:?}");
    }

    #[test]
    fn silence_only_raises() {
        let mut latency = Latency::default();
        latency.observe(Time::ZERO, ms(10), DECAY);
        latency.observe_at_least(Time::from_millis(60_000), ms(5));
        assert_eq!(latency.estimate(), Some(ms(10)));
        latency.observe_at_least(Time::from_millis(60_000), ms(50));
        assert_eq!(latency.estimate(), Some(ms(50)));
    }

    #[test]
    fn the_unknown_is_free_once_and_then_dear() {
        let (unknown, mut slow) = (Latency::default(), Latency::default());
        slow.observe(Time::ZERO, Duration::from_secs(60), DECAY);
        assert!(unknown.cost(0) < slow.cost(0));
        assert!(unknown.cost(1) > slow.cost(1000));
        assert!(unknown.cost(2) > unknown.cost(1));
    }

    #[test]
    fn percentiles_are_of_the_latest() {
        let mut recent = LatencySamples::default();
        assert_eq!(recent.p95(0), None);
        for n in (1..=1000).rev() {
            recent.add(ms(n), 100);
        }
        assert_eq!(recent.p95(101), None);
        assert_eq!(recent.p95(100), Some(ms(95)));
    }
}
