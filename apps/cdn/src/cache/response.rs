//! Responses to clients: full or partial stored responses, stale fallbacks for a failing origin,
//! and errors.

use std::{ops::Range, slice, sync::Arc, time::SystemTime};

use http::{HeaderValue, Method, Response, StatusCode, header};

use super::{Uncached, request::KeyedRequest};
use crate::{
    body::{Body, Failure},
    origin::TimedOut,
    rules::{
        ranges,
        status::{CACHE_STATUS, CacheStatus},
    },
    store::{FlightOutcome, OriginFailure, Stored},
    upstreams::Unavailable,
};

/// A response, and how the cache came by it.
pub(super) type Answer = (Response<Body>, CacheStatus);

/// A response extension that holds the stored response being served, and the byte range. For a
/// sliced response, the body must still be added.
#[derive(Clone)]
pub(super) struct Source(pub(super) Arc<Stored>, pub(super) Range<u64>);

/// Whether the status indicates an origin failure (RFC 5861, section 4).
pub(crate) fn has_failed(response: &Response<Body>) -> bool {
    matches!(response.status().as_u16(), 500 | 502..=504)
}

/// Serves a collapsed request from the result of the fetch that it waited for, if that result
/// matches the request.
pub(super) fn serve_collapsed(
    req: &KeyedRequest,
    outcome: &FlightOutcome,
    found: Option<Arc<Stored>>,
    now: SystemTime,
) -> Option<Answer> {
    let share = |stored, used| respond(&req.find(slice::from_ref(stored))?, req, used);
    let response = match outcome {
        FlightOutcome::Nothing | FlightOutcome::Purged => return None,
        FlightOutcome::Stored(stored) => share(stored, Some(now))?,
        FlightOutcome::Shared(_, client) if *client != req.client() => return None,
        FlightOutcome::Shared(stored, _) => share(stored, None)?,
        FlightOutcome::Failed(failure) => {
            match found.and_then(|stored| serve_stale(&stored, req, now)) {
                Some(answer) => return Some(answer),
                None => serve_failure(failure, req),
            }
        }
    };
    Some((response, CacheStatus::Collapsed))
}

/// Returns the response for a request that waited for a failed fetch: the origin's error page if
/// this client may see it, and else a plain one with the origin's status and `Retry-After`.
pub(super) fn serve_failure(failure: &OriginFailure, req: &KeyedRequest) -> Response<Body> {
    // A page about an outage is for everybody. One about a crash often describes the request.
    let is_crash = failure.status == StatusCode::INTERNAL_SERVER_ERROR;
    let may_see = !is_crash || failure.client == req.client();
    let page = req.find(failure.page.as_slice()).filter(|_| may_see);
    page.and_then(|page| respond(&page, req, None)).unwrap_or_else(|| {
        let mut response = text_response(failure.status, "request to the origin failed");
        let wait = failure.retry_after.clone();
        response.headers_mut().extend(wait.map(|wait| (header::RETRY_AFTER, wait)));
        response
    })
}

/// Serves a stale response after an origin failure, if allowed.
pub(super) fn serve_stale(
    stored: &Arc<Stored>,
    req: &KeyedRequest,
    now: SystemTime,
) -> Option<Answer> {
    let response = stored.may_serve_stale(now).then(|| respond(stored, req, Some(now)))??;
    Some((response, CacheStatus::Hit { left: stored.policy.left(now), is_stand_in: true }))
}

/// Builds a response from a stored one. `used` is the current time, for the `Age` header, or `None`
/// if the response has just come from the origin. Returns `None` if the stored body was discarded.
pub(super) fn respond(
    stored: &Arc<Stored>,
    req: &KeyedRequest,
    used: Option<SystemTime>,
) -> Option<Response<Body>> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = stored.status;
    *response.headers_mut() = stored.fields.clone();
    let fields = response.headers_mut();
    if let Some(now) = used {
        fields.insert(header::AGE, stored.policy.age(now).as_secs().into());
    }
    let is_ok = stored.status == StatusCode::OK;
    if req.parts.method == Method::HEAD {
        return Some(response);
    }
    let len = stored.slices.map(|it| it.total).or_else(|| stored.content.len()).or(stored.len);
    let (status, part) = match len {
        Some(len) if is_ok => ranges::select(req.fields(), fields, len),
        _ => (stored.status, 0..len.unwrap_or_default()),
    };
    *response.status_mut() = status;
    if stored.slices.is_none() && status != StatusCode::RANGE_NOT_SATISFIABLE {
        *response.body_mut() = stored.content.read(part.start, len.map(|_| part.end))?;
    }
    let may_be_needed = [header::ACCEPT_ENCODING, header::RANGE];
    if stored.slices.is_some() || may_be_needed.iter().any(|it| req.fields().contains_key(it)) {
        response.extensions_mut().insert(Source(stored.clone(), part));
    }
    Some(response)
}

/// Applies the client's `Range` to a response of known length that isn't stored. The range wasn't
/// forwarded to the origin.
pub(super) fn apply_range(mut response: Response<Body>, req: &KeyedRequest) -> Response<Body> {
    let len = http_body::Body::size_hint(response.body()).exact();
    let Some(len) = len.filter(|_| response.status() == StatusCode::OK) else { return response };
    let (status, part) = ranges::select(req.fields(), response.headers_mut(), len);
    *response.status_mut() = status;
    response.map(|body| body.part(part))
}

pub(crate) fn text_response(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = Response::new(Body::from(format!("{text}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}

pub(super) fn gateway_error(error: &Failure) -> Response<Body> {
    // The HTTP client's error says only that it couldn't connect, so log the root cause too.
    let cause = std::iter::successors(error.source(), |it| it.source()).last();
    tracing::warn!(
        %error,
        cause = cause.map(tracing::field::display),
        "request to the origin failed"
    );
    let text = "the origin server is unavailable";
    if let Some(Unavailable { after }) = error.downcast_ref() {
        let mut response = text_response(StatusCode::SERVICE_UNAVAILABLE, text);
        response.headers_mut().insert(header::RETRY_AFTER, (after.as_secs() + 1).into());
        return response;
    }
    let is_late = error.is::<TimedOut>();
    text_response(if is_late { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::BAD_GATEWAY }, text)
}

/// Appends the `Cache-Status` header.
pub(super) fn with_cache_status(
    mut response: Response<Body>,
    status: CacheStatus,
    reason: Option<Uncached>,
) -> Response<Body> {
    let mut text = status.to_string();
    text.extend(reason.into_iter().flat_map(|reason| ["; detail=", reason.name()]));
    response
        .headers_mut()
        .append(CACHE_STATUS, text.try_into().expect("the cache status is a valid header value"));
    response
}
