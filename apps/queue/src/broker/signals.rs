//! Waking those who wait for a row, and few others.

use std::{
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use aether_consensus::raft::RaftGroup;
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::{sync::watch, time::timeout};

use crate::machine::{Machine, rows::Key};

const SLOTS: usize = 1024;
/// The longest wait. A state that is copied from another member raises no key.
const RECHECK: Duration = Duration::from_secs(2);

/// For each hash of a key, the index of the last entry that has changed such a row.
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
    fn slot(&self, key: &[u8]) -> &watch::Sender<u64> {
        &self.slots[self.hasher.hash_one(key) as usize % SLOTS]
    }

    pub(crate) fn raise(&self, key: &[u8], index: u64) {
        self.slot(key).send_if_modified(|last| std::mem::replace(last, index) != index);
    }

    /// Waits until one of some rows may have changed after an index, and that can be read.
    pub(super) async fn changed(&self, group: &RaftGroup<Machine>, keys: &[Key], index: u64) {
        let raised = |key: &Key| {
            let mut slot = self.slot(key).subscribe();
            async move { slot.wait_for(|last| *last > index).await.map_or(0, |last| *last) }
        };
        let mut any: FuturesUnordered<_> = keys.iter().map(raised).collect();
        let readable = async {
            let raised = any.next().await.unwrap_or(u64::MAX);
            group.wait_for(|status| status.applied >= raised).await
        };
        let _ = timeout(RECHECK, readable).await;
    }
}
