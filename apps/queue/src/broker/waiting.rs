//! Waits for rows to change. Keys share hash slots, so a wakeup is occasionally spurious.

use std::time::Duration;

use aether_consensus::raft::RaftGroup;
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::timeout;

use crate::machine::{Machine, rows::Key, signals::Signals};

/// The maximum wait. Installing a Raft snapshot doesn't wake waiters, so they must recheck
/// periodically.
const RECHECK: Duration = Duration::from_secs(2);

impl Signals {
    /// Waits until any of the given rows may have changed after a log index, and the change is
    /// visible to reads.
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
