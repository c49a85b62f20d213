//! The choice between a linearizable read of the broker and a read of this node's replica.

use std::convert::Infallible;

use aether_node_api::problem::Problem;
use axum::{
    Json,
    http::HeaderValue,
    response::{IntoResponseParts, ResponseParts},
};
use serde::Deserialize;

/// The response header that marks an answer from this node's replica.
const STALE: &str = "aether-stale";

/// A response to a read, with the consistency that it has.
pub(crate) type Read<T> = Result<(Consistency, Json<T>), Problem>;

#[derive(Clone, Copy, Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Consistency {
    /// Read this node's replica, which needs no majority but may be arbitrarily stale. The response
    /// then has the header `Aether-Stale: true`. Default: false.
    stale: Option<bool>,
}

impl Consistency {
    pub(crate) fn is_stale(self) -> bool {
        self.stale == Some(true)
    }
}

impl IntoResponseParts for Consistency {
    type Error = Infallible;

    fn into_response_parts(self, mut parts: ResponseParts) -> Result<ResponseParts, Infallible> {
        if self.is_stale() {
            parts.headers_mut().insert(STALE, HeaderValue::from_static("true"));
        }
        Ok(parts)
    }
}
