//! Notifications of changed rows, for callers that wait.

use std::hash::{BuildHasher as _, RandomState};

use tokio::sync::watch;

const SLOTS: usize = 1024;

/// For each hash slot, the index of the last log entry that changed a row whose key hashes to that
/// slot.
#[derive(Debug)]
pub(crate) struct Signals {
    slots: Vec<watch::Sender<u64>>,
    hasher: RandomState,
}

impl Default for Signals {
    fn default() -> Self {
        let slots = (0..SLOTS).map(|_| watch::Sender::new(0)).collect();
        Self { slots, hasher: RandomState::new() }
    }
}

impl Signals {
    pub(crate) fn slot(&self, key: &[u8]) -> &watch::Sender<u64> {
        &self.slots[self.hasher.hash_one(key) as usize % SLOTS]
    }

    pub(crate) fn raise(&self, key: &[u8], index: u64) {
        self.slot(key).send_if_modified(|last| std::mem::replace(last, index) != index);
    }
}
