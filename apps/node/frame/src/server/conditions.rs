//! Conditional requests (RFC 9110, section 13).
//!
//! Responses to reads have an entity tag: one set by the handler, such as a blob's id, or a hash of
//! the body. All tags are compared weakly, as they identify a state and not its content encoding.

use aether_core::BlobId;
use aether_node_api::problem::Problem;
use axum::{
    body::{Body, HttpBody as _, to_bytes},
    extract::Request,
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};

/// Maximum size in bytes of a response that is hashed, which requires buffering it.
const MAX_HASHED: u64 = 16 << 20;

/// Returns the weak entity tag of `bytes`.
pub fn etag(bytes: &[u8]) -> HeaderValue {
    let hash = BlobId::of(bytes).to_string();
    HeaderValue::from_str(&format!("W/\"{}\"", &hash[..32]))
        .expect("hexadecimal digits are a valid header value")
}

/// Whether a precondition header matches the current entity tag, by value or by `*`. Returns `None`
/// if the header is absent.
fn matches_tag(headers: &HeaderMap, name: HeaderName, tag: Option<&HeaderValue>) -> Option<bool> {
    let opaque = |tag: &HeaderValue| {
        let tag = tag.to_str().ok()?;
        Some(tag.strip_prefix("W/").unwrap_or(tag).trim_matches('"').to_owned())
    };
    let tag = tag.and_then(opaque);
    let mut all = headers.get_all(name).iter().peekable();
    all.peek()?;
    Some(all.filter_map(|value| value.to_str().ok()).any(|value| match &tag {
        None => false,
        // Tags may contain commas, so split at quotes: every second piece is a tag.
        Some(tag) => {
            value.trim() == "*" || value.split('"').skip(1).step_by(2).any(|listed| listed == tag)
        }
    }))
}

/// Whether a write request has preconditions.
pub fn has_any(headers: &HeaderMap) -> bool {
    headers.contains_key(header::IF_MATCH) || headers.contains_key(header::IF_NONE_MATCH)
}

/// Checks a write request's preconditions against the current tag.
pub fn check(headers: &HeaderMap, tag: Option<&HeaderValue>) -> Result<(), Problem> {
    let detail = if matches_tag(headers, header::IF_MATCH, tag) == Some(false) {
        "If-Match does not match the current ETag, so nothing was written: read again and retry"
    } else if matches_tag(headers, header::IF_NONE_MATCH, tag) == Some(true) {
        "If-None-Match matches the existing resource, so nothing was written"
    } else {
        return Ok(());
    };
    Err(Problem::new(StatusCode::PRECONDITION_FAILED, detail))
}

/// Middleware that adds entity tags to responses and returns 304 if the client is up to date. If
/// the handler would ignore a request's preconditions, the request is rejected, because the client
/// relies on them.
pub async fn evaluate(request: Request, next: Next) -> Response {
    let method = request.method().clone();
    let headers = request.headers().clone();
    let is_write = matches!(method, Method::POST | Method::PUT | Method::DELETE);
    if is_write && has_any(&headers) && !is_supported(request.uri().path()) {
        let detail = "If-Match and If-None-Match are only supported for map keys and document \
                      texts, so nothing was changed: remove these headers; for a group entry, use \
                      the swap route";
        return Problem::new(StatusCode::BAD_REQUEST, detail).into_response();
    }
    let response = next.run(request).await;
    if !matches!(method, Method::GET | Method::HEAD) || !response.status().is_success() {
        return response;
    }
    // At this point, a response to HEAD still has its body, so it gets the same tag as for GET.
    let response = add_etag(response).await;
    let tag = response.headers().get(header::ETAG);
    if tag.is_some() && matches_tag(&headers, header::IF_MATCH, tag) == Some(false) {
        let detail = "If-Match does not match the current ETag";
        return Problem::new(StatusCode::PRECONDITION_FAILED, detail).into_response();
    }
    if tag.is_none() || matches_tag(&headers, header::IF_NONE_MATCH, tag) != Some(true) {
        return response;
    }
    let (mut head, _) = response.into_parts();
    head.status = StatusCode::NOT_MODIFIED;
    for name in
        [header::CONTENT_TYPE, header::CONTENT_LENGTH, header::CONTENT_RANGE, header::ACCEPT_RANGES]
    {
        head.headers.remove(name);
    }
    Response::from_parts(head, Body::empty())
}

/// Whether the handler of a write checks preconditions.
fn is_supported(path: &str) -> bool {
    matches!(
        Vec::from_iter(path.split('/').skip(2))[..],
        ["spaces", _, "maps", _, _, ..] | ["spaces", _, "documents", _, "text" | "splices"]
    )
}

async fn add_etag(response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    let is_text =
        kind.is_some_and(|kind| kind == b"application/json" || kind.starts_with(b"text/"));
    let is_short = response.body().size_hint().upper().is_some_and(|size| size <= MAX_HASHED);
    if !is_text || !is_short {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let Ok(bytes) = to_bytes(body, usize::MAX).await else {
        let detail = "failed to read the response body";
        return Problem::new(StatusCode::INTERNAL_SERVER_ERROR, detail).into_response();
    };
    head.headers.entry(header::ETAG).or_insert_with(|| etag(&bytes));
    // Clients may cache the response, but must revalidate it on each use.
    let no_cache = || HeaderValue::from_static("no-cache");
    head.headers.entry(header::CACHE_CONTROL).or_insert_with(no_cache);
    Response::from_parts(head, bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(name: HeaderName, values: &[&str]) -> HeaderMap {
        values.iter().map(|value| (name.clone(), value.parse().unwrap())).collect()
    }

    #[test]
    fn a_tag_is_found_in_any_list() {
        let tag = HeaderValue::from_static("W/\"a,b\"");
        for (values, expected) in [
            (&["*"][..], Some(true)),
            (&["\"a,b\""], Some(true)),
            (&["\"x\", W/\"a,b\""], Some(true)),
            (&["\"x\"", "\"a,b\""], Some(true)),
            (&["\"a\", \"b\""], Some(false)),
            (&[""], Some(false)),
            (&[], None),
        ] {
            let headers = said(header::IF_NONE_MATCH, values);
            assert_eq!(
                matches_tag(&headers, header::IF_NONE_MATCH, Some(&tag)),
                expected,
                "{values:?}"
            );
        }
        let any = said(header::IF_MATCH, &["*"]);
        assert_eq!(matches_tag(&any, header::IF_MATCH, None), Some(false), "nothing is there");
    }

    #[test]
    fn what_is_written_depends_on_what_is_there() {
        let tag = HeaderValue::from_static("\"a\"");
        let is_done = |name, value, tag| check(&said(name, &[value]), tag).is_ok();
        assert!(is_done(header::IF_MATCH, "\"a\"", Some(&tag)));
        assert!(!is_done(header::IF_MATCH, "\"b\"", Some(&tag)));
        assert!(!is_done(header::IF_MATCH, "*", None));
        assert!(is_done(header::IF_NONE_MATCH, "*", None));
        assert!(!is_done(header::IF_NONE_MATCH, "*", Some(&tag)));
    }

    #[test]
    fn conditions_are_known_where_handlers_look_at_them() {
        assert!(
            is_supported("/v1/spaces/s/maps/m/k") && is_supported("/v1/spaces/s/documents/d/text")
        );
        assert!(!is_supported("/v1/spaces/s") && !is_supported("/v1/groups/g/items/n"));
    }
}
