//! `Cache-Control`, and its equivalents targeted at CDN caches.

use std::{collections::BTreeSet, time::Duration};

use http::{HeaderMap, HeaderName, header};

use super::fields::{members, split};

/// The maximum duration; larger values are clamped to it (RFC 9111, section 1.2.2).
pub const MAX_AGE: Duration = Duration::from_secs(1 << 31);

/// This cache's name in `Surrogate-Control`, advertised to origins in `Surrogate-Capability`.
pub const SURROGATE: &str = "aether";

/// The header for directives targeted at CDN caches (RFC 9213).
pub(crate) const CDN_CONTROL: HeaderName = HeaderName::from_static("cdn-cache-control");

/// The caching directives of a request or a response.
///
/// If a directive is repeated, the more conservative value wins. An invalid number is treated as 0
/// (RFC 9111, section 4.2.1).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Control {
    /// The freshness lifetime.
    pub max_age: Option<Duration>,
    /// The freshness lifetime in shared caches such as this one (`s-maxage`).
    pub shared_max_age: Option<Duration>,
    /// The response must not be stored.
    pub no_store: bool,
    /// The response must be revalidated before each use.
    pub no_cache: bool,
    /// The response is for a single user.
    pub private: bool,
    /// The response may be stored even if the request had credentials, or the status isn't
    /// cacheable by default.
    pub public: bool,
    /// The response must not be served stale, even if the origin is unreachable.
    pub must_revalidate: bool,
    /// Like `must_revalidate`, for shared caches such as this one.
    pub proxy_revalidate: bool,
    /// The response may be stored only by caches that understand its status code.
    pub must_understand: bool,
    /// How long the response may be served stale during revalidation (RFC 5861, section 3).
    pub stale_while_revalidate: Option<Duration>,
    /// How long the response may be served stale if the origin fails (section 4).
    pub stale_if_error: Option<Duration>,
    /// The request must be served from a cache, never by the origin.
    pub only_if_cached: bool,
    /// Response headers that must not be stored.
    pub hidden: Vec<HeaderName>,
}

impl Control {
    /// Parses `Cache-Control`.
    pub fn of(fields: &HeaderMap) -> Self {
        let mut control = Self::default();
        for member in members(fields, &header::CACHE_CONTROL) {
            control.add_directive(member);
        }
        control
    }

    /// Parses a header that has the syntax of `Cache-Control`, however malformed.
    #[cfg(feature = "mesh")]
    pub(crate) fn of_header(fields: &HeaderMap, name: &HeaderName) -> Self {
        let mut control = Self::default();
        members(fields, name).for_each(|member| control.add_directive(member));
        control
    }

    /// Parses the directives targeted at this cache, if any: from `CDN-Cache-Control` (RFC 9213),
    /// or else from `Surrogate-Control` (Edge Architecture Specification, section 2.2). They take
    /// precedence over `Cache-Control` and `Expires`.
    pub fn targeted(fields: &HeaderMap) -> Option<Self> {
        let own = CDN_CONTROL;
        // A malformed header is ignored.
        if members(fields, &own).next().is_some() && members(fields, &own).all(is_well_formed) {
            let mut control = Self::default();
            members(fields, &own).for_each(|member| control.add_directive(member));
            return Some(control);
        }
        let surrogates = HeaderName::from_static("surrogate-control");
        let mut control = None;
        for member in members(fields, &surrogates) {
            let mut parts = member.split(|byte| *byte == b';').map(<[u8]>::trim_ascii);
            let (Some(directive), target) = (parts.next(), parts.next()) else { continue };
            if target.is_none_or(|target| target == SURROGATE.as_bytes()) {
                control.get_or_insert_with(Self::default).add_directive(directive);
            }
        }
        // Without a lifetime or a prohibition, fall back to the standard headers.
        control.filter(|control| control.no_store || control.private || control.max_age.is_some())
    }

    /// Parses the directives that apply to this cache: the targeted ones, or else `Cache-Control`.
    pub(crate) fn effective(fields: &HeaderMap) -> Self {
        Self::targeted(fields).unwrap_or_else(|| Self::of(fields))
    }

    /// Returns the explicit freshness lifetime for this cache, if any.
    pub fn lifetime(&self) -> Option<Duration> {
        self.shared_max_age.or(self.max_age)
    }

    /// Whether the response must reach nobody but the client that asked for it.
    pub(crate) const fn forbids_sharing(&self) -> bool {
        self.private || self.no_store && !self.must_understand
    }

    /// Whether this cache must never serve the response stale (RFC 9111, section 4.2.4).
    pub fn forbids_stale(&self) -> bool {
        let is_shared = self.proxy_revalidate || self.shared_max_age.is_some();
        self.must_revalidate || self.no_cache || is_shared
    }

    fn add_directive(&mut self, member: &[u8]) {
        let at = member.iter().position(|byte| *byte == b'=');
        let (name, value) = match at {
            Some(at) => (&member[..at], Some(unquoted(&member[at + 1..]))),
            None => (member, None),
        };
        let least = |known: &mut Option<Duration>| {
            let parsed = seconds(value.unwrap_or_default());
            *known = Some(known.map_or(parsed, |known| known.min(parsed)));
        };
        match &name.to_ascii_lowercase()[..] {
            b"max-age" => least(&mut self.max_age),
            b"s-maxage" => least(&mut self.shared_max_age),
            b"stale-while-revalidate" => least(&mut self.stale_while_revalidate),
            b"stale-if-error" => least(&mut self.stale_if_error),
            b"no-store" => self.no_store = true,
            b"public" => self.public = true,
            b"must-revalidate" => self.must_revalidate = true,
            b"proxy-revalidate" => self.proxy_revalidate = true,
            b"must-understand" => self.must_understand = true,
            b"only-if-cached" => self.only_if_cached = true,
            name @ (b"no-cache" | b"private") => match value {
                // The directive applies only to the listed headers.
                Some(listed) => {
                    let names = split(listed).map(HeaderName::from_bytes);
                    self.hidden.extend(names.filter_map(Result::ok));
                }
                None if name == b"private" => self.private = true,
                None => self.no_cache = true,
            },
            _ => {}
        }
    }
}

/// Adds to a response's `CDN-Cache-Control`, if it has one, that these headers are private.
pub(crate) fn hide<'a>(fields: &mut HeaderMap, names: impl IntoIterator<Item = &'a HeaderName>) {
    let Some(known) = Control::targeted(fields).filter(|_| fields.contains_key(CDN_CONTROL)) else {
        return;
    };
    let missing = names.into_iter().filter(|name| !known.hidden.contains(name));
    let missing: BTreeSet<&str> = missing.map(HeaderName::as_str).collect();
    if !missing.is_empty() {
        let directive = format!("private=\"{}\"", Vec::from_iter(missing).join(", "));
        fields.append(CDN_CONTROL, directive.parse().expect("header names are valid in a value"));
    }
}

/// Whether `member` is a valid dictionary member (RFC 8941, section 3.2) with a value that a
/// directive can have.
fn is_well_formed(member: &[u8]) -> bool {
    let is_key = |byte: &u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-' | b'.' | b'*');
    match member.iter().position(|byte| *byte == b'=') {
        None => member.iter().all(is_key),
        Some(at) => {
            let name = &member[..at];
            let value = &member[at + 1..];
            let is_text = value.len() > 1 && value.starts_with(b"\"") && value.ends_with(b"\"");
            let is_number = !value.is_empty() && value.iter().all(u8::is_ascii_digit);
            name.iter().all(is_key) && (is_text || is_number)
        }
    }
}

fn unquoted(value: &[u8]) -> &[u8] {
    let inner = value.strip_prefix(b"\"").and_then(|value| value.strip_suffix(b"\""));
    inner.unwrap_or(value)
}

/// Parses a number of seconds.
pub(super) fn seconds(digits: &[u8]) -> Duration {
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return Duration::ZERO;
    }
    let number = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
    number.map_or(MAX_AGE, |number| Duration::from_secs(number).min(MAX_AGE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::fields_of as of;

    fn control(line: &'static str) -> Control {
        Control::of(&of(&[("cache-control", line)]))
    }

    const fn secs(seconds: u64) -> Option<Duration> {
        Some(Duration::from_secs(seconds))
    }

    #[test]
    fn the_more_careful_counts() {
        assert_eq!(control("max-age=5, MAX-AGE=3").max_age, secs(3));
        assert_eq!(control(r#"x="max-age=3600", max-age="1""#).max_age, secs(1));
        assert_eq!(control("max-age=003600").max_age, secs(3600));
        assert_eq!(control("max-age=99999999999999999999999").max_age, Some(MAX_AGE));
        for unreadable in ["max-age=-1", "max-age='5'", "max-age", "max-age=5.0", "max-age=a5"] {
            assert_eq!(control(unreadable).max_age, secs(0), "{unreadable}");
        }
        let shared = control("max-age=1, s-maxage=9");
        assert_eq!((shared.lifetime(), shared.forbids_stale()), (secs(9), true));
    }

    #[test]
    fn some_fields_alone_may_be_hidden() {
        let some = control(r#"no-cache="a, B", private=c"#);
        assert!(!some.no_cache && !some.private);
        assert_eq!(some.hidden, ["a", "b", "c"]);
        assert!(control("No-CaChE").no_cache && control("Private").private);
    }

    #[test]
    fn what_is_said_to_this_cache_alone_counts_before_what_is_said_to_all() {
        let targeted = |lines: &[_]| Control::targeted(&of(lines));
        let own = ("cdn-cache-control", "max-age=5");
        let surrogates = ("surrogate-control", "max-age=7;aether, no-store;other");
        assert_eq!(targeted(&[own, surrogates]).unwrap().max_age, secs(5));
        let parsed = targeted(&[surrogates]).unwrap();
        assert_eq!((parsed.max_age, parsed.no_store), (secs(7), false));
        assert_eq!(targeted(&[("cdn-cache-control", "max-age=x"), surrogates]), Some(parsed));
        for nothing in ["max-age=5;other", "content=\"ESI/1.0\"", ""] {
            assert_eq!(targeted(&[("surrogate-control", nothing)]), None, "{nothing}");
        }
    }
}
