//! Errors as problem documents (RFC 9457).

use axum::{
    Json,
    body::to_bytes,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(super) const CONTENT_TYPE: &str = "application/problem+json";

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Always `about:blank`; the status identifies the kind of error.
    pub r#type: String,
    /// The reason phrase of the status code.
    pub title: String,
    /// The HTTP status code.
    pub status: u16,
    /// An explanation of this request's error, and how to fix it.
    pub detail: String,
    /// For a publish request, the number of messages queued before the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub published: Option<u64>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl ToString) -> Self {
        Self {
            r#type: "about:blank".to_owned(),
            title: status.canonical_reason().unwrap_or("Error").to_owned(),
            status: status.as_u16(),
            detail: detail.to_string(),
            published: None,
        }
    }

    pub(crate) fn published(self, count: u64) -> Self {
        Self { published: Some(count), ..self }
    }

    pub(crate) fn conflict(detail: impl ToString) -> Self {
        Self::new(StatusCode::CONFLICT, detail)
    }

    pub(crate) fn busy(detail: impl ToString) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    }
}

impl From<aether_mesh::Closed> for Problem {
    fn from(_: aether_mesh::Closed) -> Self {
        Self::busy("the node is shutting down")
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, Json(self)).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

/// Converts axum's own rejections, which are plain text or empty, into problem documents.
pub(super) async fn unify(response: Response) -> Response {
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
