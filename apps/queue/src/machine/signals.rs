//! Notifications of changed rows, for callers that wait.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use tokio::sync::watch;

const SLOTS: usize = 1024;

/// For each hash slot, the index of the last log entry that changed a row whose key hashes to that
/// slot.
#[derive(Debug)]
pub(crate) struct Signals {
    slots: Vec<watch::Sender<u64>>,
    hasher: RandomState,
    /// The log index up to which changes are signalled.
    covered: AtomicU64,
}

impl Default for Signals {
    fn default() -> Self {
        let slots = (0..SLOTS).map(|_| watch::Sender::new(0)).collect();
        Self { slots, hasher: RandomState::new(), covered: AtomicU64::new(0) }
    }
}

impl Signals {
    pub(crate) fn slot(&self, key: &[u8]) -> &watch::Sender<u64> {
        &self.slots[self.hasher.hash_one(key) as usize % SLOTS]
    }

    pub(crate) fn raise(&self, key: &[u8], index: u64) {
        raise(self.slot(key), index);
    }

    /// Notes that the command at `index` is applied, and will raise the keys that it changes.
    pub(crate) fn on_command(&self, index: u64) {
        if self.covered.fetch_max(index, Relaxed) + 1 < index {
            self.raise_all(index);
        }
    }

    /// Notes that the state has reached `index`, by commands or otherwise.
    pub(crate) fn on_applied(&self, index: u64) {
        if self.covered.fetch_max(index, Relaxed) < index {
            self.raise_all(index);
        }
    }

    /// For entries that the state machine hasn't seen. A Raft snapshot may have replaced them, and
    /// changed any row.
    fn raise_all(&self, index: u64) {
        self.slots.iter().for_each(|slot| raise(slot, index));
    }
}

fn raise(slot: &watch::Sender<u64>, index: u64) {
    slot.send_if_modified(|last| std::mem::replace(last, index.max(*last)) < index);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_skipped_entries_raise_every_key() {
        let signals = Signals::default();
        let raised = || *signals.slot(b"key").borrow();
        signals.on_command(1);
        signals.on_applied(1);
        assert_eq!(raised(), 0);
        signals.on_applied(10);
        signals.on_command(11);
        assert_eq!(raised(), 10);
        signals.on_command(21);
        signals.on_applied(20);
        assert_eq!(raised(), 21);
    }
}
