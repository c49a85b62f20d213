//! Write throttling: rows are accepted only as fast as they can be flushed and compacted.
//!
//! The engine's worker thread is driven by a message queue. If every commit sends a message while
//! the worker is busy, the queue fills and the worker silently deadlocks sending to itself
//! (fjall-rs/fjall#323). Commits also wait forever for a worker that has failed. So backpressure is
//! never left to the engine:
//!
//! 1. The storage thread itself seals a keyspace's write buffer when it is full. That takes a few
//!    messages per table, rather than one per commit.
//! 2. The engine's thread does no long-running work: [another thread](crate::compaction) compacts.
//! 3. The more tables await compaction, the longer a commit is delayed per byte. So rows arrive no
//!    faster than they are compacted, and no commit waits for a whole compaction.
//! 4. The delay is capped, so level-0 tables can still pile up. Close to the table limit, the write
//!    buffer grows, so that new tables appear less often and a slow compaction has time to finish.

use std::{sync::Arc, thread, time::Duration};

use fjall::{AbstractTree as _, Keyspace, PersistMode};

use crate::{
    CommitError, Faults, Options, WriteError,
    compaction::{self, Compactor},
    writer::Shared,
};

/// Maximum sealed write buffers awaiting a flush, per keyspace. At four, the engine stops all
/// writes.
const MAX_SEALED: usize = 3;

/// Number of level-0 tables in a keyspace above which commits are delayed.
const SLOWDOWN_TABLES: usize = 10;

/// Number of level-0 tables at which the write buffer grows by `GROWTH_FACTOR`.
const GROWTH_TABLES: usize = 20;
const GROWTH_FACTOR: u64 = 4;

/// Number of level-0 tables at which commits block. At thirty, the engine stops all writes.
const MAX_TABLES: usize = 28;

/// Maximum delay for one group of commits. The remainder carries over to the next group.
const MAX_DELAY: Duration = Duration::from_millis(400);

/// Maximum total delay that earlier writes can carry over to later commits.
const MAX_DEBT: Duration = Duration::from_secs(2);

/// Number of bytes written between checks of the table count.
const CHECK_BYTES: u64 = 256 << 10;

/// The write throttle of the storage thread.
pub(crate) struct Throttle {
    compactor: Compactor,
    write_buffer: u64,
    /// The current delay per MiB.
    delay: Duration,
    /// Accumulated delay that hasn't been slept yet. Less than a millisecond isn't worth sleeping
    /// for.
    debt: Duration,
    /// Bytes written since the table count was last checked.
    bytes: u64,
}

impl Throttle {
    /// Creates the throttle and starts the compaction thread.
    pub(crate) fn start(shared: &Arc<Shared>, options: &Options) -> std::io::Result<Self> {
        Ok(Self {
            compactor: Compactor::start(shared, options.write_buffer)?,
            write_buffer: options.write_buffer,
            delay: Duration::ZERO,
            debt: Duration::ZERO,
            bytes: CHECK_BYTES,
        })
    }

    /// Blocks until the engine can absorb `bytes` more.
    pub(crate) fn acquire(
        &mut self,
        shared: &Shared,
        bytes: u64,
        keyspaces: &[Keyspace],
    ) -> Result<(), CommitError> {
        shared.set_stalled(false);
        self.bytes += bytes;
        if self.bytes >= CHECK_BYTES {
            self.bytes = 0;
            while let Some(full) = keyspaces.iter().find(|keyspace| !has_capacity(shared, keyspace))
            {
                shared.set_stalled(true);
                self.compactor.notify(full);
                // Don't wait forever: a full disk prevents compaction, and a failed engine never
                // flushes.
                shared.check_capacity(bytes)?;
                let persisted = shared.db.persist(PersistMode::Buffer);
                persisted.map_err(|error| shared.fail(WriteError::Engine(error)))?;
                thread::sleep(Duration::from_millis(5));
            }
            let tables = keyspaces.iter().map(|keyspace| keyspace.tree.l0_run_count()).max();
            self.delay = delay_per_mib(tables.unwrap_or(0));
            shared.reserve_for(keyspaces);
        }
        self.debt += self.delay.mul_f64(bytes as f64 / f64::from(1 << 20));
        self.debt = if self.delay.is_zero() { Duration::ZERO } else { self.debt.min(MAX_DEBT) };
        if self.debt >= Duration::from_millis(1) {
            let wait = self.debt.min(MAX_DELAY);
            self.debt -= wait;
            thread::sleep(wait);
        }
        Ok(())
    }

    /// Seals a keyspace's write buffer if a write has filled it.
    pub(crate) fn seal_if_full(&self, keyspace: &Keyspace) -> Result<(), WriteError> {
        let stretch = if keyspace.tree.l0_run_count() < GROWTH_TABLES { 1 } else { GROWTH_FACTOR };
        if keyspace.tree.active_memtable().size() < self.write_buffer.saturating_mul(stretch) {
            if compaction::is_due(keyspace) {
                self.compactor.notify(keyspace);
            }
            return Ok(());
        }
        keyspace.rotate_memtable().map_err(WriteError::Engine)?;
        match self.compactor.notify(keyspace) {
            true => Ok(()),
            false => Err(WriteError::Engine(fjall::Error::Poisoned)),
        }
    }

    /// Stops the compaction thread.
    pub(crate) fn stop(self) {
        self.compactor.stop();
    }
}

/// Whether the engine accepts rows for these keyspaces without waiting for a compaction.
pub(crate) fn can_accept(shared: &Shared, keyspaces: &[Keyspace]) -> bool {
    keyspaces.iter().all(|keyspace| has_capacity(shared, keyspace))
}

/// Whether compaction is so far behind that one or two more level-0 tables would trigger throttling
/// of all commits.
pub(crate) fn is_behind(keyspace: &Keyspace) -> bool {
    keyspace.tree.l0_run_count() + keyspace.tree.sealed_memtable_count() >= SLOWDOWN_TABLES
}

fn has_capacity(shared: &Shared, keyspace: &Keyspace) -> bool {
    keyspace.tree.sealed_memtable_count() < MAX_SEALED
        && keyspace.tree.l0_run_count() < MAX_TABLES
        && !shared.faults().is_some_and(Faults::is_flush_stalled)
}

/// Returns the delay per MiB for a number of level-0 tables. It doubles with each table above the
/// threshold.
fn delay_per_mib(tables: usize) -> Duration {
    match tables.saturating_sub(SLOWDOWN_TABLES) {
        0 => Duration::ZERO,
        more => Duration::from_millis(1 << more.min(MAX_TABLES)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, Durability, Store};

    #[test]
    fn while_a_merge_takes_long_the_last_tables_hold_more() {
        let store = Store::temporary(Options { write_buffer: 512, ..Options::default() }).unwrap();
        let keyspace = store.keyspace("k").unwrap();
        let _merging = keyspace.store.shared.lock_compaction();
        for _ in 0..MAX_TABLES + 4 {
            // Fill one write buffer, spanning all keys.
            let mut batch = Batch::new();
            batch.put(&keyspace, [0], &[0; 256]).put(&keyspace, [255], &[0; 256]);
            store.commit(batch, Durability::Buffered).wait().unwrap();
            while keyspace.engine.tree.sealed_memtable_count() > 0 {
                thread::sleep(Duration::from_millis(1));
            }
            assert!(has_capacity(&keyspace.store.shared, &keyspace.engine));
        }
        assert!(keyspace.engine.tree.l0_run_count() > GROWTH_TABLES);
    }
}
