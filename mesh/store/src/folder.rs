//! The data folder: its ownership check, format version and exclusive lock.
//!
//! | name | content |
//! |---|---|
//! | `FORMAT` | `aether store 2` and a line feed; ends with ` unfinished` during creation |
//! | `lock` | locked (flock) while the store is open |
//! | `engine/` | the engine's files |
//! | `engine/synced` | how far the engine's journals are [synced](crate::synced) |
//! | `logs/NAME.log` | the logs |
//! | `logs/NAME.kept` | how far the log is [synced](crate::synced); shows that it has existed |
//! | `logs/NAME.spare` | a [second copy](crate::Store::log_with_spare) of the log, for repairs |
//! | `logs/NAME.segments/NUMBER` | the log's [segments](crate::Segments) |
//! | `spaces-marker/` | the [marker](crate::marker), which tells the folder from its copies |
//! | `strays/` | foreign files found among the engine's |
//! | `CLOSED` | the [inventory](crate::inventory), from a clean shutdown until the next open |

use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use crate::{
    CloseWaiter, Faults,
    close::CloseGuard,
    files::{self, FileExt as _},
    inventory, journal, log,
};

pub(crate) const FORMAT: &str = "FORMAT";
pub(crate) const LOCK: &str = "lock";
pub(crate) const CLOSED: &str = "CLOSED";
const STRAYS: &str = "strays";
pub(crate) const ENGINE: &str = "engine";
pub(crate) const LOGS: &str = "logs";
/// The current format version. In version 1 the engine scheduled flushes and compactions. Such a
/// folder is [migrated](crate::migrations).
const VERSION: u32 = 2;

/// The state of a folder, according to its format file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The engine hasn't been created yet.
    Unfinished,
    /// The folder has an older format.
    Old,
    Finished,
}

/// An error opening a store.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Another store has the folder open, in this process or another.
    #[error(
        "data folder {} is already in use: stop the other process, or choose another folder; if \
         this program opened it, drop all remaining handles to that node",
        path.display()
    )]
    Locked {
        /// The data folder.
        path: PathBuf,
    },
    /// The folder contains unrelated files. Nothing was modified.
    #[error(
        "{} is not empty and is not an Aether data folder: choose an empty or new folder",
        path.display()
    )]
    Foreign {
        /// The folder.
        path: PathBuf,
    },
    /// A newer release wrote the folder. Nothing was modified.
    #[error(
        "{} has unsupported format version {version} (this release reads up to {VERSION}): upgrade \
         to a newer release; if none has used this folder, its file {FORMAT} is damaged: empty \
         that file, and run `aether repair`",
        path.display()
    )]
    Newer {
        /// The data folder.
        path: PathBuf,
        /// The folder's format version.
        version: u32,
    },
    /// Part of the data folder is missing. It wasn't recreated.
    #[error("{} is missing: repair the data folder, or restore it from a backup", path.display())]
    Missing {
        /// The missing file or folder.
        path: PathBuf,
    },
    /// A file has changed since it was synced, or since the store was closed. Nothing was modified.
    #[error("{} is corrupt: repair the data folder, or restore it from a backup", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// An I/O operation failed.
    #[error("failed to open data folder {}{}", path.display(), hint(source))]
    Io {
        /// The file or folder concerned.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The engine can't parse its files, or can't write.
    #[error(
        "the storage engine failed to open {}: repair the data folder, or restore it from a backup",
        path.display()
    )]
    Engine {
        /// The engine's folder.
        path: PathBuf,
        /// The engine's error.
        #[source]
        source: fjall::Error,
    },
}

fn hint(source: &io::Error) -> &'static str {
    match source.kind() {
        io::ErrorKind::PermissionDenied => {
            ": give this user read and write permission, or choose another folder"
        }
        _ => "",
    }
}

/// A locked data folder. Dropping it releases the lock.
#[derive(Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    faults: Option<Faults>,
    /// Whether the store has shut down cleanly.
    is_closed: AtomicBool,
    /// See [`Store::simulate_full_disk`](crate::Store::simulate_full_disk).
    pub(crate) seems_full: AtomicBool,
    /// Whether the previous run ended without a clean shutdown.
    was_unclean: bool,
    _lock: File,
    /// See [`files::hold_dir`].
    hold: File,
    /// Removes the folder of a temporary store.
    temporary: Option<tempfile::TempDir>,
    /// Must be dropped last.
    close_guard: CloseGuard,
}

impl Folder {
    /// Locks a folder, creating it if needed. If the folder is new or has an older format, call
    /// [`finish`](Self::finish) once the engine is open.
    pub(crate) fn open(
        path: &Path,
        faults: Option<Faults>,
        temporary: Option<tempfile::TempDir>,
    ) -> Result<(Self, State), OpenError> {
        files::create_private_dir(path).or_else(at(path))?;
        refuse_foreign(path)?;
        let lock = lock(path)?;
        if let Some(faults) = &faults {
            faults.reset();
        }
        let kept = files::hold_dir(path).or_else(at(path))?;
        let state = state(path)?;
        let unfinished = state == State::Unfinished;
        let mut folder = Self {
            path: path.to_owned(),
            faults,
            is_closed: AtomicBool::new(false),
            seems_full: AtomicBool::new(false),
            was_unclean: false,
            _lock: lock,
            hold: kept,
            temporary,
            close_guard: CloseGuard::default(),
        };
        if unfinished {
            folder.write_format(" unfinished")?;
            for part in [folder.engine(), folder.logs()] {
                if part.try_exists().or_else(at(&part))? {
                    fs::remove_dir_all(&part).or_else(at(&part))?;
                }
                files::create_private_dir(&part).or_else(at(&part))?;
            }
        }
        let engine = folder.engine().join("version");
        for part in [folder.logs(), engine] {
            if !unfinished && !part.try_exists().or_else(at(&part))? {
                return Err(OpenError::Missing { path: part });
            }
        }
        if let Some(path) = log::deleted(&folder.logs()).or_else(at(&folder.logs()))?.pop() {
            return Err(OpenError::Missing { path });
        }
        // Users delete lock files that look stale, but the engine needs its lock file to exist.
        let lock = folder.engine().join(LOCK);
        if !unfinished && !lock.exists() {
            File::create(&lock).or_else(at(&lock))?;
        }
        folder.clear_strays(&folder.engine())?;
        folder.was_unclean = !folder.check_inventory(unfinished)? && !unfinished;
        Ok((folder, state))
    }

    /// Checks the engine's files against the checksum inventory written by a clean shutdown, and
    /// returns whether an inventory existed. The inventory is then durably removed, since opening
    /// the engine changes the files. Differences are ignored if `is_new` is set.
    fn check_inventory(&self, is_new: bool) -> Result<bool, OpenError> {
        let (path, engine) = (self.path.join(CLOSED), self.engine());
        let inventory = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            inventory => inventory.or_else(at(&path))?,
        };
        match inventory::first_mismatch(&engine, &inventory).or_else(at(&engine))? {
            Some(part) if !is_new => {
                let is_own = part.as_os_str().is_empty();
                return Err(OpenError::Damaged {
                    path: if is_own { path } else { engine.join(part) },
                });
            }
            _ => {}
        }
        fs::remove_file(&path).and_then(|()| sync_parent(&path)).or_else(at(&path))?;
        Ok(true)
    }

    /// Moves away the files that file managers and operating systems leave in folders. The engine
    /// fails to open if it finds a name that it didn't create.
    fn clear_strays(&self, folder: &Path) -> Result<(), OpenError> {
        for entry in fs::read_dir(folder).or_else(at(folder))? {
            let entry = entry.or_else(at(folder))?;
            let (path, name) = (entry.path(), entry.file_name());
            if is_stray(&name.to_string_lossy()) {
                let strays = self.path.join(STRAYS);
                let mut names = (1_u64..).map(|n| strays.join(format!("{n}-{}", name.display())));
                let to = names.find(|to| !to.exists()).expect("some numbered file name is unused");
                fs::create_dir_all(&strays).or_else(at(&strays))?;
                files::rename(&path, &to).or_else(at(&path))?;
                let (from, to) = (path.display(), to.display());
                tracing::warn!(%from, %to, "moved an unexpected file out of the store");
            } else if entry.file_type().or_else(at(&path))?.is_dir() {
                self.clear_strays(&path)?;
            }
        }
        Ok(())
    }

    /// Whether the previous run ended uncleanly: by a kill, a power loss or a failed write. Its
    /// last writes may be readable yet exist only in the page cache, because the operating system
    /// marks pages as clean after a failed sync.
    pub(crate) const fn was_unclean(&self) -> bool {
        self.was_unclean
    }

    /// Records that all acknowledged data is on disk, so that the checksums of the engine's files
    /// are written once the engine has closed.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// Marks the folder as fully created.
    pub(crate) fn finish(&self) -> Result<(), OpenError> {
        self.write_format("")?;
        sync_parent(&self.path).or_else(at(&self.path))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) const fn is_temporary(&self) -> bool {
        self.temporary.is_some()
    }

    pub(crate) fn close_waiter(&self) -> CloseWaiter {
        self.close_guard.waiter()
    }

    pub(crate) fn engine(&self) -> PathBuf {
        self.path.join(ENGINE)
    }

    pub(crate) fn logs(&self) -> PathBuf {
        self.path.join(LOGS)
    }

    /// Returns the bytes available to this user on the disk, or 0 if few inodes are left.
    pub(crate) fn free_space(&self) -> io::Result<u64> {
        if self.seems_full.load(Ordering::Relaxed) { Ok(0) } else { files::free_space(&self.path) }
    }

    /// Whether the folder was replaced, or has lost a log or its journals. `path` is its absolute
    /// path.
    pub(crate) fn is_gone(&self, path: &Path) -> bool {
        let is_missing = |part| matches!(path.join(part).try_exists(), Ok(false));
        is_missing(LOGS)
            || is_missing(ENGINE)
            || files::is_replaced(&self.hold, path)
            || log::deleted(&path.join(LOGS)).is_ok_and(|logs| !logs.is_empty())
            || journal::exists(&path.join(ENGINE)).is_ok_and(|exists| !exists)
    }

    fn write_format(&self, state: &str) -> Result<(), OpenError> {
        let path = self.path.join(FORMAT);
        replace(&path, format(state).as_bytes(), None).or_else(at(&path))
    }
}

impl Drop for Folder {
    /// Runs after the engine is closed.
    fn drop(&mut self) {
        if let Some(faults) = &self.faults
            && let Err(error) = faults.on_close(&self.engine())
        {
            tracing::error!(%error, "failed to simulate the injected crash");
        }
        let is_orderly = self.is_closed.load(Ordering::Acquire) && !self.is_temporary();
        if is_orderly && !self.faults.as_ref().is_some_and(Faults::is_crashed) {
            let inventory = inventory::take(&self.engine());
            let path = self.path.join(CLOSED);
            let written = inventory.and_then(|text| replace(&path, text.as_bytes(), None));
            if let Err(error) = written {
                tracing::warn!(
                    %error,
                    "failed to write checksums on close: corrupt table manifests will go undetected"
                );
            }
        }
    }
}

fn at<T>(path: &Path) -> impl FnOnce(io::Error) -> Result<T, OpenError> {
    move |source| Err(OpenError::Io { path: path.to_owned(), source })
}

/// Returns the content of the format file.
pub(crate) fn format(state: &str) -> String {
    format!("aether store {VERSION}{state}\n")
}

/// Locks an existing data folder in any state, without writing to it.
pub(crate) fn lock_existing(path: &Path) -> Result<File, OpenError> {
    if !path.is_dir() {
        return Err(OpenError::Missing { path: path.to_owned() });
    }
    refuse_foreign(path)?;
    let lock = lock(path)?;
    match state(path) {
        Ok(_) | Err(OpenError::Damaged { .. }) => Ok(lock),
        Err(error) => Err(error),
    }
}

/// Rejects a folder that contains unrelated files, before changing anything. Files left by a crash
/// during creation are allowed.
fn refuse_foreign(path: &Path) -> Result<(), OpenError> {
    let mut ours = true;
    for entry in fs::read_dir(path).or_else(at(path))? {
        let name = entry.or_else(at(path))?.file_name();
        if name == FORMAT {
            return Ok(());
        }
        ours &= name == LOCK || name == "FORMAT.new" || name == "lost+found";
    }
    if ours { Ok(()) } else { Err(OpenError::Foreign { path: path.to_owned() }) }
}

fn lock(folder: &Path) -> Result<File, OpenError> {
    let path = folder.join(LOCK);
    // If another process holds a lock file that was since deleted, locking a new file wouldn't
    // detect that process.
    if !path.exists() && folder.join(FORMAT).exists() && files::is_held(folder) {
        return Err(OpenError::Locked { path: folder.to_owned() });
    }
    let file = File::options().create(true).truncate(false).write(true).open(&path);
    let file = file.or_else(at(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => Err(OpenError::Locked { path: folder.to_owned() }),
        Err(fs::TryLockError::Error(error)) => at(&path)(error),
    }
}

/// Reads the format file, which a newly created folder doesn't have.
fn state(folder: &Path) -> Result<State, OpenError> {
    let path = folder.join(FORMAT);
    let text = match fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(State::Unfinished),
        Err(error) => return at(&path)(error),
    };
    let text = str::from_utf8(&text).unwrap_or_default();
    let format = text.strip_prefix("aether store ").and_then(|text| text.strip_suffix('\n'));
    let (number, state) = format.map(|text| text.split_once(' ').unwrap_or((text, ""))).unzip();
    match (number.and_then(|number| number.parse().ok()), state) {
        (Some(1..=VERSION), Some("unfinished")) => Ok(State::Unfinished),
        (Some(VERSION), Some("")) => Ok(State::Finished),
        (Some(1..VERSION), Some("")) => Ok(State::Old),
        (Some(version), _) if version > VERSION => {
            Err(OpenError::Newer { path: folder.to_owned(), version })
        }
        _ if folder.join(ENGINE).is_dir() && folder.join(LOGS).is_dir() => {
            Err(OpenError::Damaged { path })
        }
        _ => Err(OpenError::Foreign { path: folder.to_owned() }),
    }
}

/// Replaces a file atomically and durably: after a crash it holds either the old bytes or the new
/// ones.
///
/// Unlike an `AtomicFile`, the unfinished file has a fixed name, which is recognized after a crash.
pub(crate) fn replace(path: &Path, bytes: &[u8], faults: Option<&Faults>) -> io::Result<()> {
    write_replacement(path, bytes, faults)?;
    commit_replacement(path, faults)
}

/// The first half of [`replace`]. Returns the new file.
pub(crate) fn write_replacement(
    path: &Path,
    bytes: &[u8],
    faults: Option<&Faults>,
) -> io::Result<File> {
    let mut file = File::create(temp_path(path))?;
    file.write_all(bytes)?;
    faults.map_or(Ok(()), Faults::before_sync)?;
    file.sync_all()?;
    Ok(file)
}

/// The second half of [`replace`].
pub(crate) fn commit_replacement(path: &Path, faults: Option<&Faults>) -> io::Result<()> {
    files::rename(&temp_path(path), path)?;
    sync_parent(path)?;
    if let Some(faults) = faults {
        faults.on_rewritten(path);
    }
    Ok(())
}

/// Whether `name` is one that macOS, Windows, desktops or network storage use for their own files.
fn is_stray(name: &str) -> bool {
    let others = ["desktop.ini", "Thumbs.db", "lost+found", "#recycle"];
    name.starts_with(['.', '@']) || others.iter().any(|other| name.eq_ignore_ascii_case(other))
}

/// Rewrites the first `len` bytes of a file in place, so that all readable data is really on disk;
/// see [`Folder::was_unclean`].
pub(crate) fn resync(path: &Path, len: u64, faults: Option<&Faults>) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let (mut piece, mut at) = (vec![0; 1 << 20], 0);
    while at < len {
        let most = usize::try_from(len - at).unwrap_or(usize::MAX).min(piece.len());
        let bytes = &mut piece[..most];
        file.read_exact_at(bytes, at)?;
        file.write_all_at(bytes, at)?;
        at += bytes.len() as u64;
    }
    file.sync_all()?;
    if let Some(faults) = faults {
        faults.on_rewritten(path);
    }
    Ok(())
}

fn temp_path(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    path.with_file_name(name)
}

/// Makes the directory entry of `path` durable.
fn sync_parent(path: &Path) -> io::Result<()> {
    files::sync_dir(files::parent(path))
}

/// Whether `name` is valid for a keyspace or a log.
pub(crate) fn is_name(name: &str) -> bool {
    let letter = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-');
    (1..=128).contains(&name.len()) && name.bytes().all(letter) && !name.starts_with('.')
}
