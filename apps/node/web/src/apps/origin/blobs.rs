//! An app's blobs. They go by plain HTTP, so that pictures have URLs.

use aether_mesh::{BlobId, blobs::BlobStatus};
use aether_node_api::{apps::AppResource, problem::Problem};
use axum::{
    extract::Request,
    http::{HeaderValue, StatusCode, header},
    response::Response,
};

use super::{call, guard::text, visit::Visit};
use crate::apps::{grants, invalid, pins::Pin};

const MAX_BLOB: u64 = 64 << 20;
/// The limits of what is kept for one app. Concurrent uploads may exceed them together.
const MAX_BLOBS: usize = 10_000;
const MAX_BYTES: u64 = 1 << 30;

pub(super) async fn read(
    visit: &Visit,
    id: &str,
    mut request: Request,
) -> Result<Response, Problem> {
    grants::check(&visit.grants()?, AppResource::Blobs, "", false)?;
    let id: BlobId = id.parse().map_err(|why| invalid(format!("invalid blob id {id:?}: {why}")))?;
    let route = in_spaces(visit, id).await.unwrap_or_else(|| format!("/v1/blobs/{id}"));
    *request.uri_mut() = route.parse().map_err(invalid)?;
    let mut response = call(&visit.origins.api, request).await;
    // Anyone may have made the blob, so it must never run as a page of the app.
    let policy = HeaderValue::from_static("sandbox; default-src 'none'");
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
    Ok(response)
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
