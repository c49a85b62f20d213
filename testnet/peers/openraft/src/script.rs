//! What a seed decides before any engine runs.

use std::{collections::BTreeSet, time::Duration};

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha12Rng;

use crate::registers::{KEYS, Kind, Registers, Request};

/// The number of steps. Request ids do not exceed it.
pub(crate) const STEPS: u64 = 150;

pub(crate) type Nodes = BTreeSet<usize>;

#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// Sends a request through a node.
    Request(usize, Request),
    /// Drops all that the first nodes send to the second, and the reverse too if the flag is set.
    Partition(Nodes, Nodes, bool, Duration),
    /// Crashes nodes, and later restarts them from their disks.
    Crash(Nodes, Duration),
    /// Compacts the log of every running node.
    Compact,
    /// Starts the spare node, and makes it a voter in place of [`Script::replaced`].
    Replace,
}

pub(crate) struct Script {
    pub(crate) seed: u64,
    /// The number of voters. Nodes below it found the group, and the node equal to it is the spare.
    pub(crate) voters: usize,
    pub(crate) replaced: usize,
    /// Each step, with the pause before it.
    pub(crate) steps: Vec<(Duration, Step)>,
}

impl Script {
    pub(crate) fn draw(seed: u64) -> Self {
        let rng = &mut ChaCha12Rng::seed_from_u64(seed);
        let voters = if rng.random_bool(0.7) { 3 } else { 5 };
        let (replaced, replace_at) = (rng.random_range(0..voters), rng.random_range(1..=STEPS));
        let mut model = Registers::default();
        let steps = (1..=STEPS).map(|id| {
            // Bursts make requests overlap each other and the start of a fault.
            let longest = if rng.random_bool(0.7) { 15 } else { 600 };
            let pause = Duration::from_millis(rng.random_range(0..=longest));
            let lasting = Duration::from_millis(rng.random_range(50..2500));
            let (some, rest) = (0..=voters).partition(|_| rng.random_bool(0.35));
            let mut node = rng.random_range(0..voters);
            if node == replaced && id > replace_at && rng.random_bool(0.7) {
                node = voters;
            }
            let step = match rng.random_range(0..100) {
                _ if id == replace_at => Step::Replace,
                0..3 => Step::Partition(some, rest, rng.random_bool(0.7), lasting),
                3..6 => Step::Crash(some, lasting),
                6..14 => Step::Compact,
                _ => Step::Request(node, request(rng, id, &mut model)),
            };
            (pause, step)
        });
        Self { seed, voters, replaced, steps: steps.collect() }
    }

    /// Returns the voters after the replacement.
    pub(crate) fn final_voters(&self) -> Nodes {
        (0..=self.voters).filter(|node| *node != self.replaced).collect()
    }
}

/// Draws a request. Most swaps expect the value that all earlier requests, in order, would leave.
fn request(rng: &mut ChaCha12Rng, id: u64, model: &mut Registers) -> Request {
    let key = rng.random_range(0..KEYS);
    let kind = match rng.random_range(0..10) {
        0..4 => Kind::Read,
        4..7 => Kind::Write,
        7..9 => Kind::Swap(model.values[key]),
        _ => Kind::Swap(rng.random_range(0..id)),
    };
    let request = Request { id, key, kind };
    model.apply(request);
    request
}
