//! Cutting the journals back to their whole batches, before the engine reads them.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use super::{NOTE, batches, ends, path, read};
use crate::synced::{Note, Synced};

/// How far the journals are whole.
#[derive(Debug, Default)]
pub(crate) struct Whole {
    /// The journal in which the whole batches end, and the sequence number after its last one.
    pub(crate) through: Synced,
    /// The length of the whole batches in that journal.
    len: usize,
    /// The sequence number after the last whole batch of any journal, or 0.
    pub(crate) next_seqno: u64,
    /// Whether more than an interrupted write is missing.
    pub(crate) is_damaged: bool,
}

impl Whole {
    /// Reads the journals, and changes nothing.
    pub(crate) fn find(engine: &Path) -> io::Result<Self> {
        let mut whole = Self::default();
        let mut numbers = ends(engine)?.into_keys().peekable();
        while let Some(file) = numbers.next().filter(|_| !whole.is_damaged) {
            let bytes = read(&path(engine, file))?;
            let prefix = batches::prefix(&bytes);
            // A journal is synced before the next one is started.
            let is_cut = numbers.peek().is_some() && prefix.len < bytes.len();
            whole = Self {
                through: Synced { file, end: prefix.next_seqno },
                len: prefix.len,
                next_seqno: whole.next_seqno.max(prefix.next_seqno),
                is_damaged: prefix.is_before_damage || is_cut,
            };
        }
        whole.is_damaged |= whole.through < Synced::read(&engine.join(NOTE))?;
        Ok(whole)
    }

    /// Like [`find`](Self::find), but first mends flipped bits. Also returns the mended files.
    pub(crate) fn mend(engine: &Path) -> io::Result<(Self, Vec<PathBuf>)> {
        let mut mended = Vec::new();
        loop {
            let whole = Self::find(engine)?;
            let journal = path(engine, whole.through.file);
            let mut bytes = read(&journal)?;
            if !batches::mend(&mut bytes[whole.len..]) {
                return Ok((whole, mended));
            }
            fs::write(&journal, bytes)?;
            mended.push(journal);
        }
    }

    /// Discards only the damaged parts. Returns the number of batches that follow the first.
    pub(crate) fn skip_damage(&self, engine: &Path) -> io::Result<usize> {
        Note::open(&engine.join(NOTE))?.withdraw()?;
        let mut later = 0;
        let mut next_seqno = self.next_seqno;
        for number in ends(engine)?.split_off(&self.through.file).into_keys() {
            let journal = path(engine, number);
            let bytes = read(&journal)?;
            let (whole, rest) =
                bytes.split_at(if number == self.through.file { self.len } else { 0 });
            let mut kept = whole.to_vec();
            later += batches::salvage(rest, &mut next_seqno, &mut kept);
            fs::write(journal, kept)?;
        }
        Ok(later)
    }

    /// Discards all that follows the whole batches. Returns the number of journals concerned.
    pub(crate) fn cut(&self, engine: &Path) -> io::Result<usize> {
        if self.is_damaged {
            Note::open(&engine.join(NOTE))?.withdraw()?;
        }
        let journals = ends(engine)?.split_off(&self.through.file);
        for number in journals.keys() {
            let len = if *number == self.through.file { self.len as u64 } else { 0 };
            File::options().write(true).open(path(engine, *number))?.set_len(len)?;
        }
        Ok(journals.len())
    }
}
