//! Parsing of parameters that several features take.

use std::time::Duration;

use aether_core::Hash;
use aether_mesh::PeerId;
use aether_node_api::problem::Problem;
use axum::http::{HeaderMap, HeaderValue, StatusCode};

use crate::typed;

/// Parses the `Last-Event-ID` of a reconnecting client (WHATWG HTML, section 9.2.4).
pub fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let number = |id: &HeaderValue| id.to_str().ok()?.trim().parse().ok();
    let wrong = "invalid Last-Event-ID: expected the id of an event from this stream";
    let wrong = || Problem::new(StatusCode::UNPROCESSABLE_ENTITY, wrong);
    headers.get("last-event-id").map(|id| number(id).ok_or_else(wrong)).transpose()
}

/// Maximum deadline that a client may request.
const MAX_DEADLINE: Duration = Duration::from_secs(24 * 60 * 60);

/// Converts a requested deadline. The server has already refused an invalid one.
pub fn deadline(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or_default().min(MAX_DEADLINE)
}

fn invalid(why: String) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, why)
}

pub fn parse_peer(text: &str) -> Result<PeerId, Problem> {
    typed::peer(text).map_err(|why| invalid(format!("invalid peer id {text:?}: {why}")))
}

/// Parses the id of a space, an escrow or whatever else `what` names.
pub fn parse_id(what: &str, text: &str) -> Result<Hash, Problem> {
    typed::hash(text).map_err(|why| invalid(format!("invalid {what} id {text:?}: {why}")))
}

/// Returns the length of a page: at least 1, since an empty page would look like the list's end.
pub fn page_limit<T: Ord + From<u8>>(limit: T, most: T) -> T {
    limit.clamp(T::from(1), most)
}
