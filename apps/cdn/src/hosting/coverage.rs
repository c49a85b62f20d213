//! Which certificate a handshake gets, and which names are thereby served.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant, SystemTime},
};

use rustls::pki_types::CertificateDer;
use tokio::sync::watch;
use x509_parser::{extensions::GeneralName, time::ASN1Time};

use crate::clock::{clock, instant};

/// How far two clocks may differ and still count as the same.
pub(super) const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

/// The clock by which certificates are judged: the machine's, unless the certificate authority's
/// was found to differ from it.
#[derive(Clone, Debug, Default)]
pub(super) struct CertificateClock(Arc<Mutex<Option<(SystemTime, Instant)>>>);

impl CertificateClock {
    pub(super) fn now(&self) -> SystemTime {
        self.correct(clock())
    }

    fn correct(&self, local: SystemTime) -> SystemTime {
        let told = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        told.map_or(local, |(time, at)| time + at.elapsed())
    }

    /// Takes note of the authority's time, and returns whether that moved this clock.
    pub(super) fn set(&self, told: SystemTime) -> bool {
        let differs = |time: SystemTime| {
            time.duration_since(told).unwrap_or_else(|error| error.duration()) > CLOCK_TOLERANCE
        };
        let has_moved = differs(self.now());
        let is_wrong = differs(clock());
        if has_moved && is_wrong {
            tracing::warn!(
                "this machine's clock is wrong: by the certificate authority's it is {}, and \
                 certificates are judged by that",
                httpdate::fmt_http_date(told)
            );
        }
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) =
            is_wrong.then(|| (told, instant()));
        has_moved
    }
}

/// Returns the wildcard that stands for a name: `*.shop.example` for `www.shop.example`.
fn wildcard_for(name: &str) -> Option<String> {
    name.split_once('.').map(|(_, parent)| format!("*.{parent}"))
}

/// The names and the time for which a certificate is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leaf {
    names: Vec<String>,
    pub(super) start: SystemTime,
    pub(super) end: SystemTime,
}

impl Leaf {
    pub(super) fn of(certificate: &CertificateDer<'_>) -> anyhow::Result<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate)?;
        let time = |time: ASN1Time| {
            SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or(0))
        };
        let extension = parsed.subject_alternative_name()?;
        let names = extension.iter().flat_map(|extension| &extension.value.general_names);
        let names = names.filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        });
        Ok(Self {
            names: names.collect(),
            start: time(parsed.validity().not_before),
            end: time(parsed.validity().not_after),
        })
    }

    /// Whether the certificate is for a name, which is in lower case and may be a wildcard.
    pub(super) fn is_for(&self, name: &str) -> bool {
        let wildcard = wildcard_for(name);
        self.names.iter().any(|own| own == name || Some(own) == wildcard.as_ref())
    }

    fn covers(&self, name: &str, now: SystemTime) -> bool {
        self.start <= now + CLOCK_TOLERANCE && now < self.end && self.is_for(name)
    }
}

/// The certificates that a host presents, by domain.
pub(super) type Leaves = BTreeMap<String, Leaf>;

/// Chooses the certificate for a name: the name's own, or else its wildcard's, or else the first.
/// One that is valid goes before one that isn't.
pub(super) fn choose<'a>(
    leaves: &'a Leaves,
    name: &str,
    now: SystemTime,
) -> Option<(&'a String, &'a Leaf)> {
    let own = leaves.get_key_value(name);
    let wildcard = wildcard_for(name).and_then(|wildcard| leaves.get_key_value(&wildcard));
    let mut candidates = [own, wildcard, leaves.first_key_value()].into_iter().flatten();
    candidates.clone().find(|(_, leaf)| leaf.covers(name, now)).or_else(|| candidates.next())
}

/// A live view of the names that a host has valid certificates for. Cloning is cheap.
#[derive(Clone, Debug)]
pub(super) struct Coverage {
    pub(super) leaves: watch::Receiver<Leaves>,
    pub(super) clock: CertificateClock,
}

impl Coverage {
    /// Whether a handshake for a name gets a certificate that is valid for it. The name may be a
    /// wildcard. `now` is the machine's time, which is corrected if it is known to be wrong.
    pub(super) fn covers(&self, name: &str, now: SystemTime) -> bool {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let now = self.clock.correct(now);
        choose(&self.leaves.borrow(), &name, now).is_some_and(|(_, leaf)| leaf.covers(&name, now))
    }

    /// Waits until a certificate is added, replaced or removed. An expiry isn't such a change.
    pub(super) async fn changed(&mut self) {
        if self.leaves.changed().await.is_err() {
            std::future::pending().await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(number * 86_400)
    }

    #[test]
    fn a_name_is_covered_by_its_own_certificate_or_its_wildcard_while_that_is_valid() {
        let leaf = |name: &str, end| {
            (name.to_owned(), Leaf { names: vec![name.to_owned()], start: day(1), end: day(end) })
        };
        let leaves = Leaves::from([leaf("*.shop.test", 9), leaf("www.shop.test", 5)]);
        let chosen = |name, now| choose(&leaves, name, day(now)).unwrap().0;
        assert_eq!(chosen("www.shop.test", 2), "www.shop.test");
        assert_eq!(chosen("www.shop.test", 6), "*.shop.test");
        assert_eq!(chosen("www.shop.test", 10), "www.shop.test");

        let leaves = watch::channel(leaves).1;
        let coverage = Coverage { leaves, clock: CertificateClock::default() };
        for name in ["www.shop.test", "IMG.shop.test.", "*.shop.test"] {
            let covered = [0, 2, 9].map(|now| coverage.covers(name, day(now)));
            assert_eq!(covered, [false, true, false], "{name}");
        }
        for name in ["shop.test", "a.b.shop.test", "*.b.shop.test", "*.test", "other.test", ""] {
            assert!(!coverage.covers(name, day(2)), "{name}");
        }
        assert!(coverage.clock.set(day(2)) && !coverage.clock.set(day(2)));
        assert!(coverage.covers("www.shop.test", day(100)), "the authority's time counts");
    }
}
