//! Notes of how far a file is synced, so that recovery can tell damage from an interrupted write.
//!
//! A note is a small file that is overwritten after each sync of the file that it describes. It
//! holds two numbers (8 bytes each) and their CRC-32, all big endian. The note itself isn't synced,
//! which would double the cost of a commit. So it never claims too much: it is exact after the
//! process has died, and may be an earlier one after a power failure. A note that is missing or
//! unreadable claims nothing.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use aether_core::wire::{Reader, Writer};

use crate::files::FileExt as _;

/// A point up to which everything is synced. The default claims nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Synced {
    /// The number of the engine's journal, or 0 for a log.
    pub(crate) file: u64,
    /// An offset in a log, or the sequence number after a batch of a journal.
    pub(crate) end: u64,
}

impl Synced {
    /// Reads the note at `path`.
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            bytes => Ok(Self::decode(&bytes?).unwrap_or_default()),
        }
    }

    fn encode(self) -> Vec<u8> {
        let numbers = [self.file.to_be_bytes(), self.end.to_be_bytes()].concat();
        let mut writer = Writer::default();
        writer.slice(&numbers).u32(crc32fast::hash(&numbers));
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let synced = Self { file: reader.u64().ok()?, end: reader.u64().ok()? };
        bytes.starts_with(&synced.encode()).then_some(synced)
    }
}

/// A note that is open for writing.
#[derive(Debug)]
pub(crate) struct Note(File);

impl Note {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        File::options().create(true).truncate(false).write(true).open(path).map(Self)
    }

    /// Notes a sync that has completed. A failure leaves an earlier note, which is still true.
    pub(crate) fn advance(&self, synced: Synced) {
        if let Err(error) = self.0.write_all_at(&synced.encode(), 0) {
            tracing::debug!(%error, "failed to note how far a file is synced");
        }
    }

    /// Durably withdraws the note, before the file that it describes is replaced or cut.
    pub(crate) fn withdraw(&self) -> io::Result<()> {
        if self.0.metadata()?.len() == 0 {
            return Ok(());
        }
        self.0.write_all_at(&Synced::default().encode(), 0)?;
        self.0.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_note_claims_nothing() {
        let synced = Synced { file: 3, end: 1000 };
        let mut bytes = synced.encode();
        assert_eq!(Synced::decode(&bytes), Some(synced));
        assert!((0..bytes.len()).all(|len| Synced::decode(&bytes[..len]).is_none()));
        let all = 0..bytes.len();
        let is_valid = |bytes: &[u8]| Synced::decode(bytes).is_some();
        assert_eq!(crate::damage::mend_bit(&mut bytes, all, is_valid), None);
    }
}
