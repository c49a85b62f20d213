//! The sources of time and randomness. The caching rules are pure functions, and must not read
//! these directly.

use std::{
    hash::{BuildHasher as _, RandomState},
    time::{Instant, SystemTime},
};

#[expect(clippy::disallowed_methods, reason = "the clock for the pure rules")]
pub(crate) fn clock() -> SystemTime {
    SystemTime::now()
}

#[expect(clippy::disallowed_methods, reason = "the clock for ages that no other machine sees")]
pub(crate) fn instant() -> Instant {
    Instant::now()
}

/// Returns a random id that distinguishes a new body from earlier ones at its URL, even across
/// restarts.
pub(crate) fn generation() -> u64 {
    RandomState::new().hash_one(())
}
