//! Rate limits.

use std::time::Duration;

use aether_core::Time;

/// A token bucket. Its owner has the rate and the capacity, which all of its buckets share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TokenBucket {
    pub(crate) tokens: f64,
    at: Time,
}

impl TokenBucket {
    pub(crate) const fn full(capacity: f64, now: Time) -> Self {
        Self { tokens: capacity, at: now }
    }

    /// Adds `rate` tokens for each second since the last call, and returns the tokens.
    pub(crate) fn refill(&mut self, now: Time, rate: f64, capacity: f64) -> f64 {
        self.tokens = (self.tokens + now.since(self.at).as_secs_f64() * rate).min(capacity);
        self.at = now;
        self.tokens
    }
}

/// A count of requests in a fixed window of time.
#[derive(Debug)]
pub(crate) struct RateWindow {
    pub(crate) since: Time,
    requests: u32,
}

impl RateWindow {
    pub(crate) const fn new(now: Time) -> Self {
        Self { since: now, requests: 0 }
    }

    /// Counts a request, and returns whether it is within `limit` for each window of `length`.
    pub(crate) fn admit(&mut self, now: Time, length: Duration, limit: u32) -> bool {
        if now >= self.since + length {
            *self = Self::new(now);
        }
        self.requests = self.requests.saturating_add(1);
        self.requests <= limit
    }
}
