//! Bulk writes that yield to all other writes, like RocksDB's low-priority writes.
//!
//! The [throttle](crate::throttle) delays every commit alike. A bulk load at full speed would thus
//! delay small, urgent commits, so the bulk load is slowed down first.

use std::{sync::PoisonError, thread, time::Duration};

use crate::{Batch, CommitError, Durability, Store, queue::now, throttle};

/// The pause after a commit, as a multiple of the time that it took.
const REST: u32 = 3;
/// The maximum pause, and the maximum wait for a compaction. Bulk work must finish even if other
/// writers never pause.
const MAX_WAIT: Duration = Duration::from_millis(250);
/// The polling interval while waiting for a compaction.
const POLL: Duration = Duration::from_millis(10);

impl Store {
    /// Commits one batch of bulk work as [`Durability::Buffered`], without holding up other commits
    /// for long. Keep the batch to about a thousand rows. Blocks.
    ///
    /// Waits while compaction is behind. While other writers are making synced commits, all bulk
    /// writes together get a quarter of the storage thread's time. Otherwise they run at full
    /// speed.
    ///
    /// # Errors
    /// As for [`commit`](Self::commit).
    ///
    /// # Panics
    /// If the batch belongs to another store.
    pub fn commit_low_priority(&self, batch: Batch) -> Result<(), CommitError> {
        let mut seen_syncs = self.inner.low_priority.lock().unwrap_or_else(PoisonError::into_inner);
        let (changed, deadline) = (self.inner.shared.changed([&batch]), now() + MAX_WAIT);
        while changed.iter().any(throttle::is_behind) && now() < deadline {
            thread::sleep(POLL);
        }
        let started = now();
        self.commit(batch, Durability::Buffered).wait()?;
        let syncs = self.stats().syncs;
        if std::mem::replace(&mut *seen_syncs, syncs) != syncs {
            thread::sleep(MAX_WAIT.min(started.elapsed() * REST));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    #[test]
    fn bulk_work_ends_though_compaction_stays_behind() {
        let store = Store::temporary(Options::default()).unwrap();
        let keyspace = store.keyspace("k").unwrap();
        let batch = || {
            let mut batch = Batch::new();
            batch.put(&keyspace, [0], &[0]).put(&keyspace, [255], &[0]);
            batch
        };
        let _merging = store.inner.shared.lock_compaction();
        while !throttle::is_behind(&keyspace.engine) {
            store.commit_low_priority(batch()).unwrap();
            keyspace.engine.rotate_memtable_and_wait().unwrap();
        }
        let before = store.stats().batches;
        store.commit_low_priority(batch()).unwrap();
        assert!(store.stats().batches > before && throttle::is_behind(&keyspace.engine));
    }
}
