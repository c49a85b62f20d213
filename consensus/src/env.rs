//! The clock and entropy, which pure protocols receive as arguments.

use rand::Rng as _;
use tokio::time::Instant;

#[expect(clippy::disallowed_methods, reason = "the driver owns the clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Returns the wall clock time, in milliseconds since 1970.
#[expect(clippy::disallowed_methods, reason = "the driver owns the clock")]
pub(crate) fn wall() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

#[expect(clippy::disallowed_methods, reason = "the driver draws entropy")]
pub(crate) fn random_nonce() -> [u8; 16] {
    let mut bytes = [0; 16];
    rand::rng().fill_bytes(&mut bytes);
    bytes
}
