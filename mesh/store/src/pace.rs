//! The pace: rows are taken in as fast as they can be written to tables and merged.
//!
//! The engine has a thread that is told by messages what is to be done. If each commit sends one
//! while that thread is busy, it ends up waiting for room for its own, for ever and in silence
//! (fjall-rs/fjall#323); and commits wait without end for a thread that has failed. So the engine
//! is never left to hold writers back:
//!
//! 1. The storage thread itself closes a keyspace's write buffer once that is full. So there are a
//!    few messages for each table, and not one for each commit.
//! 2. The engine's thread has nothing to do that takes long: [another one](crate::merges) merges.
//! 3. The more tables wait to be merged, the longer a commit waits for each of its bytes. So rows
//!    come no faster than they are merged, and no commit waits for a whole merge.
//! 4. Commits wait only so long, so tables may pile up all the same. The last ones before the
//!    limit are larger, which gives a slow merge the time that it needs.

use std::{sync::Arc, thread, time::Duration};

use fjall::{AbstractTree as _, Keyspace, PersistMode};

use crate::{
    CommitError, Faults, Options, WriteError,
    merges::{self, Merges},
    writer::Shared,
};

/// Closed write buffers of a keyspace that wait to be written, at most. At four the engine stops
/// all writes.
const MAX_CLOSED: usize = 3;

/// Tables of a keyspace that aren't merged yet, up to which commits don't wait.
const MANY_TABLES: usize = 10;

/// Tables from which on a write buffer takes so many times its usual bytes.
const CROWDED: usize = 20;
const STRETCH: u64 = 4;

/// So many that nothing more is written. At thirty the engine stops all writes.
const MAX_TABLES: usize = 28;

/// How long a group of commits waits at most; the next one waits for the rest.
const LONGEST_WAIT: Duration = Duration::from_millis(400);

/// How long commits may have to wait in all for what was written before them.
const MOST_OWED: Duration = Duration::from_secs(2);

/// Bytes after which it is looked again how many tables there are.
const LOOK: u64 = 256 << 10;

/// Paces what the storage thread writes.
pub(crate) struct Pace {
    merges: Merges,
    write_buffer: u64,
    /// How long a MiB waits now.
    wait: Duration,
    /// How long commits have still to wait: less than a millisecond isn't worth a pause.
    owed: Duration,
    /// Bytes since it was looked how many tables there are.
    bytes: u64,
}

impl Pace {
    /// Starts the thread that merges.
    pub(crate) fn start(shared: &Arc<Shared>, options: &Options) -> std::io::Result<Self> {
        Ok(Self {
            merges: Merges::start(shared, options.write_buffer)?,
            write_buffer: options.write_buffer,
            wait: Duration::ZERO,
            owed: Duration::ZERO,
            bytes: LOOK,
        })
    }

    /// Waits until so many bytes more are no burden.
    pub(crate) fn hold_back(
        &mut self,
        shared: &Shared,
        bytes: u64,
        keyspaces: &[Keyspace],
    ) -> Result<(), CommitError> {
        shared.wait_for_merges(false);
        self.bytes += bytes;
        if self.bytes >= LOOK {
            self.bytes = 0;
            while let Some(full) = keyspaces.iter().find(|keyspace| !has_room(shared, keyspace)) {
                shared.wait_for_merges(true);
                self.merges.tell(full);
                // Without room on the disk nothing is merged, and an engine that has failed will
                // never write a table.
                shared.check_room(bytes)?;
                let persisted = shared.db.persist(PersistMode::Buffer);
                persisted.map_err(|error| shared.fail(WriteError::Engine(error)))?;
                thread::sleep(Duration::from_millis(5));
            }
            let tables = keyspaces.iter().map(|keyspace| keyspace.tree.l0_run_count()).max();
            self.wait = wait(tables.unwrap_or(0));
            shared.reserve_for(keyspaces);
        }
        self.owed += self.wait.mul_f64(bytes as f64 / f64::from(1 << 20));
        self.owed = if self.wait.is_zero() { Duration::ZERO } else { self.owed.min(MOST_OWED) };
        if self.owed >= Duration::from_millis(1) {
            let wait = self.owed.min(LONGEST_WAIT);
            self.owed -= wait;
            thread::sleep(wait);
        }
        Ok(())
    }

    /// Closes the write buffer of a keyspace that was written to, if it is full.
    pub(crate) fn close_full(&self, keyspace: &Keyspace) -> Result<(), WriteError> {
        let stretch = if keyspace.tree.l0_run_count() < CROWDED { 1 } else { STRETCH };
        if keyspace.tree.active_memtable().size() < self.write_buffer.saturating_mul(stretch) {
            if merges::is_due(keyspace) {
                self.merges.tell(keyspace);
            }
            return Ok(());
        }
        keyspace.rotate_memtable().map_err(WriteError::Engine)?;
        match self.merges.tell(keyspace) {
            true => Ok(()),
            false => Err(WriteError::Engine(fjall::Error::Poisoned)),
        }
    }

    /// Ends the thread that merges.
    pub(crate) fn end(self) {
        self.merges.end();
    }
}

/// Whether the engine takes rows for these keyspaces without waiting for a merge.
pub(crate) fn can_take(shared: &Shared, keyspaces: &[Keyspace]) -> bool {
    keyspaces.iter().all(|keyspace| has_room(shared, keyspace))
}

fn has_room(shared: &Shared, keyspace: &Keyspace) -> bool {
    keyspace.tree.sealed_memtable_count() < MAX_CLOSED
        && keyspace.tree.l0_run_count() < MAX_TABLES
        && !shared.faults().is_some_and(Faults::hangs_tables)
}

/// How long each MiB waits while a keyspace has so many tables that aren't merged: twice as long
/// for each.
fn wait(tables: usize) -> Duration {
    match tables.saturating_sub(MANY_TABLES) {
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
        let _merging = keyspace.store.shared.merge_alone();
        for _ in 0..MAX_TABLES + 4 {
            // A buffer's worth, over all keys.
            let mut batch = Batch::new();
            batch.put(&keyspace, [0], &[0; 256]).put(&keyspace, [255], &[0; 256]);
            store.commit(batch, Durability::Buffered).wait().unwrap();
            while keyspace.engine.tree.sealed_memtable_count() > 0 {
                thread::sleep(Duration::from_millis(1));
            }
            assert!(has_room(&keyspace.store.shared, &keyspace.engine));
        }
        assert!(keyspace.engine.tree.l0_run_count() > CROWDED);
    }
}
