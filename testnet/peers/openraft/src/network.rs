//! The links under both engines: delay, reordering, loss and partitions.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha12Rng;

use crate::script::Nodes;

/// A value that tasks share. They all run on one thread, but openraft requires `Send`.
#[derive(Clone, Default)]
pub(crate) struct Shared<T>(Arc<Mutex<T>>);

impl<T> Shared<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(Mutex::new(value)))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().expect("a panic ends the program")
    }
}

#[derive(Clone)]
pub(crate) struct Network {
    rng: Shared<ChaCha12Rng>,
    /// The number of partitions that cut each directed link.
    cuts: Shared<BTreeMap<(usize, usize), i32>>,
}

impl Network {
    pub(crate) fn new(seed: u64) -> Self {
        Self { rng: Shared::new(ChaCha12Rng::seed_from_u64(!seed)), cuts: Shared::default() }
    }

    /// Adds a cut to the links from some nodes to others, or removes one if `change` is -1.
    pub(crate) fn cut(&self, from: &Nodes, to: &Nodes, change: i32) {
        for link in from.iter().flat_map(|from| to.iter().map(|to| (*from, *to))) {
            *self.cuts.lock().entry(link).or_default() += change;
        }
    }

    /// Waits while a message travels, and returns whether it arrives.
    pub(crate) async fn carry(&self, from: usize, to: usize) -> bool {
        if from == to {
            return true;
        }
        let (delay, is_lost) = {
            let mut rng = self.rng.lock();
            let longest = if rng.random_bool(0.02) { 300 } else { 10 };
            (rng.random_range(1..=longest), rng.random_bool(0.01))
        };
        tokio::time::sleep(Duration::from_millis(delay)).await;
        !is_lost && self.cuts.lock().get(&(from, to)).is_none_or(|cuts| *cuts == 0)
    }
}
