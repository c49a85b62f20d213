//! The age and freshness of responses.

use std::time::{Duration, SystemTime};

use http::{HeaderMap, StatusCode, header};

use super::{
    control::{Control, MAX_AGE, seconds},
    fields::{date, members},
};

const OLDEST: SystemTime = SystemTime::UNIX_EPOCH;
/// Maximum heuristic freshness lifetime. It is long enough to shield the origin from bursts, and
/// short enough that a new release or a deleted file becomes visible without a purge.
const MAX_HEURISTIC: Duration = Duration::from_secs(10);

/// The request time and response time of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// When the request was sent.
    pub asked: SystemTime,
    /// When the response head was received.
    pub came: SystemTime,
}

/// Lifetimes for responses that don't specify their own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defaults {
    /// How long a stale response may be served if the origin fails, provided it was once fresh.
    pub grace: Duration,
    /// How long a client error such as 404 or 405 stays fresh.
    pub errors: Duration,
}

/// The freshness of a stored response at a given time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// May be served as is.
    Fresh,
    /// May be served while it is revalidated in the background.
    Renewable,
    /// Must be revalidated before it is served.
    Stale,
}

/// The freshness policy of a response: how long it may be served, fresh or stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
pub struct Policy {
    /// The time at which the response's age was 0.
    born: SystemTime,
    lifetime: Duration,
    is_always_asked: bool,
    while_revalidate: Duration,
    if_error: Duration,
}

impl Policy {
    /// Computes a response's policy from its explicit directives. Without any, the lifetime is a
    /// tenth of the time since the response was last modified (RFC 9111, section 4.2), capped at
    /// ten seconds. Failing that, `defaults` applies.
    pub fn new(
        status: StatusCode,
        fields: &HeaderMap,
        control: &Control,
        times: Times,
        defaults: Defaults,
    ) -> Self {
        Self::aged(age(fields, times), status, fields, control, (times, defaults))
    }

    /// Like [`new`](Self::new), for a response whose age on arrival is known.
    pub(crate) fn aged(
        age: Duration,
        status: StatusCode,
        fields: &HeaderMap,
        control: &Control,
        (times, defaults): (Times, Defaults),
    ) -> Self {
        let forbids = control.forbids_stale();
        let unless = |time: Duration| if forbids { Duration::ZERO } else { time };
        let lifetime = match age < MAX_AGE {
            true => lifetime(status, fields, control, (times, defaults)),
            false => Duration::ZERO,
        };
        // A response that always needs revalidation may be private to the requester.
        let grace = if lifetime.is_zero() { Duration::ZERO } else { defaults.grace };
        Self {
            // Clamp the age: a response that claims to be older than HTTP itself has an unknown
            // age.
            born: times.came.checked_sub(age).map_or(OLDEST, |born| born.max(OLDEST)),
            lifetime,
            is_always_asked: control.no_cache,
            while_revalidate: unless(control.stale_while_revalidate.unwrap_or_default()),
            if_error: unless(control.stale_if_error.unwrap_or(grace)),
        }
    }

    /// Returns the time at which the response's age was 0.
    pub(crate) const fn born(&self) -> SystemTime {
        self.born
    }

    /// Returns the response's current age (RFC 9111, section 4.2.3).
    pub fn age(&self, now: SystemTime) -> Duration {
        now.duration_since(self.born).unwrap_or_default()
    }

    /// Returns the seconds of freshness left, or if negative, the seconds since expiry.
    pub fn left(&self, now: SystemTime) -> i64 {
        let seconds = |time: Duration| i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
        seconds(self.lifetime).saturating_sub(seconds(self.age(now)))
    }

    /// Whether the response can ever be served without revalidation.
    pub fn is_of_use(&self) -> bool {
        !self.is_always_asked && !self.lifetime.is_zero()
    }

    /// Returns the response's freshness at `now`.
    pub fn state(&self, now: SystemTime) -> State {
        let age = self.age(now);
        if self.is_always_asked {
            State::Stale
        } else if age < self.lifetime {
            State::Fresh
        } else if age < self.lifetime + self.while_revalidate {
            State::Renewable
        } else {
            State::Stale
        }
    }

    /// Whether the response may be served if the origin fails.
    pub fn stands_in(&self, now: SystemTime) -> bool {
        !self.is_always_asked && self.age(now) < self.lifetime + self.if_error
    }

    /// Marks the response as stale from `now`. The usual rules for stale responses apply.
    pub fn expire(&mut self, now: SystemTime) {
        self.lifetime = self.lifetime.min(self.age(now));
    }
}

/// Whether a request asks for a stored response of this age to be revalidated, as a browser's
/// reload does (RFC 9111, section 5.2.1). Since any client can send such a request, response
/// directives targeted at this cache override it.
pub fn is_reload(request: &HeaderMap, stored: &HeaderMap, age: Duration) -> bool {
    let is_wanted = if request.contains_key(header::CACHE_CONTROL) {
        let control = Control::of(request);
        control.no_cache || control.max_age.is_some_and(|max_age| max_age <= age)
    } else {
        members(request, &header::PRAGMA).any(|it| it.eq_ignore_ascii_case(b"no-cache"))
    };
    is_wanted && Control::targeted(stored).is_none()
}

fn age(fields: &HeaderMap, times: Times) -> Duration {
    let apparent =
        date(fields, &header::DATE).and_then(|date| times.came.duration_since(date).ok());
    let reported = match members(fields, &header::AGE).next() {
        None => Duration::ZERO,
        Some(digits) if digits.iter().all(u8::is_ascii_digit) => seconds(digits),
        // The `Age` is invalid, so the response has spent an unknown time in another cache.
        Some(_) => MAX_AGE,
    };
    let delay = times.came.duration_since(times.asked).unwrap_or_default();
    apparent.unwrap_or_default().max(reported + delay)
}

fn lifetime(
    status: StatusCode,
    fields: &HeaderMap,
    control: &Control,
    (times, defaults): (Times, Defaults),
) -> Duration {
    if let Some(explicit) = control.lifetime() {
        return explicit;
    }
    let date = date(fields, &header::DATE).unwrap_or(times.came);
    if fields.contains_key(header::EXPIRES) {
        let expires = super::fields::date(fields, &header::EXPIRES);
        let left = expires.and_then(|expires| expires.duration_since(date).ok());
        return left.unwrap_or_default();
    }
    let changed = super::fields::date(fields, &header::LAST_MODIFIED);
    let unchanged = changed.and_then(|changed| date.duration_since(changed).ok());
    match unchanged {
        Some(time) if control.public || allows_heuristic(status) => (time / 10).min(MAX_HEURISTIC),
        None if allows_heuristic(status) && status.is_client_error() => defaults.errors,
        _ => Duration::ZERO,
    }
}

/// Whether a status code is heuristically cacheable (RFC 9110, section 15.1).
pub(super) fn allows_heuristic(status: StatusCode) -> bool {
    matches!(status.as_u16(), 200 | 203 | 204 | 206 | 300 | 301 | 308 | 404 | 405 | 410 | 414 | 501)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(60);
    const ERRORS: Duration = Duration::from_secs(10);

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000 + seconds)
    }

    fn policy(status: u16, lines: &[(&'static str, String)]) -> Policy {
        let lines: Vec<_> = lines.iter().map(|(name, value)| (*name, &value[..])).collect();
        let fields = crate::rules::fields_of(&lines);
        let times = Times { asked: at(100), came: at(102) };
        let status = StatusCode::from_u16(status).unwrap();
        Policy::new(
            status,
            &fields,
            &Control::of(&fields),
            times,
            Defaults { grace: GRACE, errors: ERRORS },
        )
    }

    fn on(seconds: u64) -> String {
        httpdate::fmt_http_date(at(seconds))
    }

    #[test]
    fn age_is_the_most_that_is_known() {
        let ages = |lines: &[(&'static str, String)]| policy(200, lines).age(at(110)).as_secs();
        assert_eq!(ages(&[]), 10, "the delay counts: the response may have been made at once");
        assert_eq!(ages(&[("date", on(90))]), 20);
        assert_eq!(ages(&[("date", on(90)), ("age", "30".into())]), 40);
        assert_eq!(ages(&[("age", "7, 0".into())]), 17, "the first counts");
        for unreadable in ["-1", "1.5", "a", "1;a=b"] {
            let explicit = ("cache-control", "max-age=99999999999".to_owned());
            let unknown = policy(200, &[("age", unreadable.into()), explicit]);
            assert_eq!(unknown.state(at(110)), State::Stale, "{unreadable}");
            assert!(unknown.born >= SystemTime::UNIX_EPOCH, "it can be written down");
        }
    }

    #[test]
    fn it_is_fresh_for_as_long_as_is_said_or_else_guessed() {
        let left = |status, lines: &[(&'static str, String)]| policy(status, lines).left(at(102));
        let date = ("date", on(102));
        let expires = ("expires", on(152));
        let unchanged = ("last-modified", on(2));
        assert_eq!(left(200, &[date.clone(), expires.clone()]), 48);
        let explicit = ("cache-control", "max-age=7".to_owned());
        assert_eq!(left(200, &[date.clone(), expires, explicit]), 5);
        assert_eq!(left(200, &[date.clone(), ("expires", "0".into())]), -2);
        assert_eq!(left(404, &[date.clone(), unchanged.clone()]), 8);
        assert_eq!(left(500, &[date.clone(), unchanged.clone()]), -2);
        assert_eq!((left(404, &[]), left(200, &[]), left(500, &[])), (8, -2, -2));
        let public = ("cache-control", "public".to_owned());
        assert_eq!(left(500, &[date, unchanged, public]), 8);
    }

    #[test]
    fn what_is_stale_is_used_only_where_that_is_allowed() {
        let explicit = |line: &str| policy(200, &[("cache-control", line.to_owned())]);
        let quiet = explicit("max-age=10");
        assert_eq!((quiet.state(at(109)), quiet.state(at(110))), (State::Fresh, State::Stale));
        assert!(quiet.stands_in(at(169)) && !quiet.stands_in(at(170)));
        let long = explicit("max-age=10, stale-while-revalidate=5, stale-if-error=500");
        assert_eq!((long.state(at(114)), long.state(at(115))), (State::Renewable, State::Stale));
        assert!(long.stands_in(at(600)));
        for strict in ["must-revalidate", "proxy-revalidate", "s-maxage=10", "no-cache"] {
            let strict = explicit(&format!("max-age=10, stale-while-revalidate=5, {strict}"));
            assert_eq!(strict.state(at(111)), State::Stale);
            assert!(!strict.stands_in(at(111)));
        }
        assert!(!explicit("max-age=0").stands_in(at(111)), "it never was for all");
        let mut expired = quiet;
        expired.expire(at(105));
        assert_eq!(expired.state(at(105)), State::Stale);
        assert!(expired.stands_in(at(105)));
    }
}
