//! The header by which a server asks for a pause.

use std::time::{Duration, UNIX_EPOCH};

use aether_mesh::Clock;
use reqwest::header::HeaderMap;

/// Reads `Retry-After`, which is seconds or a date (RFC 9110, section 10.2.3).
pub fn retry_after(fields: &HeaderMap) -> Option<Duration> {
    let now = UNIX_EPOCH + Duration::from_millis(Clock::wall_millis());
    aether_cdn::rules::fields::retry_after(fields, now)
}
