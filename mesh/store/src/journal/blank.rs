//! Blanking the journals of a running engine, once all their writes are in tables.
//!
//! The engine retires a journal only after 64 MB, so the store truncates the files itself. It goes
//! from the oldest to the newest, since replaying only the later writes is harmless.
//!
//! The engine appends to a journal that it found when it opened. To one that it has created since,
//! it writes at its own offset, so that journal is filled up to the offset with batches that have
//! no effect. A crash in between looks like an interrupted write.

use std::{fs::File, io, path::Path};

use super::{absent_is_none, batches, ends, path};
use crate::files::FileExt as _;

/// The length of a filler batch, which the engine holds in memory when it opens. The last one is up
/// to twice as long.
const FILLER_LEN: u64 = 1 << 20;

/// Durably blanks all journals. `found` is the newest one that existed when the engine opened.
pub(super) fn blank_all(engine: &Path, found: Option<u64>) -> io::Result<()> {
    let mut journals = ends(engine)?.into_iter().peekable();
    while let Some((number, end)) = journals.next() {
        let file = File::options().write(true).open(path(engine, number));
        let Some(file) = absent_is_none(file)? else { continue };
        let len = file.metadata()?.len();
        file.set_len(0)?;
        file.sync_all()?;
        if journals.peek().is_none() && found != Some(number) {
            file.set_len(len)?;
            fill(&file, end)?;
            file.sync_all()?;
        }
    }
    Ok(())
}

/// Turns the zeros up to `end` into filler batches.
fn fill(file: &File, end: u64) -> io::Result<()> {
    let mut offset = 0;
    while offset < end {
        let len = if end - offset < 2 * FILLER_LEN { end - offset } else { FILLER_LEN };
        let (head, tail) = batches::filler(len).ok_or(io::ErrorKind::InvalidData)?;
        file.write_all_at(&head, offset)?;
        offset += len;
        file.write_all_at(&tail, offset - tail.len() as u64)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_batches_fill_any_length_that_a_journal_can_have() {
        for end in [0, 48, 49, 4096, 2 * FILLER_LEN + 1] {
            let file = tempfile::NamedTempFile::new().unwrap();
            fill(file.as_file(), end).unwrap();
            assert_eq!(batches::prefix(&std::fs::read(file.path()).unwrap()).len as u64, end);
        }
    }
}
