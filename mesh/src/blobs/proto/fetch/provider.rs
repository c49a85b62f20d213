//! Per-provider state: stream status, outstanding requests and measured speed.

use std::{collections::BTreeMap, time::Duration};

use aether_core::Time;

use super::{Config, ProviderError};
use crate::blobs::proto::Ranges;

/// The window, in groups, of a provider whose speed is unknown.
const INITIAL_WINDOW: u64 = 4;

/// Minimum duration of a speed sample.
const SAMPLE: Duration = Duration::from_millis(100);

/// The state of a provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// A stream may be opened.
    Waiting,
    /// A stream is being opened, and the provider hasn't advertised its groups yet.
    Opening { deadline: Time },
    /// The provider has advertised its groups and accepts requests.
    Open,
    /// Not retried before `until`.
    Backoff { until: Time },
    /// Not retried unless it is discovered again.
    Gone,
    /// The provider misbehaved.
    Banned,
}

/// A request that hasn't been fully answered.
#[derive(Debug)]
pub(super) struct PendingRequest {
    /// Requested groups that are still missing.
    pub(super) left: Ranges,
    /// Requested groups that this provider hasn't sent.
    pub(super) unsent: Ranges,
    pub(super) sent_at: Time,
    /// Whether this is a request for the last group, which proves the size.
    pub(super) is_proof: bool,
    pub(super) answered: bool,
}

#[derive(Debug)]
pub(super) struct Provider {
    pub(super) state: State,
    pub(super) preferred: bool,
    /// The provider's position in discovery order.
    pub(super) order: u64,
    /// When the provider was last given a stream or replaced, unless it has sent a group since.
    pub(super) last_turn: Option<Time>,
    pub(super) size: Option<u64>,
    pub(super) held: Ranges,
    pub(super) asks: BTreeMap<u32, PendingRequest>,
    pub(super) last_ask: u32,
    pub(super) speed: SpeedEstimator,
    pub(super) busy_until: Time,
    /// The time of the provider's first advertisement on this stream.
    pub(super) opened: Time,
    /// The time of the last verified data, or of the first request after being idle.
    pub(super) last_active: Time,
    pub(super) losses: u32,
    pub(super) false_claims: u32,
    pub(super) error: Option<ProviderError>,
}

impl Provider {
    pub(super) fn new(preferred: bool, order: u64) -> Self {
        Self {
            state: State::Waiting,
            preferred,
            order,
            last_turn: None,
            size: None,
            held: Ranges::new(),
            asks: BTreeMap::new(),
            last_ask: 0,
            speed: SpeedEstimator::default(),
            busy_until: Time::ZERO,
            opened: Time::ZERO,
            last_active: Time::ZERO,
            losses: 0,
            false_claims: 0,
            error: None,
        }
    }

    /// Whether the provider has a stream.
    pub(super) fn is_active(&self) -> bool {
        matches!(self.state, State::Open | State::Opening { .. })
    }

    pub(super) fn is_ready(&self, now: Time) -> bool {
        self.state == State::Open && self.busy_until <= now
    }

    /// Returns the number of groups requested but not yet received.
    pub(super) fn in_flight(&self) -> u64 {
        self.asks.values().map(|ask| ask.left.count()).sum()
    }

    /// Estimates the seconds until all requests up to `number` are answered.
    pub(super) fn eta_secs(&self, now: Time, number: u32) -> f64 {
        let before = self.asks.range(..=number).map(|(_, ask)| ask.left.count());
        before.sum::<u64>() as f64 / self.speed.rate_now(now).max(0.01)
    }

    /// Clears the per-stream state: the advertisement and all requests.
    pub(super) fn reset(&mut self, state: State) {
        self.state = state;
        self.asks.clear();
        self.held = Ranges::new();
        self.size = None;
        self.speed.stop();
    }
}

/// An estimate of a provider's speed, and the window derived from it.
#[derive(Debug)]
pub(super) struct SpeedEstimator {
    /// Groups per second; 0 while unknown.
    pub(super) rate: f64,
    /// The shortest time from a request to its first group.
    latency: Option<Duration>,
    window: u64,
    /// The start of the current sample, while requests are outstanding.
    since: Option<Time>,
    count: u64,
}

impl Default for SpeedEstimator {
    fn default() -> Self {
        Self { rate: 0.0, latency: None, window: INITIAL_WINDOW, since: None, count: 0 }
    }
}

impl SpeedEstimator {
    /// Starts measuring, once a request is outstanding.
    pub(super) fn start(&mut self, now: Time) {
        if self.since.is_none() {
            (self.since, self.count) = (Some(now), 0);
        }
    }

    /// Stops measuring, once no request is outstanding.
    pub(super) fn stop(&mut self) {
        self.since = None;
    }

    pub(super) fn on_first(&mut self, latency: Duration) {
        self.latency = Some(self.latency.map_or(latency, |known| known.min(latency)));
    }

    pub(super) fn on_groups(&mut self, now: Time, count: u64) {
        self.count += count;
        let Some(since) = self.since.filter(|since| now.since(*since) >= SAMPLE) else { return };
        let sample = self.count as f64 / now.since(since).as_secs_f64();
        self.rate = if self.rate > 0.0 { 0.7 * self.rate + 0.3 * sample } else { sample };
        (self.since, self.count) = (Some(now), 0);
    }

    /// Returns the speed in groups per second, capped at the rate observed in the current sample.
    fn rate_now(&self, now: Time) -> f64 {
        let Some(since) = self.since else { return self.rate };
        // Assume that the next group is about to arrive.
        let allowed = (self.count + 1) as f64 / now.since(since).max(SAMPLE).as_secs_f64();
        if self.rate > 0.0 { self.rate.min(allowed) } else { allowed }
    }

    /// Adapts the window to the speed. It at most doubles, so that a lucky sample doesn't overload
    /// a slow provider. Latency is added because the window must also cover a round trip.
    pub(super) fn update_window(&mut self, config: &Config) {
        let time = config.ahead + self.latency.unwrap_or_default();
        let goal = (self.rate * time.as_secs_f64()) as u64;
        let goal = if self.rate > 0.0 { goal.min(self.window * 2) } else { self.window * 2 };
        self.window = goal.clamp(2, config.max_ahead.max(2));
    }

    /// Returns the maximum number of groups in flight.
    pub(super) fn window(&self) -> u64 {
        self.window
    }

    /// Returns the groups per request: at most half the window, so that two are in flight.
    pub(super) fn request_len(&self, config: &Config) -> u64 {
        (self.window / 2).clamp(1, config.max_ask)
    }
}
