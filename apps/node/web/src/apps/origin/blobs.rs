//! An app's blobs. They go by plain HTTP, so that pictures have URLs.

use aether_mesh::{BlobId, blobs::BlobStatus};
use aether_node_api::{apps::AppResource, problem::Problem};
use axum::{
    body::Body,
    extract::Request,
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use futures::{StreamExt as _, stream};

use super::{call, guard::text, visit::Visit};
use crate::apps::{grants, invalid, pins::Pin};

const MAX_BLOB: u64 = 64 << 20;
/// The limits of what is kept for one app. Concurrent uploads may exceed them together.
const MAX_BLOBS: usize = 10_000;
const MAX_BYTES: u64 = 1 << 30;
/// The bytes within which an SVG's first element must begin.
const MAX_PROLOG: usize = 8 << 10;

pub(super) async fn read(
    visit: &Visit,
    id: &str,
    mut request: Request,
) -> Result<Response, Problem> {
    grants::check(&visit.grants()?, AppResource::Blobs, "", false)?;
    let id: BlobId = id.parse().map_err(|why| invalid(format!("invalid blob id {id:?}: {why}")))?;
    let route = in_spaces(visit, id).await.unwrap_or_else(|| format!("/v1/blobs/{id}"));
    *request.uri_mut() = route.parse().map_err(invalid)?;
    let mut response = mark_svg(call(&visit.origins.api, request).await).await;
    // Anyone may have made the blob, so it must never run as a page of the app.
    let policy = HeaderValue::from_static("sandbox; default-src 'none'");
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
    Ok(response)
}

/// Gives an SVG picture its media type. Browsers recognize all other formats by themselves.
async fn mark_svg(response: Response) -> Response {
    if response.status() != StatusCode::OK {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let mut rest = body.into_data_stream();
    let first = rest.next().await;
    if matches!(&first, Some(Ok(start)) if is_svg(start)) {
        head.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("image/svg+xml"));
        // An `<img>` still shows it, and runs none of its scripts.
        head.headers.insert(header::CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    }
    Response::from_parts(head, Body::from_stream(stream::iter(first).chain(rest)))
}

/// Whether the first element is `svg`. A declaration, a document type and comments may precede it.
fn is_svg(start: &[u8]) -> bool {
    let text = String::from_utf8_lossy(&start[..start.len().min(MAX_PROLOG)]);
    let mut rest = text.trim_start_matches('\u{feff}').trim_start();
    while rest.starts_with("<?") || rest.starts_with("<!") {
        let end = if rest.starts_with("<!--") { "-->" } else { ">" };
        // A document type may declare entities in brackets.
        let after = rest.split_once(end).map_or("", |(_, after)| after.trim_start());
        rest = after.strip_prefix("]>").unwrap_or(after).trim_start();
    }
    rest.starts_with("<svg")
}

/// Returns the route of a granted space's attachment that is this blob, since that has more copies.
async fn in_spaces(visit: &Visit, id: BlobId) -> Option<String> {
    for grant in visit.grants().ok()? {
        if grant.kind == AppResource::Space
            && let Ok(space) = visit.origins.host.resources.spaces.get(&grant.id).await
            && let Ok(Some(file)) = space.attachments().get(&format!("blobs/{id}"))
            && file.id == id
        {
            return Some(format!("/v1/spaces/{}/attachments/blobs%2F{id}?id={id}", grant.id));
        }
    }
    None
}

pub(super) async fn add(visit: &Visit, request: Request) -> Result<Response, Problem> {
    grants::check(&visit.grants()?, AppResource::Blobs, "", true)?;
    let size = text(request.headers(), "content-length").and_then(|size| size.parse::<u64>().ok());
    let size = size.filter(|size| *size <= MAX_BLOB).ok_or_else(|| {
        let detail = format!("a blob needs a Content-Length of at most {} MiB", MAX_BLOB >> 20);
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, detail)
    })?;
    let blobs = &visit.origins.blobs;
    let kept = Pin::Uploaded.list(blobs, &visit.app);
    let size_of = |id| if let BlobStatus::Complete { size } = blobs.status(id) { size } else { 0 };
    let pin = Pin::Uploaded.name(&visit.app);
    if kept.len() >= MAX_BLOBS || kept.iter().map(size_of).sum::<u64>() + size > MAX_BYTES {
        let detail = format!(
            "this app has reached its limit of {MAX_BLOBS} blobs or {} GiB: remove some pins \
             named {pin} with `aether blob unpin`",
            MAX_BYTES >> 30
        );
        return Err(Problem::new(StatusCode::INSUFFICIENT_STORAGE, detail));
    }
    let upload = Request::post(format!("/v1/blobs?pin={pin}")).body(request.into_body());
    Ok(call(&visit.origins.api, upload.map_err(invalid)?).await)
}
