//! When a certificate is due, and how long failed orders hold up the next, following Let's
//! Encrypt's integration guide. Does no I/O.
//!
//! A certificate is renewed when the authority advises (ARI). Without such advice, it is renewed
//! after two thirds of its life, or after half if its life is under ten days. The edge that ordered
//! the certificate goes first. The other edges step in after an eighth of the remaining time, and
//! after ten minutes at most.
//!
//! If an edge can't reach the authority, another edge tries at once, and the first tries again
//! after 5 seconds to 5 minutes. If an edge dies while ordering, another orders after about ten
//! seconds. An edge whose clock is wrong logs a warning, and judges certificates by the authority's
//! clock.

use std::{
    ops::Range,
    time::{Duration, SystemTime},
};

use serde::{Deserialize, Serialize};

use crate::hosting::coverage::CLOCK_TOLERANCE;

pub(super) const HOUR: Duration = Duration::from_secs(3600);

pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);

/// The backoff after the first failed order. It quadruples with each failure, up to a day.
const FIRST_RETRY: Duration = Duration::from_secs(15);

/// The longest `Retry-After` that is honoured: one week, the period of CAs' rate limits.
const MAX_IMPOSED: Duration = Duration::from_secs(7 * 24 * 3600);

/// The longest error that is kept, in characters.
const MAX_ERROR: usize = 1000;

/// Returns a time in seconds since 1970.
pub(crate) fn seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// The present, by two clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    /// The time since the host started. All waits are measured by it, so they are the same at
    /// edges whose dates differ.
    pub(super) uptime: Duration,
    /// The date, which only the dates in certificates are compared with.
    pub(super) date: SystemTime,
}

impl Now {
    /// Returns the date of an uptime, or the present date if that uptime has passed.
    pub(super) fn date_of(self, uptime: Duration) -> SystemTime {
        self.date + uptime.saturating_sub(self.uptime)
    }

    /// Lengthens a wait to one that another edge has told of. The time that the message took
    /// doesn't count as longer, or the edges would prolong each other's wait for ever.
    pub(super) fn prolong(self, until: &mut Duration, told: Duration) {
        if told > until.saturating_sub(self.uptime) + crate::edge::HOST_TIMEOUT {
            *until = self.uptime + told;
        }
    }
}

/// What tells one certificate of a domain from another. The greater one was issued later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Issue {
    pub(super) start: SystemTime,
    pub(super) end: SystemTime,
    /// The end of the serial number, which also spreads renewals over their window.
    pub(super) serial: u64,
}

impl Issue {
    pub(super) fn life(&self) -> Duration {
        self.end.duration_since(self.start).unwrap_or_default()
    }

    /// Whether this certificate should replace another, which hasn't expired.
    pub(super) fn is_better(&self, other: Option<Self>, now: SystemTime) -> bool {
        let has_begun = self.start <= now + CLOCK_TOLERANCE;
        now < self.end && other.is_none_or(|other| other < *self && has_begun)
    }

    /// Returns when to renew: within the CA's window if there is one, otherwise after two thirds of
    /// the lifetime, or after half if the lifetime is under ten days.
    pub(super) fn renewal(&self, window: Option<&Range<SystemTime>>) -> SystemTime {
        let life = self.life();
        match window {
            Some(window) => {
                let width = window.end.duration_since(window.start).unwrap_or_default();
                let lot = u32::from(self.serial.to_le_bytes()[0]);
                (window.start + width / 256 * lot).min(self.end - life / 10)
            }
            None if life < 10 * DAY => self.end - life / 2,
            None => self.end - life / 3,
        }
    }
}

/// A failed order.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) error: String,
    /// The CA's `Retry-After`.
    pub(super) imposed: Option<Duration>,
    pub(super) by_http: bool,
}

/// A domain's consecutive failed orders, at whichever edges. The two times are uptimes, except in
/// [a message](Self::tell).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Backoff {
    /// Counts the changes, so that edges keep the latest.
    version: u64,
    pub(super) count: u32,
    /// When the backoff allows the next order.
    retry_at: Duration,
    /// When the CA's `Retry-After` allows it.
    imposed_until: Duration,
    pub(super) last_error: Option<String>,
    /// Whether the last order was validated by HTTP-01.
    pub(super) by_http: bool,
}

impl Backoff {
    /// Records a failure, given the expiry of the certificate in use.
    pub(super) fn add(&mut self, now: Now, failure: Failure, expires: Option<SystemTime>) {
        let mut wait = FIRST_RETRY.saturating_mul(4_u32.saturating_pow(self.count)).min(DAY);
        if let Some(left) = expires.and_then(|end| end.duration_since(now.date).ok()) {
            wait = wait.min(HOUR.max(left / 2));
        }
        *self = Self {
            version: self.version.saturating_add(1),
            count: self.count.saturating_add(1),
            retry_at: now.uptime + wait,
            imposed_until: now.uptime + failure.imposed.unwrap_or_default().min(MAX_IMPOSED),
            last_error: Some(failure.error.chars().take(MAX_ERROR).collect()),
            by_http: failure.by_http,
        };
    }

    /// Ends the backoff. The CA's `Retry-After` still applies.
    pub(super) const fn retry_now(&mut self) {
        if self.count > 0 {
            self.version = self.version.saturating_add(1);
            self.retry_at = Duration::ZERO;
        }
    }

    pub(super) fn earliest_order(&self) -> Duration {
        self.retry_at.max(self.imposed_until)
    }

    /// Returns the record for another edge, with times that count from now.
    pub(super) fn tell(&self, now: Now) -> Self {
        Self {
            retry_at: self.retry_at.saturating_sub(now.uptime),
            imposed_until: self.imposed_until.saturating_sub(now.uptime),
            ..self.clone()
        }
    }

    /// Takes over what another edge [has told](Self::tell), if it is later. A `Retry-After` is
    /// never shortened.
    pub(super) fn hear(&mut self, now: Now, told: &Self) {
        let imposed = told.imposed_until.min(MAX_IMPOSED);
        if told.version <= self.version {
            return now.prolong(&mut self.imposed_until, imposed);
        }
        *self = Self {
            retry_at: now.uptime + told.retry_at.min(DAY),
            imposed_until: self.imposed_until.max(now.uptime + imposed),
            last_error: told.last_error.as_ref().map(|text| text.chars().take(MAX_ERROR).collect()),
            ..*told
        };
    }

    pub(super) fn store(&self, now: Now) -> StoredBackoff {
        StoredBackoff {
            version: self.version,
            count: self.count,
            retry_at: seconds(now.date_of(self.retry_at)),
            imposed_until: seconds(now.date_of(self.imposed_until)),
            last_error: self.last_error.clone(),
            by_http: self.by_http,
        }
    }

    /// Restores a record. Times that are too far ahead, because the clock was, are capped.
    pub(super) fn restore(now: Now, stored: StoredBackoff) -> Self {
        let left = |time: u64| Duration::from_secs(time.saturating_sub(seconds(now.date)));
        Self {
            version: stored.version.max(stored.count.into()),
            count: stored.count,
            retry_at: now.uptime + left(stored.retry_at).min(DAY),
            imposed_until: now.uptime + left(stored.imposed_until).min(MAX_IMPOSED),
            last_error: stored.last_error,
            by_http: stored.by_http,
        }
    }
}

/// A [`Backoff`] in its file, with times in seconds since 1970.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StoredBackoff {
    version: u64,
    count: u32,
    retry_at: u64,
    imposed_until: u64,
    last_error: Option<String>,
    by_http: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: SystemTime = SystemTime::UNIX_EPOCH;
    const NOW: Now = Now { uptime: Duration::ZERO, date: START };

    fn days(range: Range<u32>) -> Issue {
        Issue { start: START + range.start * DAY, end: START + range.end * DAY, serial: 128 }
    }

    #[test]
    fn renewal_is_by_the_window_or_by_the_length_of_the_life() {
        assert_eq!(days(0..90).renewal(None), START + 60 * DAY);
        assert_eq!(days(0..6).renewal(None), START + 3 * DAY);
        assert_eq!(days(0..90).renewal(Some(&(START..START + 2 * DAY))), START + DAY);
        let too_late = START + 100 * DAY;
        assert_eq!(days(0..90).renewal(Some(&(too_late..too_late))), START + 81 * DAY);
    }

    #[test]
    fn only_a_later_certificate_that_is_valid_replaces_another() {
        let now = START + 20 * DAY;
        let held = Some(days(10..100));
        assert!(days(15..60).is_better(held, now), "a replacement may be shorter");
        for worse in [days(10..100), days(5..200), days(15..20), days(21..200)] {
            assert!(!worse.is_better(held, now), "{worse:?}");
        }
        assert!(days(5..21).is_better(None, now) && !days(5..20).is_better(None, now));
    }

    #[test]
    fn failures_back_off_to_a_day_and_only_the_own_wait_can_be_skipped() {
        let mut backoff = Backoff::default();
        let mut fail = |imposed, expires| {
            backoff.add(NOW, Failure { error: String::new(), imposed, by_http: false }, expires);
            backoff.earliest_order().as_secs()
        };
        let waits: Vec<u64> = (0..40).map(|_| fail(None, None)).collect();
        assert_eq!((&waits[..3], waits[39]), (&[15, 60, 240][..], 86_400));
        assert_eq!(fail(None, Some(START + 8 * HOUR)), 4 * 3600);
        assert_eq!(fail(Some(2 * DAY), None), 2 * 86_400);
        backoff.retry_now();
        assert_eq!(backoff.earliest_order(), 2 * DAY);
    }

    #[test]
    fn a_record_of_an_earlier_release_is_read_and_capped() {
        let json = r#"{"count":2,"retry_at":99999999,"imposed_until":60,"last_error":"no"}"#;
        let restored = Backoff::restore(NOW, serde_json::from_str(json).unwrap());
        let mut other = Backoff::default();
        other.hear(Now { uptime: HOUR, ..NOW }, &restored.tell(NOW));
        assert_eq!((other.count, other.earliest_order()), (2, HOUR + DAY));
    }
}
