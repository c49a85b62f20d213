//! Waits for rows to change. Keys share hash slots, so a wakeup is occasionally spurious.

use std::{sync::Arc, time::Duration};

use aether_consensus::raft::RaftGroup;
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::timeout;

use crate::machine::{Machine, rows::Key, signals::Signals};

/// The maximum wait, after which a waiter notices what changes no row, such as the member's stop.
const RECHECK: Duration = Duration::from_secs(2);

impl Signals {
    /// Wakes the waiters when a Raft snapshot is installed. Runs until the member stops.
    pub(super) async fn follow(self: Arc<Self>, group: RaftGroup<Machine>) {
        let mut applied = 0;
        while let Ok(status) = group.wait_for(|status| status.applied != applied).await {
            applied = status.applied;
            self.on_applied(applied);
        }
    }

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
