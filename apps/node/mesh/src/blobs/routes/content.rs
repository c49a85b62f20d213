//! Blob downloads, including range requests.

use aether_mesh::{BlobId, Blobs, GetError, blobs::BlobStatus};
use aether_node_api::problem::Problem;
use aether_node_frame::server::limiter::Limiter;
use axum::{
    body::Body,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use futures::{Stream, stream};
use tokio::sync::OwnedSemaphorePermit;

use super::{TimeoutQuery, blobs_with_timeout, get_problem, parse};
use crate::blobs::Api;

/// Bytes read from a blob at a time. Each slow client holds this much memory.
const CHUNK_SIZE: u64 = 256 * 1024;

/// Chunk size for an incomplete blob; larger, to avoid many small requests to peers.
const REMOTE_CHUNK_SIZE: u64 = 1024 * 1024;

/// Returns a blob's verified content, fetching missing parts from peers. If a single byte range is
/// requested (RFC 9110, section 14), only that range is fetched. The content of an id never
/// changes, so the id is also the entity tag.
#[utoipa::path(get, path = "/v1/blobs/{id}",
    params(
        ("id" = String, Path, description = "The blob's id."),
        ("range" = Option<String>, Header, description = "A byte range, such as `bytes=0-99`."),
        ("if-range" = Option<String>, Header,
            description = "Send the range only if this entity tag matches, otherwise the whole \
                blob."),
        ("if-none-match" = Option<String>, Header, description = "Cached entity tags."),
        ("timeout_seconds" = Option<f64>, Query,
            description = "Seconds to search for a provider: 10 by default, 3 if the node has no \
                connections, 3600 at most. The download itself may take longer."),
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 206, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 304, description = "`If-None-Match` matches."),
        (status = 404, description = "No reachable node has the blob.", body = Problem),
        (status = 416, description = "The range is past the blob's end.", body = Problem),
        (status = 507, description = "The blob can't be fetched or stored.", body = Problem),
    ))]
pub(super) async fn read(
    State(api): State<Api>,
    Path(id): Path<String>,
    Query(query): Query<TimeoutQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let id = parse(&id)?;
    let blobs = api.node().blobs();
    let mut source = Source::Local(api.work_limiter().clone());
    if !matches!(blobs.status(&id), BlobStatus::Complete { .. }) {
        source = Source::Remote { _permit: api.fetching.admit().await? };
        // Fetching the first chunk group verifies the blob's size.
        let lookup = blobs_with_timeout(&api, query.timeout_seconds).await?;
        lookup.read(id, 0..1).await.map_err(get_problem)?;
    }
    let (BlobStatus::Complete { size } | BlobStatus::Partial { size, .. }) = blobs.status(&id)
    else {
        return Err(Problem::new(
            StatusCode::NOT_FOUND,
            "blob not found: it was removed during the request",
        ));
    };
    let tag = format!("\"{id}\"");
    let range = requested_range(&headers, &tag).and_then(|range| parse_range(range, size));
    let (start, end) = range.unwrap_or((0, size));
    if range.is_some() && start >= end {
        let problem = Problem::new(
            StatusCode::RANGE_NOT_SATISFIABLE,
            format!("range not satisfiable: the blob has {size} bytes"),
        );
        return Ok(([(header::CONTENT_RANGE, format!("bytes */{size}"))], problem).into_response());
    }
    let body = Body::from_stream(chunks(blobs, id, (start, end), source));
    let mut response = body.into_response();
    let headers = response.headers_mut();
    let mut set = |name, value: String| {
        headers.insert(name, value.parse().expect("the header value is ASCII text"));
    };
    set(header::CONTENT_TYPE, "application/octet-stream".into());
    set(header::CONTENT_LENGTH, (end - start).to_string());
    set(header::ACCEPT_RANGES, "bytes".into());
    set(header::ETAG, tag);
    set(header::CACHE_CONTROL, "private, max-age=31536000, immutable".into());
    if range.is_some() {
        set(header::CONTENT_RANGE, format!("bytes {start}-{}/{size}", end - 1));
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    Ok(response)
}

/// Returns the `Range` header, unless `If-Range` doesn't match (RFC 9110, section 13.1.5).
fn requested_range<'a>(headers: &'a HeaderMap, tag: &str) -> Option<&'a str> {
    let of = headers.get(header::IF_RANGE);
    let range = headers.get(header::RANGE)?.to_str().ok()?;
    of.is_none_or(|of| of.as_bytes() == tag.as_bytes()).then_some(range)
}

/// Parses a single byte range into offsets; `None` for other ranges, which may be ignored.
fn parse_range(text: &str, size: u64) -> Option<(u64, u64)> {
    let (unit, range) = text.split_once('=')?;
    let (first, last) = range.trim().split_once('-')?;
    if !unit.trim().eq_ignore_ascii_case("bytes") {
        return None;
    }
    if first.is_empty() {
        let suffix: u64 = last.parse().ok()?;
        return Some((size.saturating_sub(suffix), size));
    }
    let first = first.parse().ok()?;
    let last = if last.is_empty() { u64::MAX } else { last.parse().ok()? };
    (first <= last).then_some((first, last.saturating_add(1).min(size)))
}

/// The source of a blob's chunks.
enum Source {
    /// This node's store. A concurrency permit is held only while reading a chunk, not while the
    /// client receives it.
    Local(Limiter),
    /// Other peers. Fetching can take arbitrarily long, and the concurrency permit is held
    /// throughout.
    Remote { _permit: OwnedSemaphorePermit },
}

fn chunks(
    blobs: Blobs,
    id: BlobId,
    (start, end): (u64, u64),
    source: Source,
) -> impl Stream<Item = Result<bytes::Bytes, GetError>> + Send + 'static {
    stream::try_unfold((blobs, start, source), move |(blobs, at, source)| async move {
        if at >= end {
            return Ok(None);
        }
        let (permit, size) = match &source {
            Source::Local(limiter) => (Some(limiter.acquire().await), CHUNK_SIZE),
            Source::Remote { .. } => (None, REMOTE_CHUNK_SIZE),
        };
        let chunk = blobs.read(id, at..end.min(at + size)).await?;
        drop(permit);
        let next = at + chunk.len() as u64;
        Ok((!chunk.is_empty()).then_some((chunk, (blobs, next, source))))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_those_of_http() {
        let parse = |text| parse_range(text, 100);
        assert_eq!(parse("bytes=0-9"), Some((0, 10)));
        assert_eq!(parse("Bytes=0-0"), Some((0, 1)));
        assert_eq!(parse("bytes=90-"), Some((90, 100)));
        assert_eq!(parse("bytes=90-500"), Some((90, 100)));
        assert_eq!(parse("bytes=-10"), Some((90, 100)));
        assert_eq!(parse("bytes=-500"), Some((0, 100)));
        assert_eq!(parse("bytes=-0"), Some((100, 100)));
        assert_eq!(parse("bytes=200-"), Some((200, 100)));
        for ignored in ["lines=1-2", "bytes=a-b", "bytes=1", "bytes=0-1,5-6", "bytes=9-5"] {
            assert_eq!(parse(ignored), None, "{ignored}");
        }
    }

    #[test]
    fn a_part_is_one_of_what_the_client_has() {
        let range = |of: Option<&str>| {
            let mut headers = HeaderMap::new();
            headers.insert(header::RANGE, "bytes=1-2".parse().unwrap());
            if let Some(of) = of {
                headers.insert(header::IF_RANGE, of.parse().unwrap());
            }
            requested_range(&headers, "\"a\"").is_some()
        };
        assert!(range(None) && range(Some("\"a\"")));
        assert!(!range(Some("\"b\"")) && !range(Some("Sat, 29 Oct 1994 19:43:31 GMT")));
    }
}
