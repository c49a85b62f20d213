//! A client's preconditions. They are evaluated once, wherever the response has come from.
//!
//! Preconditions such as `If-Match` are evaluated against the stored response. Only the origin can
//! refuse one, since the client's version may be the newer.

use http::{Response, StatusCode, header};

use super::{
    request::KeyedRequest,
    response::{Source, text_response},
};
use crate::{body::Body, origin::OwnContent, rules::conditions};

/// A response extension: the origin has seen the client's preconditions.
#[derive(Clone, Copy)]
pub(super) struct Evaluated;

/// Whether preconditions are the cache's to evaluate against a response.
fn is_subject(response: &Response<Body>) -> bool {
    let extensions = response.extensions();
    matches!(response.status().as_u16(), 200 | 206 | 416)
        && (extensions.get::<Evaluated>().is_none() || extensions.get::<OwnContent>().is_some())
}

/// Whether the client wants another version than this one, as when it resumes a download.
pub(super) fn is_other_version(response: &Response<Body>, req: &KeyedRequest) -> bool {
    is_subject(response) && conditions::has_changed(req.fields(), response.headers())
}

/// Turns a response into status 412 or 304, if the preconditions say so (RFC 9110, section 13.2.2).
pub(super) fn apply_conditions(mut response: Response<Body>, req: &KeyedRequest) -> Response<Body> {
    if is_other_version(&response, req) {
        let text = "the resource has changed: request it without a precondition";
        let mut refusal = text_response(StatusCode::PRECONDITION_FAILED, text);
        let tag = response.headers_mut().remove(header::ETAG);
        refusal.headers_mut().extend(tag.map(|tag| (Some(header::ETAG), tag)));
        return refusal;
    }
    if is_subject(&response) && conditions::is_unchanged(req.fields(), response.headers()) {
        conditions::unchanged(response.headers_mut());
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        *response.body_mut() = Body::empty();
        response.extensions_mut().remove::<Source>();
    }
    response
}
