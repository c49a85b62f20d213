//! Downloads. Any writer of a space chooses content and media type, so neither may run in the
//! origin of the API or of an app.

use aether_core::BlobId;
use aether_crdt::{AttachmentContent, AttachmentError};
use aether_node_api::problem::Problem;
use aether_node_frame::{server::ranges::requested_range, typed};
use axum::{
    body::Body,
    extract::{Path, Query, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use futures::stream;
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;

use super::{files_of, problem};
use crate::attachments::Api;

/// Bytes read at a time. Each slow client holds this much memory.
const CHUNK: u64 = 256 << 10;
/// The same for a file that is being fetched; larger, to avoid many small requests to peers.
const REMOTE_CHUNK: u64 = 2 << 20;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ReadQuery {
    id: Option<String>,
    timeout_seconds: Option<f64>,
}

/// Returns a file's verified content, or one range of it, fetching missing parts from the space's
/// other nodes. Pictures, sound, video, fonts, plain text, CSV, JSON and PDF keep their media type.
/// All else is sent as `application/octet-stream`.
#[utoipa::path(get, path = "/v1/spaces/{space}/attachments/{name}",
    params(
        ("space" = String, Path, description = "The space's id, or its name."),
        ("name" = String, Path, description = "The file's name, percent-encoded, slashes too."),
        ("id" = Option<String>, Query, description = "Chooses among concurrent files of the name."),
        ("range" = Option<String>, Header, description = "A byte range, such as `bytes=0-99`."),
        ("timeout_seconds" = Option<f64>, Query,
            description = "Seconds to wait for a node that has the content: 10 by default."),
    ),
    responses(
        (status = 200, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 206, content_type = "application/octet-stream", body = Vec<u8>),
        (status = 304, description = "`If-None-Match` matches."),
        (status = 416, description = "The range is past the file's end.", body = Problem),
        (status = 422, description = "Invalid name.", body = Problem),
        (status = 504, description = "No connected node has the content.", body = Problem),
        (status = 507, description = "The quota or the disk is full.", body = Problem),
    ))]
pub(super) async fn read(
    State(api): State<Api>,
    Path((space, name)): Path<(String, String)>,
    Query(query): Query<ReadQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let files = files_of(&api, &space, query.timeout_seconds).await?;
    let mut all = files.all(&name).map_err(problem)?;
    all.retain(|file| query.id.as_ref().is_none_or(|id| typed::hex_id(id) == file.id.to_string()));
    let file = all.pop().ok_or(AttachmentError::NotFound(name)).map_err(problem)?;
    let size = file.size;
    let tag = format!("\"{}\"", BlobId::of(format!("{} {}", file.id, file.media_type).as_bytes()));
    let range = requested_range(&headers, &tag, size);
    let (start, end) = range.unwrap_or((0, size));
    if range.is_some() && start >= end {
        let detail = format!("range not satisfiable: the file has {size} bytes");
        let problem = Problem::new(StatusCode::RANGE_NOT_SATISFIABLE, detail);
        return Ok(([(header::CONTENT_RANGE, format!("bytes */{size}"))], problem).into_response());
    }
    let fetching = if files.is_local(&file) { None } else { Some(api.fetching.admit().await?) };
    let content = files.open(&file).await.map_err(problem)?;
    let (media_type, disposition) = presentation(&file.media_type);
    let head = [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_DISPOSITION, disposition.into()),
        (header::CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'".into()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".into()),
        (header::CONTENT_LENGTH, (end - start).to_string()),
        (header::ACCEPT_RANGES, "bytes".into()),
        (header::CACHE_CONTROL, "private, no-cache".into()),
        (header::ETAG, tag),
    ];
    let status = range.map_or(StatusCode::OK, |_| StatusCode::PARTIAL_CONTENT);
    let part =
        range.map(|_| [(header::CONTENT_RANGE, format!("bytes {start}-{}/{size}", end - 1))]);
    Ok((status, head, part, body(content, start, end, fetching)).into_response())
}

fn body(
    content: AttachmentContent,
    start: u64,
    end: u64,
    fetching: Option<OwnedSemaphorePermit>,
) -> Body {
    Body::from_stream(stream::try_unfold((content, start), move |(content, at)| {
        let next = end.min(at + if fetching.is_some() { REMOTE_CHUNK } else { CHUNK });
        async move {
            if at == end {
                return Ok(None);
            }
            let chunk = content.read(at..next).await?;
            Ok::<_, AttachmentError>(Some((chunk, (content, next))))
        }
    }))
}

/// Returns the `Content-Type` and `Content-Disposition` under which a media type is harmless.
fn presentation(media_type: &str) -> (String, &'static str) {
    let essence = media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let disposition = match essence.split_once('/') {
        // An `<img>` shows an SVG without running its scripts.
        Some(("image", "svg+xml") | ("application", "pdf") | ("text", "csv") | ("font", _)) => {
            "attachment"
        }
        Some(("image" | "audio" | "video", subtype)) if !subtype.contains("xml") => "inline",
        Some(("text", "plain") | ("application", "json")) => "inline",
        _ => return ("application/octet-stream".into(), "attachment"),
    };
    // After a comma, a browser would read a second media type.
    (if media_type.contains(',') { essence } else { media_type.into() }, disposition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_media_type_makes_a_page_or_a_script() {
        for active in [
            "text/html",
            "TEXT/HTML ; charset=utf-8",
            "text/xml",
            "text/css",
            "text/javascript",
            "application/xhtml+xml",
            "application/wasm",
            "image/other+xml",
            "multipart/x-mixed-replace; boundary=a",
            "unknown/unknown",
        ] {
            assert_eq!(presentation(active), ("application/octet-stream".into(), "attachment"));
        }
        assert_eq!(presentation("image/SVG+xml").1, "attachment");
        assert_eq!(presentation("image/png;,text/html"), ("image/png".into(), "inline"));
        assert_eq!(presentation("text/plain; charset=utf-8").0, "text/plain; charset=utf-8");
    }
}
