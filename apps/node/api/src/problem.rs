//! Errors as problem documents (RFC 9457).

use aether_mesh::memory::Exhausted;
use axum::{
    Json,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[doc(hidden)]
pub const CONTENT_TYPE: &str = "application/problem+json";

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

#[doc(hidden)]
impl Problem {
    pub fn new(status: StatusCode, detail: impl ToString) -> Self {
        Self {
            r#type: "about:blank".to_owned(),
            title: status.canonical_reason().unwrap_or("Error").to_owned(),
            status: status.as_u16(),
            detail: detail.to_string(),
            published: None,
        }
    }

    pub fn published(self, count: u64) -> Self {
        Self { published: Some(count), ..self }
    }

    pub fn conflict(detail: impl ToString) -> Self {
        Self::new(StatusCode::CONFLICT, detail)
    }

    pub fn busy(detail: impl ToString) -> Self {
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

impl From<Exhausted> for Problem {
    fn from(refusal: Exhausted) -> Self {
        match refusal {
            Exhausted::TooLarge { .. } => Self::new(StatusCode::PAYLOAD_TOO_LARGE, refusal),
            _ => Self::busy(refusal),
        }
    }
}

/// The error detail sent to a client without a certificate. The client recognizes the error by this
/// text.
pub const NO_CERTIFICATE: &str =
    "this interface asks for a client certificate, except at /health, and none was shown";
