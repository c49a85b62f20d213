//! Erasure: taking the bytes of removed and overwritten rows out of all files.
//!
//! 1. The storage thread flushes all keyspaces to tables, and [blanks](crate::journal::blank) the
//!    journals, which then hold nothing that is needed.
//! 2. Once no snapshot can read the old rows, the keyspace's tables are merged into new ones.
//! 3. The old tables are deleted, as soon as their last readers have finished.
//!
//! No step changes a row, so a crash at any point loses nothing.

use std::{fs, io, path::PathBuf};

use fjall::AbstractTree as _;

use crate::{Batch, CommitError, Durability, Keyspace, Store, compaction};

/// A key that is removed as the first write to a blank journal. The journal thus has a synced end
/// whose loss is noticed, and tells a repair which writes the tables hold.
pub(crate) const ANCHOR: &[u8] = b"\xffaether-store: erased";

/// The reason why an erasure is incomplete. No data is lost.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EraseError {
    /// The caller has stopped waiting for a reader.
    #[error("old rows of keyspace {keyspace} are still being read, as by a backup or an export")]
    InUse {
        /// The keyspace's name.
        keyspace: String,
    },
    /// The store accepts no commits.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// The tables can't be rewritten.
    #[error("failed to rewrite the store's tables: check the disk and its free space")]
    Engine(#[from] fjall::Error),
}

impl Store {
    /// Takes the keys and values that were removed or overwritten in these keyspaces before the
    /// call out of all of the store's files. The file system and the disk may still keep them.
    ///
    /// This blocks, and costs as much as a [merge](Keyspace::merge) of each keyspace. Commits pause
    /// for a few syncs. While a reader needs the old files, `keep_waiting` is called, which should
    /// sleep briefly. The key `\xffaether-store: erased` of the first keyspace is removed.
    ///
    /// # Errors
    /// See [`EraseError`]. After an error or a crash, call this again.
    pub fn erase(
        &self,
        keyspaces: &[&Keyspace],
        keep_waiting: &mut dyn FnMut() -> bool,
    ) -> Result<(), EraseError> {
        let Some(first) = keyspaces.first() else { return Ok(()) };
        let shared = &self.inner.shared;
        let end = shared.views.newest().end;
        let mut wait_for = |keyspace: &Keyspace| match keep_waiting() {
            true => Ok(()),
            false => Err(EraseError::InUse { keyspace: keyspace.name().to_owned() }),
        };
        self.empty_journals(first)?;
        for keyspace in keyspaces {
            while shared.views.oldest_end(&keyspace.engine) < end {
                wait_for(keyspace)?;
            }
            compaction::merge_levels(shared, &keyspace.engine, end)?;
        }
        for keyspace in keyspaces {
            let mut files = table_files(keyspace).map_err(fjall::Error::from)?;
            while !self.release(keyspace, &mut files)? {
                wait_for(keyspace)?;
            }
        }
        Ok(())
    }

    /// Syncs all rows into tables, and empties the journals. Blocks.
    ///
    /// Call this after filling a store in several commits that are only consistent together. The
    /// repair of a damaged journal keeps the commits before the damage, as if they were a state.
    ///
    /// # Errors
    /// The store accepts no commits, or the tables can't be written.
    pub fn flush(&self) -> Result<(), EraseError> {
        match self.keyspaces().iter().find_map(|name| self.keyspace(name).ok()) {
            Some(first) => self.empty_journals(&first),
            None => Ok(self.commit(Batch::new(), Durability::Synced).wait()?),
        }
    }

    fn empty_journals(&self, anchored: &Keyspace) -> Result<(), EraseError> {
        self.check_room(1)?;
        // Most is flushed while commits go on.
        self.commit(Batch::new(), Durability::Synced).wait()?;
        compaction::flush_all(&self.inner.shared)?;
        let mut batch = Batch { blanks_journals: true, ..Batch::new() };
        batch.remove(anchored, ANCHOR);
        Ok(self.commit(batch, Durability::Synced).wait()?)
    }

    /// Deletes the tables that nobody reads. Returns whether all `files` are gone or current.
    fn release(&self, keyspace: &Keyspace, files: &mut Vec<PathBuf>) -> Result<bool, CommitError> {
        // A commit moves new reads on to the merged tables.
        self.commit(Batch::new(), Durability::Buffered).wait()?;
        drop(self.inner.shared.views.prune_versions(&keyspace.engine));
        let current = keyspace.engine.tree.current_version();
        let is_current = |file: &PathBuf| {
            current.iter_tables().any(|table| table.path.file_name() == file.file_name())
        };
        files.retain(|file| !is_current(file) && file.exists());
        Ok(files.is_empty())
    }
}

/// Lists a keyspace's tables, whose names are numbers.
fn table_files(keyspace: &Keyspace) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(keyspace.engine.path().join("tables"))? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().parse::<u64>().is_ok() {
            files.push(entry.path());
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests;
