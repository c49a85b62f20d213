//! Segments: log files that are kept when the log is rewritten.
//!
//! A large record that is needed long after it was logged need not be written a second time: a row
//! can hold its [`Position`] instead. A segment is a hard link to the log's file, created along
//! with that file, so it also survives if the log is moved away.
//!
//! On a file system without hard links, such records are written twice instead.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use crate::{
    LogError, Store,
    files::{self, FileExt as _},
    folder::is_name,
    log::{self, HEADER_LEN, MAX_RECORD},
};

/// The extension of the folder with a log's segments, which are named by their numbers.
pub(crate) const EXTENSION: &str = "segments";

/// The position of a record in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The segment's number.
    pub segment: u64,
    /// The offset of the record's first byte.
    pub offset: u64,
    /// The record's length.
    pub len: u32,
}

impl Position {
    /// Returns the position before a segment's first record.
    pub const fn start(segment: u64) -> Self {
        Self { segment, offset: HEADER_LEN as u64, len: 0 }
    }

    /// Returns the position of a record of `len` bytes that directly follows this record.
    #[must_use]
    pub fn next(self, len: usize) -> Self {
        let offset = self.offset + u64::from(self.len) + HEADER_LEN as u64;
        Self { offset, len: u32::try_from(len).unwrap_or(u32::MAX), ..self }
    }
}

/// The segments of a log, which [`Batch::roll`](crate::Batch::roll) starts. All calls block on the
/// disk. Keeps the store open.
#[derive(Clone, Debug)]
pub struct Segments {
    folder: PathBuf,
    _store: Store,
}

impl Store {
    /// Returns the segments of a log, which need not be open.
    pub fn segments(&self, log: &str) -> Result<Segments, LogError> {
        if !is_name(log) {
            return Err(LogError::Name { name: log.to_owned() });
        }
        let folder = self.inner.shared.folder.logs().join(format!("{log}.{EXTENSION}"));
        Ok(Segments { folder, _store: self.clone() })
    }
}

impl Segments {
    fn path(&self, segment: u64) -> PathBuf {
        self.folder.join(segment.to_string())
    }

    /// Returns the numbers of all segments, in ascending order.
    pub fn list(&self) -> Result<Vec<u64>, LogError> {
        numbers(&self.folder).map_err(|source| LogError::Io { path: self.folder.clone(), source })
    }

    /// Whether a segment exists.
    pub fn contains(&self, segment: u64) -> bool {
        self.path(segment).is_file()
    }

    /// Reads a record and decodes it with `verify`, which must check it against a separately stored
    /// hash and return `None` on a mismatch: the log's own checksums can only be checked from its
    /// start.
    pub fn read<T>(
        &self,
        Position { segment, offset, len }: Position,
        verify: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<T, LogError> {
        let (path, mut record) = (self.path(segment), vec![0; MAX_RECORD.min(len as usize)]);
        match File::open(&path).and_then(|file| file.read_exact_at(&mut record, offset)) {
            Ok(()) => verify(&record).ok_or(LogError::Corrupt { path, offset }),
            Err(source) => Err(LogError::Io { path, source }),
        }
    }

    /// Reads a segment's records, up to the first one that is damaged.
    pub fn salvage(&self, segment: u64) -> Result<Vec<Vec<u8>>, LogError> {
        let path = self.path(segment);
        let bytes = fs::read(&path).map_err(|source| LogError::Io { path, source })?;
        let name = self.folder.file_stem().unwrap_or_default().to_string_lossy();
        Ok(log::salvage(&name, bytes, 0).records)
    }

    /// Deletes the segments below a number. The newest is kept, as the log may still be writing it.
    pub fn remove_below(&self, segment: u64) -> Result<(), LogError> {
        let mut all = self.list()?;
        all.pop();
        for path in all.into_iter().filter(|it| *it < segment).map(|it| self.path(it)) {
            match fs::remove_file(&path) {
                Err(source) if source.kind() != io::ErrorKind::NotFound => {
                    return Err(LogError::Io { path, source });
                }
                _ => {}
            }
        }
        Ok(())
    }
}

pub(crate) fn numbers(folder: &Path) -> io::Result<Vec<u64>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut numbers = Vec::new();
    for entry in entries {
        numbers.extend(entry?.file_name().to_str().and_then(|name| name.parse::<u64>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Durably makes a log's file a segment, unless the file system has no hard links.
pub(crate) fn link(log: &Path, segment: u64) -> io::Result<()> {
    let folder = log.with_extension(EXTENSION);
    if !folder.is_dir() {
        files::create_private_dir(&folder)?;
        files::sync_dir(files::parent(&folder))?;
    }
    match fs::hard_link(log, folder.join(segment.to_string())) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            tracing::debug!(
                %error,
                log = %log.display(),
                "failed to hard-link the log as a segment"
            );
            Ok(())
        }
        linked => linked.and_then(|()| files::sync_dir(&folder)),
    }
}

/// Transfers the segments of all logs, even corrupt ones, from the folder `from` to the folder
/// `to`.
pub(crate) fn copy_all(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.extension().is_none_or(|it| it != EXTENSION) || !from.is_dir() {
            continue;
        }
        files::create_private_dir(&to)?;
        for name in numbers(&from)?.iter().map(u64::to_string) {
            let (from, to) = (from.join(&name), to.join(&name));
            if fs::hard_link(&from, &to).is_err() {
                fs::copy(from, &to)?;
                File::options().write(true).open(to)?.sync_all()?;
            }
        }
        files::sync_dir(&to)?;
    }
    files::sync_dir(to)
}
