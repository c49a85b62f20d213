//! Blob downloads, including range requests.

use aether_mesh::{BlobId, Blobs, GetError, blobs::BlobStatus};
use aether_node_api::problem::Problem;
use aether_node_frame::server::{limiter::Limiter, ranges::requested_range};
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
    let range = requested_range(&headers, &tag, size);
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
