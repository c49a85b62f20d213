//! Read views, and the keyspace versions retained for them.
//!
//! While a snapshot is open, the engine (lsm-tree) retains every later version of a keyspace,
//! including each version's memtables. A stalled reader would thus pin all subsequent writes in
//! memory. But a read view needs only the newest version that existed when it was opened. So the
//! store tracks the open views and prunes the other versions.

use std::{
    any::Any,
    collections::BTreeSet,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak},
};

use fjall::{AbstractTree as _, Keyspace, SeqNo, Snapshot};

/// A folder that never exists, by convention.
const NOWHERE: &str = "/nonexistent";

/// The sequence number that selects the engine's oldest version.
const OLDEST: SeqNo = 0;

/// Versions of a keyspace, held to keep their table files on disk. The engine's type is private.
pub(crate) type Versions = Box<dyn Any>;

/// The state of all keyspaces as of some commit.
pub(crate) struct View {
    pub(crate) snapshot: Snapshot,
    /// Rows with a lower sequence number are visible.
    pub(crate) end: SeqNo,
    /// The ids of the keyspaces that can be read, if not all can.
    only: Option<Vec<u64>>,
}

/// The set of open views.
pub(crate) struct Views {
    /// The view for new reads, which contains exactly the acknowledged commits.
    newest: RwLock<Arc<View>>,
    open: Mutex<Vec<Weak<View>>>,
}

impl Views {
    pub(crate) fn new(db: &fjall::Database) -> Self {
        let newest = Arc::new(View::new(db));
        let open = Mutex::new(vec![Arc::downgrade(&newest)]);
        Self { newest: RwLock::new(newest), open }
    }

    pub(crate) fn newest(&self) -> Arc<View> {
        Arc::clone(&self.newest.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Makes all writes so far visible to new reads.
    pub(crate) fn publish(&self, db: &fjall::Database) {
        let mut open = self.open();
        let view = register(&mut open, View::new(db));
        drop(open);
        *self.newest.write().unwrap_or_else(PoisonError::into_inner) = view;
    }

    /// Returns a copy of the newest view that retains only the keyspaces with these ids.
    pub(crate) fn newest_of(&self, ids: Vec<u64>) -> Arc<View> {
        let newest = self.newest();
        let view = View { snapshot: newest.snapshot.clone(), end: newest.end, only: Some(ids) };
        register(&mut self.open(), view)
    }

    /// Returns the end of the oldest view of a keyspace.
    pub(crate) fn oldest_end(&self, keyspace: &Keyspace) -> SeqNo {
        ends(&self.open(), keyspace).first().copied().unwrap_or(OLDEST)
    }

    fn open(&self) -> MutexGuard<'_, Vec<Weak<View>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the versions of a keyspace that no view needs, and returns the others.
    ///
    /// Keep the returned versions until the next call. Dropping the last reference to a compacted
    /// table deletes its file, which can be slow. If the engine held that reference, it would
    /// delete the file under the lock that every read and write takes.
    #[must_use]
    pub(crate) fn prune_versions(&self, keyspace: &Keyspace) -> Versions {
        // Hold the lock throughout: a view opened meanwhile might need a pruned version.
        let open = self.open();
        let ends = ends(&open, keyspace);
        let mut versions = keyspace.tree.get_version_history_lock();
        // The engine removes versions, and their manifest files, from the oldest up to the first
        // one that a view needs. No version may be listed twice, because removing the first entry
        // would delete the file that the second still needs.
        let path = &keyspace.tree.tree_config().path;
        let (mut needed, mut left) = (Vec::new(), usize::MAX);
        for end in ends.into_iter().chain([SeqNo::MAX]) {
            // A file that can't be deleted is harmless. In that case, retry with a nonexistent
            // folder, so that there is nothing to delete.
            let taken = versions.maintenance(path, end);
            let taken = taken.or_else(|_| versions.maintenance(Path::new(NOWHERE), end));
            taken.expect("cleanup cannot fail in a folder without files");
            if versions.len() < left {
                left = versions.len();
                needed.push(versions.get_version_for_snapshot(OLDEST));
            }
        }
        for (at, version) in needed.iter().cloned().enumerate() {
            match at {
                0 => versions.replace_latest_version(version),
                _ => versions.append_version(version),
            }
        }
        Box::new(needed)
    }
}

fn register(open: &mut Vec<Weak<View>>, view: View) -> Arc<View> {
    // Most views are dropped as soon as a newer view exists.
    if open.len() == open.capacity() {
        open.retain(|view| view.strong_count() > 0);
    }
    let view = Arc::new(view);
    open.push(Arc::downgrade(&view));
    view
}

/// Returns the ends of the open views of a keyspace.
fn ends(open: &[Weak<View>], keyspace: &Keyspace) -> BTreeSet<SeqNo> {
    let views = open.iter().filter_map(Weak::upgrade);
    views.filter(|view| view.covers(keyspace)).map(|view| view.end).collect()
}

impl View {
    pub(crate) fn covers(&self, keyspace: &Keyspace) -> bool {
        self.only.as_ref().is_none_or(|ids| ids.contains(&keyspace.id()))
    }

    fn new(db: &fjall::Database) -> Self {
        loop {
            let end = db.visible_seqno();
            let snapshot = db.snapshot();
            // A concurrent flush also consumes a sequence number.
            if db.visible_seqno() == end {
                return Self { snapshot, end, only: None };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{thread, time::Duration};

    use crate::{Batch, Durability, Options, Store};

    use super::*;

    fn eventually(holds: impl Fn() -> bool) -> bool {
        (0..60_000).any(|_| {
            thread::sleep(Duration::from_millis(1));
            holds()
        })
    }

    #[test]
    fn the_files_of_compacted_tables_go_with_the_versions_that_were_held() {
        let store = Store::temporary(Options::default()).unwrap();
        let (keyspace, views) = (store.keyspace("k").unwrap(), &store.inner.shared.views);
        let files = || std::fs::read_dir(keyspace.engine.path().join("tables")).unwrap().count();
        let put = || {
            let mut batch = Batch::new();
            batch.put(&keyspace, [0], &[0]);
            store.commit(batch, Durability::Buffered).wait().unwrap();
        };
        for _ in 0..3 {
            put();
            keyspace.engine.rotate_memtable_and_wait().unwrap();
        }
        let held = views.prune_versions(&keyspace.engine);
        keyspace.merge().unwrap();
        put();
        drop(views.prune_versions(&keyspace.engine));
        assert_eq!(files(), 4);
        drop(held);
        // The engine's thread may still hold the table that it has flushed last.
        assert!(eventually(|| files() == 1), "{} files", files());
    }

    #[test]
    fn an_open_snapshot_keeps_little_in_memory_and_sees_what_it_saw() {
        const BUFFER: u64 = 64 << 10;
        let store = Store::temporary(Options { write_buffer: BUFFER, ..Options::default() });
        let store = store.unwrap();
        let keyspace = store.keyspace("k").unwrap();
        let write = |round: u8| {
            let mut batch = Batch::new();
            for key in 0..100_u8 {
                batch.put(&keyspace, [key], &[round; 1000]);
            }
            store.commit(batch, Durability::Buffered).wait().unwrap();
            // A view also holds the buffers that await a flush, of which a slow disk has more.
            assert!(eventually(|| keyspace.engine.tree.sealed_memtable_count() == 0));
        };
        let mut open = Vec::new();
        for round in 0..100 {
            write(round);
            if round % 25 == 7 {
                open.push((round, store.snapshot(), keyspace.range::<&[u8]>(..)));
            }
        }
        // The compaction thread prunes old versions, at the latest after the next flush. The pauses
        // between writes grow, so that the thread catches up even on a slow disk.
        let in_memory = || keyspace.engine.tree.get_version_history_lock().memtable_size_sum();
        let is_bounded = (1..=100).any(|attempt| {
            write(100);
            thread::sleep(Duration::from_millis(20 * attempt));
            in_memory() < 30 * BUFFER
        });
        assert!(is_bounded, "{} bytes of 20 million are in memory", in_memory());
        for (round, snapshot, scan) in open {
            for rows in [snapshot.range::<&[u8]>(&keyspace, ..), scan] {
                let values: Vec<_> = rows.map(|row| row.unwrap().1).collect();
                assert_eq!(values.len(), 100);
                assert!(values.iter().all(|value| **value == [round; 1000]), "{round}");
            }
            assert_eq!(snapshot.get(&keyspace, &[5]).unwrap().unwrap()[0], round);
        }
    }
}
