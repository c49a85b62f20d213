//! The header by which a server asks for a pause.

use std::time::{Duration, UNIX_EPOCH};

use aether_mesh::Clock;
use reqwest::header::{HeaderMap, RETRY_AFTER};

/// Reads `Retry-After`, which is seconds or a date (RFC 9110, section 10.2.3).
pub fn retry_after(fields: &HeaderMap) -> Option<Duration> {
    let text = fields.get(RETRY_AFTER)?.to_str().ok()?;
    let now = UNIX_EPOCH + Duration::from_millis(Clock::wall_millis());
    let until = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();
    text.parse().map(Duration::from_secs).ok().or_else(until)
}
