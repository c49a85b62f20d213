//! A replica's seeded randomness.

use std::time::Duration;

use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

#[derive(Clone, Debug)]
pub(super) struct Random(ChaCha12Rng);

impl Random {
    pub(super) fn new(seed: [u8; 32]) -> Self {
        Self(ChaCha12Rng::from_seed(seed))
    }

    /// Returns a random fraction of a duration.
    pub(super) fn jitter(&mut self, of: Duration) -> Duration {
        let micros = u64::try_from(of.as_micros()).unwrap_or(u64::MAX).max(1);
        Duration::from_micros(self.0.next_u64() % micros)
    }

    pub(super) fn next_u16(&mut self) -> u16 {
        u16::try_from(self.0.next_u32() >> 16).expect("a u32 shifted right by 16 fits in a u16")
    }
}
