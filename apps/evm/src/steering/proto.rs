//! The clock of a chain that is steered.
//!
//! It runs as fast as the real one, and each block is at least a second after its parent. `wall` is
//! the real time in milliseconds since 1970. Timestamps are in seconds.

use serde::{Deserialize, Serialize};

/// The latest timestamp, which is the largest integer that JavaScript counts exactly.
pub(crate) const MAX_TIMESTAMP: u64 = (1 << 53) - 1;

/// The default shows the real time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Clock {
    /// The milliseconds that it showed at the real time `at`.
    shown: u64,
    at: u64,
    /// The timestamp that was named for the next block.
    pub(crate) named: Option<u64>,
    /// The seconds between blocks, if real time doesn't count.
    pub(crate) step: Option<u64>,
    /// The sum of all increases, in seconds.
    pub(crate) increased: u64,
}

impl Clock {
    const fn read(&self, wall: u64) -> u64 {
        self.shown.saturating_add(wall.saturating_sub(self.at))
    }

    /// Returns the timestamp of the block after one with the timestamp `parent`.
    pub(crate) fn next(&self, parent: u64, wall: u64) -> u64 {
        let stepped = self.step.map(|step| parent.saturating_add(step));
        let running = (self.read(wall) / 1000).max(parent + 1);
        self.named.or(stepped).unwrap_or(running).min(MAX_TIMESTAMP)
    }

    /// Goes on from the timestamp of a new head.
    pub(crate) const fn follow(&mut self, timestamp: u64, wall: u64) {
        if self.named.take().is_some() || self.read(wall) / 1000 != timestamp {
            self.shown = timestamp * 1000;
            self.at = wall;
        }
    }

    pub(crate) fn increase(&mut self, seconds: u64, parent: u64) {
        self.shown = self.shown.saturating_add(seconds.saturating_mul(1000));
        self.increased = self.increased.saturating_add(seconds);
        self.named = self.named.or(self.step.and(Some(parent)));
        self.named = self.named.map(|named| named.saturating_add(seconds));
    }

    /// Notes what it shows, to [resume](Self::resume) from there.
    pub(crate) const fn stop(&mut self, wall: u64) {
        self.shown = self.read(wall);
        self.at = wall;
    }

    pub(crate) const fn resume(&mut self, wall: u64) {
        self.at = wall;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_increase_counts_from_blocks_that_ran_ahead() {
        let mut clock = Clock::default();
        assert_eq!(clock.next(90, 100_500), 100);
        assert_eq!(clock.next(100, 100_500), 101);
        clock.follow(101, 100_500);
        clock.increase(60, 101);
        assert_eq!(clock.next(101, 100_600), 161);
        clock.increase(u64::MAX, 101);
        assert_eq!(clock.next(101, 100_600), MAX_TIMESTAMP);
    }

    #[test]
    fn time_runs_on_from_a_named_block_and_from_a_snapshot() {
        let mut clock = Clock { named: Some(500), ..Clock::default() };
        assert_eq!(clock.next(90, 900_000), 500);
        clock.follow(500, 900_000);
        clock.stop(903_000);
        clock.resume(990_000);
        assert_eq!(clock.next(500, 992_000), 505);
        clock.step = Some(0);
        assert_eq!(clock.next(500, 992_000), 500);
        clock.increase(7, 500);
        assert_eq!(clock.next(500, 992_000), 507);
    }
}
