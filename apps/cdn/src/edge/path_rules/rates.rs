//! The rates that rules allow each client.

use std::{
    net::IpAddr,
    num::NonZeroU32,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use governor::{DefaultDirectRateLimiter, Quota, RateLimiter, clock::Clock as _};
use lru::LruCache;

use crate::rate_limit::network;

/// The number of pairs of a rule and a client that are counted. The least recent is forgotten.
const MAX_COUNTED: usize = 100_000;
const MAX_PERIOD: Duration = Duration::from_secs(7 * 24 * 3600);

/// Parses a rate such as `5/min` or `100/10s`. The whole number may be used at once.
pub(super) fn parse(text: &str) -> Result<Quota, String> {
    let quota = || {
        let (count, period) = text.split_once('/')?;
        let count: NonZeroU32 = count.trim().parse().ok()?;
        let period = period.trim();
        let (times, unit) = period.split_at(period.find(|letter: char| !letter.is_ascii_digit())?);
        let unit = match unit.trim() {
            "s" | "sec" | "second" | "seconds" => 1,
            "m" | "min" | "minute" | "minutes" => 60,
            "h" | "hour" | "hours" => 3600,
            "d" | "day" | "days" => 24 * 3600,
            _ => return None,
        };
        let times: u32 = if times.is_empty() { 1 } else { times.parse().ok()? };
        let period =
            Some(Duration::from_secs(unit) * times).filter(|period| *period <= MAX_PERIOD)?;
        Some(Quota::with_period(period / count.get())?.allow_burst(count))
    };
    quota().ok_or_else(|| {
        format!(
            "invalid rate {text:?}: expected one such as 10/s, 5/min or 100/6h, for at most 7 days"
        )
    })
}

/// What each client has used of each rule's rate at this edge.
pub(in crate::edge) struct Rates(Mutex<LruCache<(u64, IpAddr), DefaultDirectRateLimiter>>);

impl Default for Rates {
    fn default() -> Self {
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl Rates {
    /// Counts a request. If it exceeds the rate, returns the seconds until the next is allowed.
    pub(super) fn throttle(&self, rule: u64, quota: Quota, client: IpAddr) -> Option<u64> {
        let mut counted = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if counted.len() > MAX_COUNTED {
            counted.pop_lru();
        }
        let limiter = counted.get_or_insert((rule, network(client)), || RateLimiter::direct(quota));
        let next = limiter.check().err()?;
        Some(next.wait_time_from(limiter.clock().now()).as_secs() + 1)
    }
}
