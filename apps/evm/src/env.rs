//! The clock.

use std::time::{SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

#[expect(clippy::disallowed_methods, reason = "only drivers call this")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Returns the milliseconds since 1970.
#[expect(clippy::disallowed_methods, reason = "only drivers call this")]
pub(crate) fn wall() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
