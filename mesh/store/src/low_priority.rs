//! Bulk writes that give way to all others, like RocksDB's low-priority writes.
//!
//! The [throttle](crate::throttle) delays every commit alike. A bulk load at full speed would make
//! small, urgent commits pay for its rows, so it is slowed down first.

use std::{sync::PoisonError, thread, time::Duration};

use crate::{Batch, CommitError, Durability, Store, queue::now, throttle};

/// The pause after a commit, as a multiple of the time that it took.
const REST: u32 = 3;
/// The maximum pause, and the maximum wait for a compaction. Bulk work must end even if other
/// writers never rest.
const MAX_WAIT: Duration = Duration::from_millis(250);
/// The interval at which the wait checks on the compaction.
const POLL: Duration = Duration::from_millis(10);

impl Store {
    /// Writes a part of some bulk work as [`Durability::Buffered`], without holding up other
    /// commits for long. Keep the batch to about a thousand rows. Blocks.
    ///
    /// It waits while compaction is behind. While others sync, all such work together gets a
    /// quarter of the storage thread's time; otherwise it runs at full speed.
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
