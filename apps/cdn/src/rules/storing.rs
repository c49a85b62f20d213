//! The rules for which responses may be stored.

use http::{HeaderMap, HeaderName, Method, StatusCode, header};

use super::{
    control::Control,
    freshness::{Policy, allows_heuristic},
};

/// The class of requests that a stored response may be served to. Each variant includes the ones
/// before it.
///
/// A response is stored only if it may be served to every request in the requester's class. So a
/// response to one user reaches no one else unless it is marked as shareable, and an identified
/// user doesn't get a response meant for anonymous users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "mesh", derive(serde::Serialize, serde::Deserialize))]
pub enum Audience {
    /// Anonymous requests, for which heuristic freshness is allowed.
    Strangers,
    /// Anonymous requests, and requests with a `Cookie` or an API key. The response must have an
    /// explicit lifetime or be public.
    Visitors,
    /// All requests, including those with `Authorization` (RFC 9111, section 3.5).
    All,
}

/// Whether a header other than `Authorization` may identify a client. `Cookie` alone isn't enough,
/// since API clients send no cookies, and each API has its own name for a key.
fn is_credential(name: &HeaderName) -> bool {
    let is_telling = |word: &str| {
        ["key", "token", "secret", "signature", "sessionid"].iter().any(|end| word.ends_with(end))
            || matches!(word, "auth" | "authorization" | "jwt" | "password" | "session")
    };
    name == header::COOKIE || name.as_str().split(['-', '_']).any(is_telling)
}

impl Audience {
    /// Returns the class that a request belongs to.
    pub fn asking(request: &HeaderMap) -> Self {
        if request.contains_key(header::AUTHORIZATION) {
            Self::All
        } else if request.keys().any(is_credential) {
            Self::Visitors
        } else {
            Self::Strangers
        }
    }

    /// Returns the widest class that a response with these headers may serve.
    pub fn of(fields: &HeaderMap, control: &Control, policy: &Policy) -> Self {
        let is_explicit = control.public || has_lifetime(fields, control);
        // Frameworks send `public, max-age=0` for any file.
        if is_explicit && policy.is_of_use() { Self::of_explicit(control) } else { Self::Strangers }
    }

    /// Returns the widest class that these directives alone share a response with, if any.
    #[cfg(feature = "mesh")]
    pub(crate) fn of_lifetime(control: &Control) -> Option<Self> {
        let is_shared = !(control.no_cache || control.no_store || control.private);
        control.lifetime().filter(|time| is_shared && !time.is_zero())?;
        Some(Self::of_explicit(control))
    }

    const fn of_explicit(control: &Control) -> Self {
        match control.public || control.must_revalidate || control.shared_max_age.is_some() {
            true => Self::All,
            false => Self::Visitors,
        }
    }
}

/// Whether concurrent anonymous requests may share a response even if later requests can't reuse
/// it. This requires that the response has no explicit lifetime (RFC 9111, section 4.2.2).
pub fn is_of_the_moment(status: StatusCode, fields: &HeaderMap, control: &Control) -> bool {
    allows_heuristic(status) && is_silent(fields, control)
}

/// Whether a response says nothing about how long it may be reused.
pub(crate) fn is_silent(fields: &HeaderMap, control: &Control) -> bool {
    !control.no_cache && !has_lifetime(fields, control)
}

/// Whether a response has an explicit freshness lifetime.
pub(crate) fn has_lifetime(fields: &HeaderMap, control: &Control) -> bool {
    control.lifetime().is_some() || fields.contains_key(header::EXPIRES)
}

/// The reason why a response can't be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "Unfit")]
pub enum Uncacheable {
    /// The response doesn't represent the result of a `GET`.
    Method,
    /// The status isn't storable, as with a partial or interim response.
    Status,
    /// The request or the response has `no-store`.
    Forbidden,
    /// The response is for a single user.
    Private,
    /// The `Vary` header makes it impossible to tell which requests the response matches.
    Varies,
    /// The response could never be reused.
    Useless,
}

/// Checks whether the response to a request may be stored (RFC 9111, section 3).
///
/// # Errors
/// Returns the reason why the response may not be stored.
pub fn check(
    (method, request): (&Method, &HeaderMap),
    (status, fields): (StatusCode, &HeaderMap),
    control: &Control,
    policy: &Policy,
) -> Result<(), Uncacheable> {
    // A POST response is storable if it has an explicit lifetime and declares that a GET would
    // return the same (RFC 9110, section 9.3.3). The caller checks `Content-Location`.
    if method != Method::GET && !(method == Method::POST && has_lifetime(fields, control)) {
        return Err(Uncacheable::Method);
    }
    let is_understood = status.canonical_reason().is_some();
    if status.is_informational()
        // These statuses depend on a range or a precondition, and neither is part of the cache key.
        || matches!(status.as_u16(), 206 | 304 | 412 | 416)
        || control.must_understand && !is_understood
    {
        return Err(Uncacheable::Status);
    }
    // `must-understand` overrides `no-store` for a known status (RFC 9111, section 5.2.2.3).
    let is_forbidden = control.no_store && !control.must_understand;
    if is_forbidden || Control::of(request).no_store {
        return Err(Uncacheable::Forbidden);
    }
    // Anyone who receives a user's cookie can act as that user, so no directive makes a cookie
    // shareable.
    let sets_cookie =
        fields.contains_key(header::SET_COOKIE) && !control.hidden.contains(&header::SET_COOKIE);
    let audience = Audience::of(fields, control, policy);
    if control.private || sets_cookie || audience < Audience::asking(request) {
        return Err(Uncacheable::Private);
    }
    let is_validated =
        [header::ETAG, header::LAST_MODIFIED].iter().any(|it| fields.contains_key(it));
    if policy.is_of_use() || is_validated { Ok(()) } else { Err(Uncacheable::Useless) }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::rules::freshness::{Defaults, Times};

    fn fields(text: &str) -> HeaderMap {
        let mut fields = HeaderMap::new();
        for line in text.lines() {
            let (name, value) = line.split_once(": ").unwrap();
            let name: HeaderName = name.parse().unwrap();
            fields.append(name, value.parse().unwrap());
        }
        fields
    }

    fn of(method: Method, request: &str, status: u16, said: &str) -> Result<(), Uncacheable> {
        let request = fields(request);
        let said = fields(said);
        let status = StatusCode::from_u16(status).unwrap();
        let control = Control::of(&said);
        let now = SystemTime::UNIX_EPOCH;
        let times = Times { asked: now, came: now };
        let policy = Policy::new(status, &said, &control, times, Defaults::default());
        check((&method, &request), (status, &said), &control, &policy)
    }

    #[test]
    fn what_may_be_stored_is_said_by_all_three() {
        let fresh = "cache-control: max-age=5";
        let get = |request, status, said| of(Method::GET, request, status, said);
        assert_eq!(get("", 200, fresh), Ok(()));
        assert_eq!(get("", 599, fresh), Ok(()));
        assert_eq!(
            get("", 599, "cache-control: max-age=5, must-understand"),
            Err(Uncacheable::Status)
        );
        assert_eq!(get("", 200, "cache-control: no-store, must-understand, max-age=5"), Ok(()));
        assert_eq!(get("", 206, fresh), Err(Uncacheable::Status));
        assert_eq!(get("", 200, "cache-control: max-age=5, no-store"), Err(Uncacheable::Forbidden));
        assert_eq!(get("cache-control: no-store", 200, fresh), Err(Uncacheable::Forbidden));
        assert_eq!(get("", 200, "cache-control: max-age=5, private"), Err(Uncacheable::Private));
        assert_eq!(get("", 200, "cache-control: no-cache"), Err(Uncacheable::Useless));
        assert_eq!(get("", 200, "cache-control: no-cache\netag: \"a\""), Ok(()));
        assert_eq!(of(Method::HEAD, "", 200, fresh), Err(Uncacheable::Method));
        assert_eq!(of(Method::POST, "", 200, fresh), Ok(()));
        assert_eq!(of(Method::POST, "", 200, "etag: \"a\""), Err(Uncacheable::Method));
    }

    #[test]
    fn what_was_asked_with_credentials_is_stored_only_if_all_may_see_it() {
        let get = |said| of(Method::GET, "authorization: x", 200, said);
        assert_eq!(get("cache-control: max-age=5"), Err(Uncacheable::Private));
        assert_eq!(get("cache-control: max-age=5, proxy-revalidate"), Err(Uncacheable::Private));
        for said in ["public, max-age=5", "must-revalidate, max-age=5", "s-maxage=5"] {
            assert_eq!(
                of(Method::GET, "authorization: x", 200, &format!("cache-control: {said}")),
                Ok(())
            );
        }
    }

    #[test]
    fn nothing_is_guessed_of_what_was_asked_with_a_cookie() {
        let changed = "last-modified: Thu, 01 Jan 1970 00:00:00 GMT\n\
                       date: Fri, 02 Jan 1970 00:00:00 GMT";
        let with = |cookie, said: &str| of(Method::GET, cookie, 200, &format!("{changed}\n{said}"));
        let get = |said: &str| with("cookie: a=b", said);
        assert_eq!(with("", "etag: \"a\""), Ok(()), "strangers are all alike");
        assert_eq!(get("etag: \"a\""), Err(Uncacheable::Private));
        assert_eq!(with("x-api-key: a", "etag: \"a\""), Err(Uncacheable::Private));
        for said in ["max-age=0", "no-cache", "no-cache, max-age=5", "public, max-age=0"] {
            assert_eq!(get(&format!("cache-control: {said}")), Err(Uncacheable::Private), "{said}");
        }
        for said in ["max-age=5", "s-maxage=5", "public"] {
            assert_eq!(get(&format!("cache-control: {said}")), Ok(()), "{said}");
        }
        assert_eq!(get("expires: Sat, 03 Jan 1970 00:00:00 GMT"), Ok(()));
        assert_eq!(get("expires: 0"), Err(Uncacheable::Private));
    }

    #[test]
    fn a_cookie_is_for_one_user() {
        let get = |said: &str| of(Method::GET, "", 200, &format!("set-cookie: a=b\n{said}"));
        assert_eq!(get("cache-control: public, s-maxage=5"), Err(Uncacheable::Private));
        assert_eq!(get("cache-control: max-age=5, no-cache=\"set-cookie\""), Ok(()));
    }
}
