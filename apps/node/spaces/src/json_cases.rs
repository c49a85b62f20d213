//! Test keys and values covering all of JSON, biased towards edge cases.

use std::env;

use serde_json::{Number, Value, json};

/// Runs a test on 500 seeds, on `AETHER_SEEDS` seeds, or on the single seed `AETHER_SEED`.
pub(crate) fn each(mut test: impl FnMut(&mut Cases)) {
    let number = |name: &str| {
        let given = env::var(name).ok()?;
        Some(
            given
                .parse::<u64>()
                .unwrap_or_else(|_| panic!("invalid {name} {given:?}: expected a number")),
        )
    };
    let seeds = match number("AETHER_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("AETHER_SEEDS").unwrap_or(500),
    };
    for seed in seeds {
        let _guard = SeedGuard(seed);
        test(&mut Cases(seed));
    }
}

/// A guard that prints the seed if the test panics.
struct SeedGuard(u64);

impl Drop for SeedGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("rerun with AETHER_SEED={} to reproduce", self.0);
        }
    }
}

/// A deterministic generator: splitmix64 (Steele et al., OOPSLA 2014).
pub(crate) struct Cases(u64);

impl Cases {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    /// Returns an integer, often near a power of two.
    pub(crate) fn integer(&mut self) -> Number {
        let power = 1_u64.checked_shl(self.below(65) as u32).unwrap_or(0);
        let near = power.wrapping_add(self.below(5)).wrapping_sub(2);
        match self.below(3) {
            0 => near.into(),
            1 => (near as i64).into(),
            _ => self.next().into(),
        }
    }

    /// Returns a finite float, sometimes with few digits.
    pub(crate) fn float(&mut self) -> f64 {
        let float = match self.below(3) {
            0 => self.below(1_000_000) as f64 / 100.0,
            1 => [0.0, -0.0, f64::MIN_POSITIVE, f64::MAX, 5e-324, 1e16][self.below(6) as usize],
            _ => f64::from_bits(self.next()),
        };
        if float.is_finite() { float } else { 1.5 }
    }

    /// Returns up to ten arbitrary characters or fragments resembling numbers, formulas or JSON.
    pub(crate) fn text(&mut self) -> String {
        const HARD: [&str; 24] = [
            "", " ", "\u{0}", "\n", "\r\n", "\t", "\"", "'", "\\", ",", ";", "=", "+", "-", "@",
            "007", "1e5", "null", "TRUE", "\u{e9}", "e\u{301}", "\u{feff}", "\u{a0}", "\u{2028}",
        ];
        let mut text = String::new();
        for _ in 0..self.below(11) {
            match self.below(4) {
                0 => text.push_str(HARD[self.below(24) as usize]),
                1 => text.extend(char::from_u32(self.below(0x11_0000) as u32)),
                _ => text.push(char::from(32 + self.below(95) as u8)),
            }
        }
        text
    }

    /// Returns an arbitrary value, nested a few levels deep.
    pub(crate) fn value(&mut self) -> Value {
        match self.below(9) {
            0 => Value::Null,
            1 => json!(self.below(2) == 0),
            2 | 3 => Value::Number(self.integer()),
            4 | 5 => json!(self.float()),
            6 => (0..self.below(4)).map(|_| self.value()).collect(),
            7 => Value::Object((0..self.below(4)).map(|_| (self.text(), self.value())).collect()),
            _ => Value::String(self.text()),
        }
    }
}
