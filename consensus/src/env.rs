//! The clock and entropy, which pure protocols receive as arguments.

use rand::Rng as _;
use tokio::time::Instant;

#[expect(clippy::disallowed_methods, reason = "the driver owns the clock")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Returns the wall clock time, in milliseconds since 1970.
pub(crate) fn wall() -> u64 {
    aether_mesh::Clock::wall_millis()
}

#[expect(clippy::disallowed_methods, reason = "the driver draws entropy")]
pub(crate) fn random_nonce() -> [u8; 16] {
    let mut bytes = [0; 16];
    rand::rng().fill_bytes(&mut bytes);
    bytes
}

pub(crate) fn random_number() -> u64 {
    u64::from_be_bytes(*random_nonce().first_chunk().expect("a nonce has sixteen bytes"))
}
