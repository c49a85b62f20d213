//! Parsing of parameters that several features take.

use std::time::Duration;

use aether_mesh::PeerId;
use aether_node_api::problem::Problem;
use axum::http::{HeaderMap, HeaderValue, StatusCode};

/// Parses the `Last-Event-ID` of a reconnecting client (WHATWG HTML, section 9.2.4).
pub fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let number = |id: &HeaderValue| id.to_str().ok()?.trim().parse().ok();
    let wrong = "invalid Last-Event-ID: expected the id of an event from this stream";
    let wrong = || Problem::new(StatusCode::UNPROCESSABLE_ENTITY, wrong);
    headers.get("last-event-id").map(|id| number(id).ok_or_else(wrong)).transpose()
}

/// Maximum deadline that a client may request.
const MAX_DEADLINE: Duration = Duration::from_secs(24 * 60 * 60);

/// Converts a requested deadline. An invalid duration counts as zero.
pub fn deadline(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or_default().min(MAX_DEADLINE)
}

pub fn parse_peer(text: &str) -> Result<PeerId, Problem> {
    let wrong = |_| Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "invalid peer id");
    text.parse().map_err(wrong)
}
