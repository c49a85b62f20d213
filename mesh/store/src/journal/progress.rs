//! Keeping the [note](crate::synced) of how far the journals are synced.
//!
//! The engine doesn't tell the offset of a batch, so the note has its sequence number.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::{NOTE, blank::blank_all, ends, path};
use crate::synced::{Note, Synced};

/// The storage thread's position in the journals.
#[derive(Debug)]
pub(crate) struct Progress {
    engine: PathBuf,
    note: Note,
    /// The number of the newest journal that is known to exist.
    newest: u64,
    /// The number of the newest journal that existed before the engine opened.
    found: Option<u64>,
    /// What the next sync makes true, if anything was written since the last one.
    unsynced: Option<Synced>,
}

impl Progress {
    /// Starts after the engine has opened, with the batches that were `recovered` after a crash.
    pub(crate) fn open(
        engine: &Path,
        found: Option<u64>,
        recovered: Option<Synced>,
    ) -> io::Result<Self> {
        let newest = ends(engine)?.into_keys().next_back().unwrap_or(0);
        let note = Note::open(&engine.join(NOTE))?;
        Ok(Self { engine: engine.to_owned(), note, newest, found, unsynced: recovered })
    }

    /// Records that a batch is about to be written. If the engine moves on to a later journal or
    /// sequence number first, the note is still true.
    pub(crate) fn before_write(&mut self, seqno: u64) {
        while path(&self.engine, self.newest + 1).exists() {
            self.newest += 1;
        }
        self.unsynced = Some(Synced { file: self.newest, end: seqno + 1 });
    }

    pub(crate) const fn newest(&self) -> u64 {
        self.newest
    }

    /// Blanks the journals. The note goes first, since their synced end would seem to be lost.
    pub(crate) fn blank(&mut self) -> io::Result<()> {
        self.unsynced = None;
        self.note.withdraw()?;
        blank_all(&self.engine, self.found)
    }

    pub(crate) fn on_synced(&mut self) {
        if let Some(synced) = self.unsynced.take() {
            self.note.advance(synced);
        }
    }
}
