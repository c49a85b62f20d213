//! Responses to clients: full or partial stored responses, stale fallbacks for a failing origin,
//! and errors.

use std::{sync::Arc, time::SystemTime};

use http::{HeaderName, Method, Response, StatusCode, header};

use super::request::KeyedRequest;
use crate::{
    body::{Body, Failure},
    origin::TimedOut,
    rules::{
        conditions,
        ranges::{self, RequestedRange},
        status::CacheStatus,
    },
    store::{FlightOutcome, Stored},
    upstreams::Unavailable,
};

/// Whether the status indicates an origin failure (RFC 5861, section 4).
pub(super) fn has_failed(response: &Response<Body>) -> bool {
    matches!(response.status().as_u16(), 500 | 502..=504)
}

/// Serves a collapsed request from the outcome of its flight, if that applies to it.
pub(super) fn serve_collapsed(
    req: &KeyedRequest,
    outcome: FlightOutcome,
    found: Option<Arc<Stored>>,
    now: SystemTime,
) -> Option<(Response<Body>, CacheStatus)> {
    match outcome {
        FlightOutcome::Nothing => None,
        FlightOutcome::Failed(status) => {
            let fallback = found.and_then(|stored| serve_stale(&stored, req, now));
            Some(fallback.unwrap_or_else(|| {
                (text_response(status, "the origin failed"), CacheStatus::Collapsed)
            }))
        }
        FlightOutcome::Shared(stored) => {
            let response = respond(&*req.find(&[stored])?, req, None)?;
            Some((response, CacheStatus::Collapsed))
        }
    }
}

/// Serves a stale response after an origin failure, if allowed.
pub(super) fn serve_stale(
    stored: &Stored,
    req: &KeyedRequest,
    now: SystemTime,
) -> Option<(Response<Body>, CacheStatus)> {
    let response = stored.may_serve_stale(now).then(|| respond(stored, req, Some(now)))??;
    Some((response, CacheStatus::Hit { left: stored.policy.left(now), is_stand_in: true }))
}

/// Builds a response from a stored one. `used` is the current time, if the response was stored
/// earlier. Returns `None` if its body was discarded.
pub(super) fn respond(
    stored: &Stored,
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
    if is_ok && conditions::is_unchanged(req.fields(), fields) {
        conditions::unchanged(fields);
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        return Some(response);
    }
    if req.parts.method == Method::HEAD {
        return Some(response);
    }
    let len = stored.content.len().or(stored.len);
    let wanted = match len {
        Some(len) if is_ok => ranges::wanted(req.fields(), fields, len),
        _ => RequestedRange::All,
    };
    let of = len.unwrap_or_default();
    let body = match wanted {
        RequestedRange::All => stored.content.read(0, len)?,
        RequestedRange::Part(part) => {
            let range = format!("bytes {}-{}/{of}", part.start, part.end - 1);
            fields.insert(header::CONTENT_RANGE, range.parse().expect("digits"));
            fields.insert(header::CONTENT_LENGTH, (part.end - part.start).into());
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            stored.content.read(part.start, Some(part.end))?
        }
        RequestedRange::Nothing => {
            fields.insert(header::CONTENT_RANGE, format!("bytes */{of}").parse().expect("digits"));
            fields.remove(header::CONTENT_LENGTH);
            *response.status_mut() = StatusCode::RANGE_NOT_SATISFIABLE;
            Body::empty()
        }
    };
    *response.body_mut() = body;
    Some(response)
}

/// Applies the client's preconditions, which weren't forwarded, to an unstored response.
pub(super) fn apply_conditions(mut response: Response<Body>, req: &KeyedRequest) -> Response<Body> {
    let is_ok = response.status() == StatusCode::OK;
    if is_ok && conditions::is_unchanged(req.fields(), response.headers()) {
        conditions::unchanged(response.headers_mut());
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        *response.body_mut() = Body::empty();
    }
    response
}

pub(crate) fn text_response(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = Response::new(Body::from(format!("{text}\n")));
    *response.status_mut() = status;
    response
}

pub(super) fn gateway_error(error: &Failure) -> Response<Body> {
    tracing::warn!(%error, "the origin failed");
    let text = "the origin can't be asked";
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
) -> Response<Body> {
    let fields = response.headers_mut();
    let name = HeaderName::from_static("cache-status");
    fields.append(name, status.to_string().parse().expect("it is plain text"));
    response
}
