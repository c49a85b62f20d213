//! The circuit breaker of one instance.
//!
//! Follows Nygard, "Release It!" (2007), section 5.2: a closed breaker admits and counts all calls,
//! an open one admits none, and a half-open one admits a single probe.

use std::time::Duration;

use aether_core::Time;
use rand_chacha::{ChaCha12Rng, rand_core::Rng as _};

use super::types::AttemptId;

/// Configuration of a circuit breaker: when it opens, and for how long.
#[derive(Clone, Debug)]
pub struct BreakerConfig {
    /// Consecutive failures that open the breaker.
    pub failures_in_a_row: u32,
    /// The failure rate within `window` that opens the breaker.
    pub failure_rate: f64,
    /// Minimum number of attempts in `window` for the failure rate to apply.
    pub min_calls: u32,
    /// The period over which the failure rate is measured.
    pub window: Duration,
    /// The initial open duration. Each failed probe doubles it. Up to half is subtracted at random,
    /// so that clients don't probe simultaneously.
    pub open: Duration,
    /// The maximum open duration.
    pub max_open: Duration,
}

impl Default for BreakerConfig {
    fn default() -> Self {
        Self {
            failures_in_a_row: 5,
            failure_rate: 0.5,
            min_calls: 20,
            window: Duration::from_secs(10),
            open: Duration::from_secs(1),
            max_open: Duration::from_secs(30),
        }
    }
}

/// An attempt's result, as counted by the breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Success,
    Failure,
    /// Not counted: the attempt was refused for overload, or abandoned.
    Ignored,
}

/// A state transition of a breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transition {
    Opened(Duration),
    HalfOpened,
    Closed,
}

/// The state of a breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BreakerState {
    /// Calls are admitted.
    Closed,
    /// No call is admitted before `until`, unless all breakers are open.
    Open {
        /// The earliest time for a probe.
        until: Time,
    },
    /// One call is admitted to test whether the instance has recovered.
    HalfOpen {
        /// The probing attempt, if one is in flight.
        probe: Option<AttemptId>,
    },
}

#[derive(Debug)]
pub(super) struct Breaker {
    state: BreakerState,
    /// The time the breaker last opened or closed. Attempts sent earlier are ignored.
    since: Time,
    failures_in_a_row: u32,
    window: Window,
    /// The number of times the breaker has reopened since it was last closed.
    openings: u32,
    /// Whether the probe was sent before it was due.
    early: bool,
}

impl Breaker {
    pub(super) fn new(now: Time) -> Self {
        Self {
            state: BreakerState::Closed,
            since: now,
            failures_in_a_row: 0,
            window: Window::default(),
            openings: 0,
            early: false,
        }
    }

    pub(super) fn state(&self) -> BreakerState {
        self.state
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state == BreakerState::Closed
    }

    pub(super) fn is_probing(&self) -> bool {
        matches!(self.state, BreakerState::HalfOpen { probe: Some(_) })
    }

    pub(super) fn is_probed_by(&self, attempt: AttemptId) -> bool {
        self.state == BreakerState::HalfOpen { probe: Some(attempt) }
    }

    /// Whether the breaker admits a call now.
    pub(super) fn admits(&self, now: Time) -> bool {
        match self.state {
            BreakerState::Closed => true,
            BreakerState::Open { until } => now >= until,
            BreakerState::HalfOpen { probe } => probe.is_none(),
        }
    }

    /// Returns the earliest time for a probe; now or earlier if the breaker isn't open.
    pub(super) fn next_probe(&self) -> Time {
        match self.state {
            BreakerState::Open { until } => until,
            BreakerState::Closed | BreakerState::HalfOpen { .. } => self.since,
        }
    }

    /// Records the start of an attempt. It becomes the probe if the breaker isn't closed, and a
    /// probe is due or `force` is set.
    pub(super) fn on_start(
        &mut self,
        now: Time,
        attempt: AttemptId,
        force: bool,
    ) -> Option<Transition> {
        match self.state {
            BreakerState::Open { until } if force || now >= until => {
                self.early = now < until;
                self.state = BreakerState::HalfOpen { probe: Some(attempt) };
                Some(Transition::HalfOpened)
            }
            BreakerState::HalfOpen { probe: None } => {
                self.state = BreakerState::HalfOpen { probe: Some(attempt) };
                None
            }
            _ => None,
        }
    }

    /// Records the end of an attempt that was sent at `sent`.
    pub(super) fn on_end(
        &mut self,
        now: Time,
        (attempt, sent): (AttemptId, Time),
        verdict: Verdict,
        config: &BreakerConfig,
        rng: &mut ChaCha12Rng,
    ) -> Option<Transition> {
        match self.state {
            BreakerState::HalfOpen { probe } if probe == Some(attempt) => match verdict {
                Verdict::Success => {
                    *self = Self::new(now);
                    Some(Transition::Closed)
                }
                Verdict::Failure => Some(self.open(now, config, rng)),
                Verdict::Ignored => {
                    self.state = BreakerState::HalfOpen { probe: None };
                    None
                }
            },
            BreakerState::Closed if sent >= self.since => {
                self.count(now, verdict, config);
                self.should_open(now, config).then(|| self.open(now, config, rng))
            }
            _ => None,
        }
    }

    fn count(&mut self, now: Time, verdict: Verdict, config: &BreakerConfig) {
        match verdict {
            Verdict::Success => self.failures_in_a_row = 0,
            Verdict::Failure => self.failures_in_a_row += 1,
            Verdict::Ignored => return,
        }
        self.window.add(now, verdict == Verdict::Failure, config.window);
    }

    fn should_open(&self, now: Time, config: &BreakerConfig) -> bool {
        let (calls, failures) = self.window.totals(now, config.window);
        let rate = f64::from(failures) / f64::from(calls.max(1));
        self.failures_in_a_row >= config.failures_in_a_row
            || calls >= config.min_calls && rate >= config.failure_rate
    }

    fn open(&mut self, now: Time, config: &BreakerConfig, rng: &mut ChaCha12Rng) -> Transition {
        // Don't count probes that were sent before they were due. Their failures would keep
        // extending the time that the breaker stays open.
        let again = !self.is_closed() && !self.early;
        self.openings = if again { self.openings.saturating_add(1) } else { self.openings };
        let whole = doubled(config.open, self.openings).min(config.max_open);
        let length = whole / 2 + (whole / 2).mul_f64(random_fraction(rng));
        self.state = BreakerState::Open { until: now + length };
        self.since = now;
        Transition::Opened(length)
    }
}

/// Returns `base` doubled `times` times.
pub(super) fn doubled(base: Duration, times: u32) -> Duration {
    base.saturating_mul(1u32.checked_shl(times).unwrap_or(u32::MAX))
}

/// Returns a random number in `0.0..1.0`.
pub(super) fn random_fraction(rng: &mut ChaCha12Rng) -> f64 {
    f64::from(rng.next_u32()) / (f64::from(u32::MAX) + 1.0)
}

const SLICES: usize = 10;

/// A sliding window of attempt and failure counts, in ten slices.
#[derive(Debug, Default)]
struct Window([Slice; SLICES]);

#[derive(Clone, Copy, Debug, Default)]
struct Slice {
    /// The index of this time slice, counted from the clock's origin.
    number: u64,
    calls: u32,
    failures: u32,
}

impl Window {
    fn number(now: Time, window: Duration) -> u64 {
        let slice = (window / SLICES as u32).as_micros().max(1);
        now.as_micros() / u64::try_from(slice).unwrap_or(u64::MAX)
    }

    fn add(&mut self, now: Time, failed: bool, window: Duration) {
        let number = Self::number(now, window);
        let slice = &mut self.0[(number % SLICES as u64) as usize];
        if slice.number != number {
            *slice = Slice { number, ..Slice::default() };
        }
        slice.calls = slice.calls.saturating_add(1);
        slice.failures = slice.failures.saturating_add(u32::from(failed));
    }

    /// Attempts, and how many of them failed.
    fn totals(&self, now: Time, window: Duration) -> (u32, u32) {
        let number = Self::number(now, window);
        let slices = self.0.iter().filter(|slice| number - slice.number < SLICES as u64);
        slices.fold((0, 0), |(calls, failures), slice| {
            (calls.saturating_add(slice.calls), failures.saturating_add(slice.failures))
        })
    }
}

#[cfg(test)]
mod tests;
