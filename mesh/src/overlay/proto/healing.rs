//! When to dial the nodes that the roster lacks, and which. Rule 9 of the [planner](super).
//!
//! One connection between the parts of a split mesh merges their rosters. A mesh whose seeds and
//! former members are all listed causes no dials.

use std::{collections::BTreeSet, time::Duration};

use aether_core::Time;
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

/// Maximum members whose leave message is remembered.
const MAX_LEAVERS: usize = 1024;

#[derive(Debug)]
pub(super) struct Healer<P> {
    interval: Duration,
    next: Time,
    rng: ChaCha12Rng,
    /// The former members that said that they were leaving. They dial the mesh when they return.
    leavers: BTreeSet<P>,
}

impl<P: Ord> Healer<P> {
    pub(super) fn new(interval: Duration, now: Time, seed: u64) -> Self {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        // Nodes that start together take turns, so that the mesh tries more often than each.
        let next = now + interval.mul_f64(0.5 + fraction(&mut rng));
        Self { interval, next, rng, leavers: BTreeSet::new() }
    }

    pub(super) fn on_listed(&mut self, peer: &P) {
        self.leavers.remove(peer);
    }

    pub(super) fn on_leave_message(&mut self, peer: P) {
        if self.leavers.len() >= MAX_LEAVERS {
            self.leavers.pop_first();
        }
        self.leavers.insert(peer);
    }

    pub(super) fn has_left(&self, peer: &P) -> bool {
        self.leavers.contains(peer)
    }

    /// Returns true once in each interval.
    pub(super) fn is_due(&mut self, now: Time) -> bool {
        let is_due = now >= self.next;
        if is_due {
            self.next = now + self.interval;
        }
        is_due
    }

    /// Picks one of `missing`, in which the likeliest to answer come first.
    ///
    /// The chance of each falls with its place, so that a thousand nodes that are gone for good
    /// hardly delay the dial of one that was lost today, and yet each has its turn.
    pub(super) fn pick<T>(&mut self, mut missing: Vec<T>) -> Option<T> {
        let place = ((missing.len() + 1) as f64).powf(fraction(&mut self.rng)) as usize - 1;
        (place < missing.len()).then(|| missing.swap_remove(place))
    }
}

/// Returns a random number that is at least 0, and below 1.
fn fraction(rng: &mut ChaCha12Rng) -> f64 {
    f64::from(rng.next_u32()) / (f64::from(u32::MAX) + 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(30);

    #[test]
    fn it_is_due_once_in_each_interval() {
        let mut healer = Healer::<u8>::new(INTERVAL, Time::ZERO, 1);
        let due = (0..3000).filter(|second| healer.is_due(Time::from_millis(1000 * second)));
        assert!((99..=100).contains(&due.count()));
    }

    #[test]
    fn the_latest_of_many_are_picked_often_and_all_are_picked_some_time() {
        let mut healer = Healer::<u8>::new(INTERVAL, Time::ZERO, 1);
        assert_eq!(healer.pick(Vec::<usize>::new()), None);
        let mut picks = [0; 100];
        for _ in 0..10_000 {
            picks[healer.pick((0..100).collect::<Vec<usize>>()).unwrap()] += 1;
        }
        assert!(picks[..10].iter().sum::<u32>() > 4500, "{picks:?}");
        assert!(!picks.contains(&0), "{picks:?}");
    }
}
