//! Waking those who wait for a row, and few others.

use std::time::Duration;

use aether_consensus::raft::RaftGroup;
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::timeout;

use crate::machine::{Machine, rows::Key, signals::Signals};

/// The longest wait. A state that is copied from another member raises no key.
const RECHECK: Duration = Duration::from_secs(2);

impl Signals {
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
