//! Requests that come back to a cache that has forwarded them (RFC 8586).
//!
//! A cache adds its mark to the `CDN-Loop` header of each request to its origin, and refuses a
//! request that has the mark already.
//!
//! Every edge of the site refuses it, with status 508. A health check that comes back fails. One
//! site may stand in front of another site.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header, request::Parts};

use crate::{body::Body, clock::clock};

const CDN_LOOP: HeaderName = HeaderName::from_static("cdn-loop");
const PREFIX: &str = "aether-";
/// Minimum time between two warnings in the log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The name of a site in `CDN-Loop`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoopMark(pub(crate) u64);

impl LoopMark {
    fn text(self) -> String {
        format!("{PREFIX}{:016x}", self.0)
    }

    /// Appends the mark. The header becomes one line, since some proxies pass on only one.
    pub(crate) fn add_to(self, request: &mut HeaderMap) {
        let own = self.text();
        let lines = request.get_all(CDN_LOOP).into_iter().map(HeaderValue::as_bytes);
        let joined = lines.chain([own.as_bytes()]).collect::<Vec<_>>().join(&b", "[..]);
        let joined = HeaderValue::from_bytes(&joined);
        request.insert(CDN_LOOP, joined.expect("joined header values form a valid header value"));
    }
}

/// Returns the marks of the sites that a request has passed. Quotes are ignored, so that a client's
/// unclosed quote can't hide a mark.
///
/// A request must wait only for fetches that have passed the same sites. Otherwise two requests
/// that enter a loop at different sites would wait for each other, and neither would come back.
pub(crate) fn marks(request: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let lines = request.get_all(CDN_LOOP).into_iter();
    let members = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    members.map(<[u8]>::trim_ascii).filter(|member| member.starts_with(PREFIX.as_bytes()))
}

/// Refuses looping requests, and remembers when it last did.
#[derive(Default)]
pub(crate) struct LoopGuard(Mutex<Sightings>);

#[derive(Default)]
struct Sightings {
    last: Option<SystemTime>,
    logged: Option<SystemTime>,
}

impl LoopGuard {
    fn sightings(&self) -> MutexGuard<'_, Sightings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns status 508 for a request that has the mark.
    pub(crate) fn check(&self, mark: LoopMark, request: &Parts) -> Option<Response<Body>> {
        marks(&request.headers).find(|passed| *passed == mark.text().as_bytes())?;
        let now = clock();
        let mut sightings = self.sightings();
        sightings.last = Some(now);
        if sightings.logged.is_none_or(|logged| !(logged..logged + LOG_INTERVAL).contains(&now)) {
            sightings.logged = Some(now);
            tracing::warn!(
                path = request.uri.path(),
                "request loop: the origin leads back to this site; set the origin to the address \
                 of the server itself"
            );
        }
        Response::builder()
            .status(StatusCode::LOOP_DETECTED)
            .header(header::CONTENT_TYPE, "text/plain")
            .header(header::CACHE_CONTROL, "no-store")
            .body("request loop: the origin leads back to this site\n".to_owned().into())
            .ok()
    }

    #[cfg(feature = "mesh")]
    pub(crate) fn last(&self) -> Option<SystemTime> {
        self.sightings().last
    }

    #[cfg(feature = "mesh")]
    pub(crate) fn forget(&self) {
        *self.sightings() = Sightings::default();
    }
}
