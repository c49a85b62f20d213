//! Pure functions that decide when to order a certificate, following Let's Encrypt's integration
//! guide.

use std::{
    ops::Range,
    time::{Duration, SystemTime},
};

use instant_acme::CertificateIdentifier;
use rustls::pki_types::{CertificateDer, Der};
use serde::{Deserialize, Serialize};
use x509_parser::{extensions::ParsedExtension, time::ASN1Time};

const HOUR: Duration = Duration::from_secs(3600);

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The backoff after the first failed order. It quadruples with each failure, up to a day.
const FIRST_RETRY: Duration = Duration::from_secs(15);

/// The longest `Retry-After` that is honoured: one week, the period of CAs' rate limits.
const MAX_IMPOSED: Duration = Duration::from_secs(7 * 24 * 3600);

/// Returns a time in seconds since 1970.
pub(crate) fn seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

/// The fields of a certificate that determine its renewal.
#[derive(Clone, Debug)]
pub(crate) struct Validity {
    start: SystemTime,
    pub(crate) end: SystemTime,
    /// The certificate's identifier at the CA (RFC 9773).
    pub(super) id: Option<CertificateIdentifier<'static>>,
    /// Jitter that spreads renewals over their window.
    lot: u8,
}

impl Validity {
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> anyhow::Result<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate)?;
        let time = |time: ASN1Time| {
            SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or(0))
        };
        let issuer = parsed.iter_extensions().find_map(|found| match found.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(issuer) => issuer.key_identifier.as_ref(),
            _ => None,
        });
        let serial = parsed.raw_serial();
        let id = issuer
            .map(|key| CertificateIdentifier::new(Der::from_slice(key.0), Der::from_slice(serial)));
        Ok(Self {
            start: time(parsed.validity().not_before),
            end: time(parsed.validity().not_after),
            id: id.map(CertificateIdentifier::into_owned),
            lot: serial.last().copied().unwrap_or(0),
        })
    }

    /// Returns when to renew: within the CA's window if there is one, otherwise after two thirds of
    /// the lifetime, or after half if the lifetime is under ten days.
    pub(super) fn renewal(&self, window: Option<&Range<SystemTime>>) -> SystemTime {
        let life = self.end.duration_since(self.start).unwrap_or_default();
        match window {
            Some(window) => {
                let width = window.end.duration_since(window.start).unwrap_or_default();
                (window.start + width / 256 * self.lot.into()).min(self.end - life / 10)
            }
            None if life < 10 * DAY => self.end - life / 2,
            None => self.end - life / 3,
        }
    }
}

/// A domain's consecutive failed orders. Persisted across restarts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Failures {
    pub(super) count: u32,
    /// When this node's backoff allows the next order, in seconds since 1970. `imposed_until` is
    /// when the CA's `Retry-After` allows it.
    retry_at: u64,
    imposed_until: u64,
    pub(super) last_error: Option<String>,
}

impl Failures {
    /// Records a failure, given the CA's `Retry-After` and the expiry of the certificate in use.
    pub(super) fn add(
        &mut self,
        now: SystemTime,
        error: String,
        (imposed, expires): (Option<Duration>, Option<SystemTime>),
    ) {
        let mut wait = FIRST_RETRY.saturating_mul(4_u32.saturating_pow(self.count)).min(DAY);
        if let Some(left) = expires.and_then(|end| end.duration_since(now).ok()) {
            wait = wait.min(HOUR.max(left / 2));
        }
        let imposed_until = seconds(now + imposed.unwrap_or_default().min(MAX_IMPOSED));
        let count = self.count.saturating_add(1);
        let last_error = Some(error);
        *self = Self { count, retry_at: seconds(now + wait), imposed_until, last_error };
    }

    /// Clears this node's backoff. The CA's `Retry-After` still applies.
    pub(super) const fn retry_now(&mut self) {
        self.retry_at = 0;
    }

    /// Caps retry times that are too far in the future because the clock was ahead when they were
    /// recorded.
    pub(super) fn clamp(&mut self, now: SystemTime) {
        self.retry_at = self.retry_at.min(seconds(now + DAY));
        self.imposed_until = self.imposed_until.min(seconds(now + MAX_IMPOSED));
    }

    pub(super) fn earliest_order(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(self.retry_at.max(self.imposed_until))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: SystemTime = SystemTime::UNIX_EPOCH;

    #[test]
    fn renewal_is_by_the_window_or_by_the_length_of_the_life() {
        let lasting = |days| Validity { start: START, end: START + days * DAY, id: None, lot: 128 };
        assert_eq!(lasting(90).renewal(None), START + 60 * DAY);
        assert_eq!(lasting(6).renewal(None), START + 3 * DAY);
        assert_eq!(lasting(90).renewal(Some(&(START..START + 2 * DAY))), START + DAY);
        let too_late = START + 100 * DAY;
        assert_eq!(lasting(90).renewal(Some(&(too_late..too_late))), START + 81 * DAY);
    }

    #[test]
    fn failures_back_off_to_a_day_and_only_the_own_wait_can_be_skipped() {
        let mut failures = Failures::default();
        let mut fail = |imposed, expires| {
            failures.add(START, String::new(), (imposed, expires));
            seconds(failures.earliest_order())
        };
        let waits: Vec<u64> = (0..40).map(|_| fail(None, None)).collect();
        assert_eq!((&waits[..3], waits[39]), (&[15, 60, 240][..], 86_400));
        assert_eq!(fail(None, Some(START + 8 * HOUR)), 4 * 3600);
        assert_eq!(fail(Some(2 * DAY), None), 2 * 86_400);
        failures.retry_now();
        assert_eq!(failures.earliest_order(), START + 2 * DAY);
    }
}
