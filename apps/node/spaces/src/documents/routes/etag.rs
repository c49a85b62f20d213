//! Entity tags and conditional writes for documents.

use aether_crdt::{Document as Handle, proto::document::ChangeHash};
use aether_node_api::problem::Problem;
use aether_node_frame::server::conditions;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};

use super::{hex, read_problem};

/// Returns the `ETag` header for a version.
pub(super) fn tag(version: &[ChangeHash]) -> [(HeaderName, HeaderValue); 1] {
    [(header::ETAG, conditions::etag(hex(version).concat().as_bytes()))]
}

/// Checks a request's preconditions, if any, and returns the current version that satisfied them.
pub(super) async fn check(
    document: &Handle,
    headers: &HeaderMap,
) -> Result<Option<Vec<ChangeHash>>, Problem> {
    if !conditions::has_any(headers) {
        return Ok(None);
    }
    let version = document.version().await.map_err(read_problem)?;
    let [(_, tag)] = tag(&version);
    conditions::check(headers, Some(&tag))?;
    Ok(Some(version))
}
