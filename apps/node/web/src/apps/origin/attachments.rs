//! The files of an app's spaces. They go by plain HTTP, so that pictures have URLs.

use aether_node_api::{apps::AppResource, problem::Problem};
use axum::{extract::Request, response::Response};
use percent_encoding::percent_decode_str;

use super::{call, visit::Visit};
use crate::apps::{forbidden, grants, invalid};

/// Answers for `SPACE` or `SPACE/NAME`, where `SPACE` is the name in a grant.
pub(super) async fn forward(
    visit: &Visit,
    path: &str,
    mut request: Request,
) -> Result<Response, Problem> {
    let (space, name) = path.split_once('/').unwrap_or((path, ""));
    let space = percent_decode_str(space).decode_utf8_lossy();
    let all = visit.grants()?;
    let grant = all.iter().find(|grant| grant.kind == AppResource::Space && grant.name == space);
    let grant = grant.ok_or_else(|| {
        forbidden(format!(
            "this app is not granted space:{space}: ask for it with `connect({{ wants }})`"
        ))
    })?;
    grants::check(&all, AppResource::Space, &grant.id, !request.method().is_safe())?;
    // As one segment, a name reaches no other route.
    let name = name.replace('/', "%2F");
    let slash = if name.is_empty() { "" } else { "/" };
    // A visitor doesn't choose how long the node waits.
    let pairs = request.uri().query().unwrap_or_default().split('&');
    let is_offered = |pair: &&str| {
        ["prefix=", "after=", "limit=", "id=", "media_type="]
            .iter()
            .any(|key| pair.starts_with(key))
    };
    let query = pairs.filter(is_offered).collect::<Vec<_>>().join("&");
    let route = format!("/v1/spaces/{}/attachments{slash}{name}?{query}", grant.id);
    *request.uri_mut() = route.parse().map_err(invalid)?;
    Ok(call(&visit.origins.api, request).await)
}
