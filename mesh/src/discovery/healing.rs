//! Healing a split mesh.
//!
//! Each part of a split mesh has enough peers, so the [dialer](super::dialer) sees no reason to
//! dial. Therefore every node dials one seed and one former member at each interval, among those
//! that are missing from its roster. One connection between the parts then merges their rosters.
//! A mesh whose seeds and former members are all listed causes no dials.

use std::{collections::BTreeSet, time::Duration};

use aether_core::Time;
use libp2p::PeerId;
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

/// Maximum members whose farewell is remembered.
const MAX_FAREWELLS: usize = 1024;

#[derive(Debug)]
pub(crate) struct Healer {
    interval: Duration,
    next: Time,
    rng: ChaCha12Rng,
    members: BTreeSet<PeerId>,
    /// The former members that said that they were leaving. They dial the mesh when they return.
    farewells: BTreeSet<PeerId>,
}

impl Healer {
    pub(crate) fn new(interval: Duration, now: Time, seed: u64) -> Self {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        // Nodes that start together take turns, so that the mesh tries more often than each.
        let next = now + interval.mul_f64(0.5 + fraction(&mut rng));
        Self { interval, next, rng, members: BTreeSet::new(), farewells: BTreeSet::new() }
    }

    /// Returns whether the member is new in the roster.
    pub(crate) fn on_listed(&mut self, peer: PeerId) -> bool {
        self.farewells.remove(&peer);
        self.members.insert(peer)
    }

    pub(crate) fn on_left(&mut self, peer: PeerId, farewell: bool) {
        self.members.remove(&peer);
        if farewell {
            if self.farewells.len() >= MAX_FAREWELLS {
                self.farewells.pop_first();
            }
            self.farewells.insert(peer);
        }
    }

    /// Returns the roster, without this node.
    pub(crate) const fn members(&self) -> &BTreeSet<PeerId> {
        &self.members
    }

    /// Whether a former member is missing from the roster, without having said farewell.
    pub(crate) fn is_lost(&self, peer: &PeerId) -> bool {
        !self.members.contains(peer) && !self.farewells.contains(peer)
    }

    /// Returns true once in each interval.
    pub(crate) fn is_due(&mut self, now: Time) -> bool {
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
    pub(crate) fn pick<T>(&mut self, mut missing: Vec<T>) -> Option<T> {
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
    fn a_member_is_lost_only_if_it_went_without_farewell() {
        let mut healer = Healer::new(INTERVAL, Time::ZERO, 1);
        let peer = PeerId::random();
        assert!(healer.is_lost(&peer), "an earlier run may have known it");
        for farewell in [true, false] {
            healer.on_listed(peer);
            assert!(!healer.is_lost(&peer));
            healer.on_left(peer, farewell);
            assert_eq!(healer.is_lost(&peer), !farewell);
        }
    }

    #[test]
    fn it_is_due_once_in_each_interval() {
        let mut healer = Healer::new(INTERVAL, Time::ZERO, 1);
        let due = (0..3000).filter(|second| healer.is_due(Time::from_millis(1000 * second)));
        assert!((99..=100).contains(&due.count()));
    }

    #[test]
    fn the_latest_of_many_are_picked_often_and_all_are_picked_some_time() {
        let mut healer = Healer::new(INTERVAL, Time::ZERO, 1);
        assert_eq!(healer.pick(Vec::<usize>::new()), None);
        let mut picks = [0; 100];
        for _ in 0..10_000 {
            picks[healer.pick((0..100).collect::<Vec<usize>>()).unwrap()] += 1;
        }
        assert!(picks[..10].iter().sum::<u32>() > 4500, "{picks:?}");
        assert!(!picks.contains(&0), "{picks:?}");
    }
}
