//! The folder of a blob store: its layout, locking and crash recovery.
//!
//! | name | content |
//! |---|---|
//! | `FORMAT` | `aether blobs 1` and a line feed |
//! | `ADDED` | empty: see [`keeping`](super::keeping) |
//! | `lock` | locked (flock) while the store is open |
//! | `blobs/ID` | a complete blob: its content, then its outboard; the length determines the size |
//! | `blobs/ID.part` | content of a partial blob, with holes |
//! | `blobs/ID.tree` | outboard of a partial blob, with holes |
//! | `blobs/ID.held` | the claimed size and the held chunk groups: see [`bitmap`](super::bitmap) |
//! | `pins/ID.NAME.REACH` | a pin, empty; REACH is `blob` or `collection` |
//! | `tmp/N` | a file being written or deleted; removed when the store is opened |
//!
//! ID is the hash in lower-case hexadecimal. A single-group blob has no outboard and no partial
//! state: it is one file with exactly its content.
//!
//! **Rule.** A file in `blobs` is trusted only if its data was synced before it got its name
//! (`ID`), or if the data is verified when a download resumes after a reboot (`ID.held`). A blob is
//! removed by first renaming it into `tmp`. Any blob file that isn't part of one of the sets above
//! is therefore left over from a crash, and is removed when the store is opened. Files with
//! unrecognized names are left alone.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use aether_core::BlobId;
use aether_store::files;

use super::error::{FileError, OpenError};
use crate::common::clock::Clock;

const FORMAT: &str = "FORMAT";
const LOCK: &str = "lock";
const FORMAT_PREFIX: &str = "aether blobs ";
const VERSION: u32 = 1;

/// The kinds of files that a blob may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Complete,
    Part,
    Tree,
    Held,
}

impl Kind {
    /// All kinds, in the order of removal. A crash midway never leaves a blob that looks more
    /// complete than it is.
    pub(super) const ALL: [Self; 4] = [Self::Complete, Self::Held, Self::Tree, Self::Part];

    const fn suffix(self) -> &'static str {
        match self {
            Self::Complete => "",
            Self::Part => ".part",
            Self::Tree => ".tree",
            Self::Held => ".held",
        }
    }
}

/// The metadata of a file found by a scan.
#[derive(Clone, Copy, Debug)]
pub(super) struct FileInfo {
    pub(super) len: u64,
    pub(super) modified: SystemTime,
}

/// A locked store folder. Dropping it releases the lock.
#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    counter: AtomicU64,
    _lock: Lock,
    /// See [`files::hold_dir`].
    _dir: File,
    /// Deletes the folder of a temporary store on drop.
    _temporary: Option<tempfile::TempDir>,
}

impl Folder {
    /// Returns the disk space available to this user. If that is unknown, a full disk is detected
    /// only when a write fails.
    pub(super) fn free_space(&self) -> u64 {
        files::free_space(&self.path).unwrap_or(u64::MAX)
    }

    pub(super) fn open(
        path: &Path,
        temporary: Option<tempfile::TempDir>,
    ) -> Result<Self, OpenError> {
        let file = |path: &Path| FileError::at(path.to_owned());
        files::create_private_dir(path).map_err(file(path))?;
        refuse_foreign(path)?;
        let lock = lock(path)?;
        check_format(path)?;
        for part in ["blobs", "pins", "tmp"] {
            let part = path.join(part);
            files::create_private_dir(&part).map_err(file(&part))?;
        }
        write_format(path).map_err(file(path))?;
        let kept = files::hold_dir(path).map_err(file(path))?;
        let folder = Self {
            path: path.to_owned(),
            counter: AtomicU64::new(0),
            _lock: lock,
            _dir: kept,
            _temporary: temporary,
        };
        folder.clear_temporary()?;
        Ok(folder)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn pins(&self) -> PathBuf {
        self.path.join("pins")
    }

    pub(super) fn tmp(&self) -> PathBuf {
        self.path.join("tmp")
    }

    pub(super) fn file(&self, id: &BlobId, kind: Kind) -> PathBuf {
        self.path.join("blobs").join(format!("{id}{}", kind.suffix()))
    }

    fn clear_temporary(&self) -> Result<(), FileError> {
        let path = self.tmp();
        for entry in fs::read_dir(&path).map_err(FileError::at(path.clone()))? {
            let path = entry.map_err(FileError::at(path.clone()))?.path();
            // File managers may leave their own folders here.
            let removed = match path.is_dir() {
                true => fs::remove_dir_all(&path),
                false => fs::remove_file(&path),
            };
            removed.map_err(FileError::at(path))?;
        }
        Ok(())
    }

    /// Lists all blob files, grouped by id.
    pub(super) fn scan(&self) -> Result<BTreeMap<BlobId, BTreeMap<Kind, FileInfo>>, FileError> {
        let path = self.path.join("blobs");
        let mut found = BTreeMap::<_, BTreeMap<_, _>>::new();
        for entry in fs::read_dir(&path).map_err(FileError::at(path.clone()))? {
            let entry = entry.map_err(FileError::at(path.clone()))?;
            let name = entry.file_name();
            let Some((id, kind)) = name.to_str().and_then(parse) else {
                tracing::warn!(
                    file = %entry.path().display(),
                    "ignoring an unexpected file in the blob store"
                );
                continue;
            };
            let file = entry.metadata().and_then(|metadata| {
                Ok(FileInfo { len: metadata.len(), modified: metadata.modified()? })
            });
            let file = file.map_err(FileError::at(entry.path()))?;
            found.entry(id).or_default().insert(kind, file);
        }
        Ok(found)
    }

    fn temporary_name(&self) -> PathBuf {
        let number = self.counter.fetch_add(1, Ordering::Relaxed);
        self.tmp().join(number.to_string())
    }

    /// Creates a temporary file.
    pub(super) fn temporary(&self) -> Result<TempFile, FileError> {
        let path = self.temporary_name();
        let file = File::options().create_new(true).read(true).write(true).open(&path);
        let file = file.map_err(FileError::at(path.clone()))?;
        Ok(TempFile { file, path: Some(path) })
    }

    /// Moves a blob's file into `tmp`, or returns `None` if it doesn't exist. The name disappears
    /// at once; the space is freed when the result is dropped.
    pub(super) fn trash(&self, id: &BlobId, kind: Kind) -> io::Result<Option<TrashedFile>> {
        let path = self.temporary_name();
        match files::rename(&self.file(id, kind), &path) {
            Ok(()) => Ok(Some(TrashedFile(path))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Moves all of a blob's files into `tmp`.
    pub(super) fn trash_all(&self, id: &BlobId) -> io::Result<Vec<TrashedFile>> {
        let taken = Kind::ALL.into_iter().map(|kind| self.trash(id, kind));
        Ok(taken.collect::<io::Result<Vec<_>>>()?.into_iter().flatten().collect())
    }

    /// Syncs the directory entries of the blob files to disk.
    pub(super) fn sync_names(&self) -> Result<(), FileError> {
        let blobs = self.path.join("blobs");
        files::sync_dir(&blobs).map_err(FileError::at(blobs))
    }
}

fn parse(name: &str) -> Option<(BlobId, Kind)> {
    let (id, suffix) = name.split_at_checked(2 * BlobId::LEN)?;
    let kind = Kind::ALL.into_iter().find(|kind| kind.suffix() == suffix)?;
    Some((id.parse().ok()?, kind))
}

/// A file in `tmp` that is removed on drop unless it has been renamed.
#[derive(Debug)]
pub(super) struct TempFile {
    pub(super) file: File,
    path: Option<PathBuf>,
}

impl TempFile {
    /// Returns the path, as shown in errors.
    pub(super) fn path(&self) -> &Path {
        self.path.as_deref().unwrap_or(Path::new("tmp"))
    }

    /// Renames the file to `to`, replacing any existing file. Sync the data first.
    pub(super) fn rename(mut self, to: &Path) -> Result<(), FileError> {
        files::rename(self.path(), to).map_err(FileError::at(to.to_owned()))?;
        self.path = None;
        Ok(())
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        if let Some(path) = &self.path
            && let Err(error) = fs::remove_file(path)
        {
            tracing::warn!(
                %error,
                file = %path.display(),
                "failed to delete a temporary file: it remains until restart"
            );
        }
    }
}

/// A removed file, whose disk space is freed on drop.
#[derive(Debug)]
pub(super) struct TrashedFile(PathBuf);

impl Drop for TrashedFile {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.0) {
            tracing::warn!(
                %error,
                file = %self.0.display(),
                "failed to delete a removed blob's file: it remains until restart"
            );
        }
    }
}

/// Updates the modification time, which determines the eviction order after a restart.
pub(super) fn touch(file: &File) {
    let now = UNIX_EPOCH + Duration::from_millis(Clock::wall_millis());
    if let Err(error) = file.set_modified(now) {
        tracing::debug!(%error, "failed to record a blob's last use on disk");
    }
}

/// Rejects a folder that isn't a blob store, before anything in it is modified. A store left
/// half-created by a crash is accepted.
fn refuse_foreign(path: &Path) -> Result<(), OpenError> {
    let mut ours = true;
    for entry in fs::read_dir(path).map_err(FileError::at(path.to_owned()))? {
        let name = entry.map_err(FileError::at(path.to_owned()))?.file_name();
        if name == FORMAT {
            return Ok(());
        }
        let part =
            ["blobs", "pins", "tmp", LOCK, "FORMAT.new", "lost+found"].map(|part| name == part);
        ours &= part.contains(&true);
    }
    // Without a format file, any existing blobs weren't written by this store.
    let blobs = path.join("blobs");
    let empty =
        !blobs.exists() || fs::read_dir(&blobs).map_err(FileError::at(blobs))?.next().is_none();
    if ours && empty { Ok(()) } else { Err(OpenError::Foreign { path: path.to_owned() }) }
}

/// A file lock. It is released explicitly on drop, because a child process that is being spawned
/// may still have the file open.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        if let Err(error) = self.0.unlock() {
            tracing::warn!(%error, "failed to unlock the blob store folder");
        }
    }
}

fn lock(folder: &Path) -> Result<Lock, OpenError> {
    let path = folder.join(LOCK);
    let file = File::options().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(FileError::at(path.clone()))?;
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(fs::TryLockError::WouldBlock) => Err(OpenError::Locked { path: folder.to_owned() }),
        Err(fs::TryLockError::Error(error)) => Err(FileError::at(path)(error).into()),
    }
}

fn check_format(folder: &Path) -> Result<(), OpenError> {
    let path = folder.join(FORMAT);
    let text = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(FileError::at(path)(error).into()),
    };
    let text = str::from_utf8(&text).unwrap_or_default();
    let number = text.strip_prefix(FORMAT_PREFIX).and_then(|text| text.strip_suffix('\n'));
    match number.and_then(|number| number.parse().ok()) {
        Some(VERSION) => Ok(()),
        Some(version) if version > VERSION => {
            Err(OpenError::Newer { path: folder.to_owned(), version })
        }
        // A damaged format file is rewritten. This is safe, as every read is verified.
        _ if ["blobs", "pins", "tmp"].iter().all(|part| folder.join(part).is_dir()) => Ok(()),
        _ => Err(OpenError::Foreign { path: folder.to_owned() }),
    }
}

/// Writes the format file, which marks the folder as fully initialized.
fn write_format(folder: &Path) -> io::Result<()> {
    let path = folder.join(FORMAT);
    let text = format!("{FORMAT_PREFIX}{VERSION}\n");
    if fs::read(&path).is_ok_and(|found| found == text.as_bytes()) {
        return Ok(());
    }
    // Not an `AtomicFile`: after a crash, a file of unknown name would make the folder foreign.
    let new = folder.join("FORMAT.new");
    let mut file = File::create(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    files::rename(&new, &path)?;
    files::sync_dir(folder)
}
