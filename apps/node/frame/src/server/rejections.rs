//! Turns axum's own rejections into problem documents.

use aether_node_api::problem::Problem;
use axum::{
    body::to_bytes,
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};

/// Converts axum's own rejections, which are plain text or empty, into problem documents.
pub(crate) async fn unify(response: Response) -> Response {
    let status = response.status();
    let kind = response.headers().get(header::CONTENT_TYPE);
    let structured = kind.is_some_and(|kind| kind.as_bytes().ends_with(b"json"));
    if structured || !(status.is_client_error() || status.is_server_error()) {
        return response;
    }
    let (parts, body) = response.into_parts();
    let text = to_bytes(body, 4096).await.unwrap_or_default();
    let detail = match String::from_utf8_lossy(&text) {
        text if !text.is_empty() => text.into_owned(),
        _ if status == StatusCode::NOT_FOUND => {
            "route not found: see /v1/openapi.json, or open /explorer in a browser".to_owned()
        }
        _ => "see /v1/openapi.json for the requests that this route accepts".to_owned(),
    };
    let mut problem = Problem::new(status, detail).into_response();
    for name in [header::ALLOW, header::ACCEPT_ENCODING] {
        if let Some(value) = parts.headers.get(&name) {
            problem.headers_mut().insert(name, value.clone());
        }
    }
    problem
}
