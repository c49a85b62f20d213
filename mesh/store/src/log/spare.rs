//! The spare of a log: a second file with the same bytes, which only a repair reads.
//!
//! A spare is never synced, and no failure to write it fails a commit. It is compared with its log
//! whenever that is opened, and a repair judges it by the log's [note](crate::synced).

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use super::recovery::{Salvaged, salvage};
use crate::{LogError, Opened, Store, files::FileExt as _, folder::is_name};

const EXTENSION: &str = "spare";

impl Store {
    /// Like [`log`](Self::log), but also keeps the records in a second file, from which a
    /// [`DamagedStore`](crate::DamagedStore) restores them if the log is damaged or deleted. This
    /// is for small lists without which other data can't be found.
    pub fn log_with_spare(&self, name: &str) -> Result<Opened, LogError> {
        if is_name(name) {
            let spare = Spare(self.inner.shared.folder.logs().join(format!("{name}.{EXTENSION}")));
            spare.discard_on_error(File::options().create(true).append(true).open(&spare.0));
        }
        self.log(name)
    }
}

#[derive(Debug)]
pub(super) struct Spare(PathBuf);

impl Spare {
    /// Opens the spare of a log, if it has one, and gives it the log's verified `bytes`.
    pub(super) fn open(log: &Path, bytes: &[u8]) -> Option<Self> {
        let spare = Self(log.with_extension(EXTENSION));
        match fs::read(&spare.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Ok(found) if found == bytes => {}
            _ => spare.replace(bytes),
        }
        Some(spare)
    }

    pub(super) fn write_at(&self, bytes: &[u8], offset: u64) {
        let file = File::options().write(true).open(&self.0);
        self.discard_on_error(file.and_then(|file| file.write_all_at(bytes, offset)));
    }

    pub(super) fn replace(&self, bytes: &[u8]) {
        self.discard_on_error(fs::write(&self.0, bytes));
    }

    /// Removes a spare that has missed a write.
    fn discard_on_error<T>(&self, written: io::Result<T>) {
        if let Err(error) = written {
            let is_removed = fs::remove_file(&self.0).is_ok();
            let path = self.0.display();
            tracing::warn!(%error, %path, is_removed, "failed to write the spare of a log");
        }
    }
}

/// Salvages the file `log`, or its spare if that has more.
pub(crate) fn salvage_either(name: &str, log: &Path, synced: u64) -> io::Result<Salvaged> {
    let own = match fs::read(log) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Salvaged::default(),
        bytes => salvage(name, bytes?, synced),
    };
    let spare = salvage(name, fs::read(log.with_extension(EXTENSION)).unwrap_or_default(), synced);
    if own.is_whole || !spare.records.starts_with(&own.records) {
        return Ok(own);
    }
    // If the note is empty, the log may have changed since the spare was written.
    let is_whole = spare.is_whole && synced > 0;
    Ok(Salvaged { records: spare.records, is_whole, is_mended: is_whole })
}
