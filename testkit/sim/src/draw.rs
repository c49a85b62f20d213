//! The simulator's only source of randomness.

use std::{ops::RangeInclusive, time::Duration};

use aether_core::Domain;
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

const SEED: Domain = Domain::new("aether 2026-11 simulator seed v1");

/// The random number generator of a run: a ChaCha12 stream keyed by the seed.
///
/// The same sequence of calls returns the same results on every machine. Ranges are inclusive, and
/// their bias is below one part in 2^32 for ranges below 2^32.
#[derive(Clone, Debug)]
pub struct Draw(ChaCha12Rng);

impl Draw {
    /// Creates the generator for `seed`.
    pub fn new(seed: u64) -> Self {
        Self(ChaCha12Rng::from_seed(*SEED.hash(&seed.to_be_bytes()).as_bytes()))
    }

    /// Draws a number below `bound`.
    ///
    /// # Panics
    /// If `bound` is zero.
    pub fn below(&mut self, bound: usize) -> usize {
        let bound = u64::try_from(bound).expect("usize has at most 64 bits");
        assert!(bound > 0, "there is no number below zero");
        usize::try_from(self.scaled(bound)).expect("below a usize")
    }

    /// Draws a number from `range`. If the range has at most one value, returns its start without
    /// consuming randomness.
    pub fn number(&mut self, range: RangeInclusive<u64>) -> u64 {
        let (low, high) = range.into_inner();
        match high.saturating_sub(low) {
            0 => low,
            u64::MAX => self.0.next_u64(),
            width => low + self.scaled(width + 1),
        }
    }

    /// Draws a duration from `range` in whole microseconds, like [`number`](Self::number).
    pub fn duration(&mut self, range: RangeInclusive<Duration>) -> Duration {
        let (low, high) = range.into_inner();
        Duration::from_micros(self.number(micros(low)..=micros(high)))
    }

    /// Draws a fraction from 0 (inclusive) to 1 (exclusive).
    pub fn fraction(&mut self) -> f64 {
        // An f64 holds 53 bits exactly.
        #[expect(clippy::cast_precision_loss, reason = "53 bits fit")]
        let numerator = (self.0.next_u64() >> 11) as f64;
        numerator / 9_007_199_254_740_992.0
    }

    /// Returns `true` with the given probability. Consumes no randomness unless the probability is
    /// strictly between 0 and 1.
    pub fn chance(&mut self, probability: f64) -> bool {
        probability >= 1.0 || (probability > 0.0 && self.fraction() < probability)
    }

    /// Picks a random item, or returns `None` if there are none.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() { None } else { items.get(self.below(items.len())) }
    }

    /// Shuffles the items.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last + 1));
        }
    }

    /// Draws 32 bytes, to seed a generator or a key.
    pub fn seed(&mut self) -> [u8; 32] {
        let mut bytes = [0; 32];
        self.0.fill_bytes(&mut bytes);
        bytes
    }

    /// Draws a number below the non-zero `width`, by multiplication instead of division.
    fn scaled(&mut self, width: u64) -> u64 {
        let wide = u128::from(self.0.next_u64()) * u128::from(width);
        u64::try_from(wide >> 64).expect("the upper half of 128 bits")
    }
}

/// Converts a duration to whole microseconds, saturating on overflow.
pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_fixes_the_stream() {
        let mut a = Draw::new(7);
        let mut b = Draw::new(7);
        assert_eq!(a.seed(), b.seed());
        assert_ne!(Draw::new(8).seed(), Draw::new(7).seed());
    }

    #[test]
    fn ranges_reach_both_ends_and_no_further() {
        let mut draw = Draw::new(1);
        let mut seen = [0u32; 4];
        for _ in 0..1000 {
            let number = draw.number(3..=6);
            seen[usize::try_from(number - 3).unwrap()] += 1;
        }
        assert!(seen.iter().all(|count| (180..320).contains(count)), "{seen:?}");
        assert_eq!(draw.number(9..=9), 9);
        #[expect(clippy::reversed_empty_ranges, reason = "the case under test")]
        let empty = 9..=3;
        assert_eq!(draw.number(empty), 9);
        draw.number(0..=u64::MAX);
    }

    #[test]
    fn chances_match_their_probability() {
        let mut draw = Draw::new(2);
        let hits = (0..10_000).filter(|_| draw.chance(0.2)).count();
        assert!((1_850..2_150).contains(&hits), "{hits}");
        assert!(!draw.chance(0.0));
        assert!(draw.chance(1.0));
    }

    #[test]
    fn shuffling_keeps_every_item() {
        let mut items: Vec<u32> = (0..50).collect();
        Draw::new(3).shuffle(&mut items);
        assert_ne!(items, (0..50).collect::<Vec<_>>());
        items.sort_unstable();
        assert_eq!(items, (0..50).collect::<Vec<_>>());
        assert_eq!(Draw::new(3).pick::<u32>(&[]), None);
    }
}
