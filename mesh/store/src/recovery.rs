//! Recovery of data from corrupted data folders.

use std::{
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use crate::{
    Batch, CommitError, Durability, KeyspaceError, LogError, OpenError, Options, Store,
    engine::{CURRENT, KEYSPACES},
    files,
    folder::{self, ENGINE, FORMAT, Folder, LOCK, LOGS, is_name},
    journal, log, segments,
};

/// Number of bytes copied per commit.
const CHUNK: usize = 4 << 20;

/// Content of the engine's `version` file. It is the same in all stores, so it can be restored.
const ENGINE_VERSION: &[u8] = b"FJL\x03";

/// If the engine rejects a journal, the journal is truncated progressively, in this many steps.
const TRUNCATION_STEPS: u64 = 16;

/// A data folder that can't be opened or read normally, opened to recover its data.
///
/// The folder is locked but not modified. The engine runs on a copy in a sibling folder ending in
/// `.salvage`, which is removed on drop. Tables are hard-linked where the file system allows, and
/// the few other files are copied. The copy is opened as is, or else with progressively truncated
/// journals. If that fails too, the keyspaces can't be read.
#[derive(Debug)]
pub struct DamagedStore {
    path: PathBuf,
    store: Option<Store>,
    journals: usize,
    /// Must be dropped after the store.
    _copy: ScratchCopy,
    _lock: File,
}

/// A temporary data folder with a copy of an engine's files, removed on drop.
#[derive(Debug)]
struct ScratchCopy(PathBuf);

/// The result of copying a keyspace or a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyStats {
    /// The name of the keyspace or log.
    pub name: String,
    /// Number of rows or records copied.
    pub copied: u64,
    /// Number of corrupt values and unreadable key ranges. For a log, 1 if it is deleted or
    /// corrupt. All records after the corruption are lost.
    pub lost: u64,
}

/// An error that aborts a copy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// The keyspace can't be opened in the source or the destination.
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    /// The new log can't be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The new store can't be written.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// The folder can't be read.
    #[error("failed to read {}", path.display())]
    Io {
        /// The folder's path.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

impl DamagedStore {
    /// Opens a data folder for recovery.
    ///
    /// # Errors
    /// Fails on I/O errors, or if the folder is in use, foreign, or from a newer release.
    pub fn open(path: impl AsRef<Path>, options: &Options) -> Result<Self, OpenError> {
        let path = path.as_ref().to_owned();
        let lock = folder::lock_existing(&path)?;
        let copy = ScratchCopy::create(&path)?;
        let (store, journals) = copy.open(&path.join(ENGINE), options)?;
        Ok(Self { path, store, journals, _copy: copy, _lock: lock })
    }

    /// Returns the store, if the engine could be opened.
    pub const fn store(&self) -> Option<&Store> {
        self.store.as_ref()
    }

    /// Returns the number of journals that were truncated or skipped. They may have held the only
    /// copy of the latest writes.
    pub const fn journals(&self) -> usize {
        self.journals
    }

    /// Copies all readable data to a new store, except the keyspaces in `skip`. Returns once the
    /// copy is synced.
    ///
    /// # Errors
    /// Fails if the new store can't be written. Corrupt data is only counted.
    pub fn copy(&self, to: &Store, skip: &[&str]) -> Result<Vec<CopyStats>, CopyError> {
        let mut all = Vec::new();
        if let Some(store) = &self.store {
            let mut names = store.keyspaces();
            names.sort();
            for name in names.iter().filter(|name| !skip.contains(&name.as_str())) {
                all.push(copy_keyspace(store, to, name)?);
            }
        }
        all.extend(self.copy_logs(to)?);
        to.commit(Batch::new(), Durability::Synced).wait()?;
        Ok(all)
    }

    fn copy_logs(&self, to: &Store) -> Result<Vec<CopyStats>, CopyError> {
        let path = self.path.join(LOGS);
        let unread = |source| CopyError::Io { path: path.clone(), source };
        let mut names = Vec::new();
        let files = match fs::read_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            files => files.map_err(unread)?,
        };
        for file in files {
            let name = file.map_err(unread)?.file_name();
            let name = name.to_str().and_then(|name| name.strip_suffix(".log"));
            names.extend(name.map(str::to_owned).filter(|name| is_name(name)));
        }
        names.sort();
        let mut all = Vec::new();
        for name in names {
            let bytes = fs::read(path.join(format!("{name}.log"))).map_err(unread)?;
            let (records, is_whole) = log::salvage(&name, &bytes);
            let (copied, lost) = (records.len() as u64, u64::from(!is_whole));
            let mut batch = Batch::new();
            batch.rewrite(&to.log(&name)?.log, records);
            to.commit(batch, Durability::Buffered).wait()?;
            all.push(CopyStats { name, copied, lost });
        }
        segments::copy_all(&path, &to.inner.shared.folder.logs()).map_err(unread)?;
        for log in log::deleted(&path).map_err(unread)? {
            let name = log.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            all.push(CopyStats { name, copied: 0, lost: 1 });
        }
        Ok(all)
    }
}

fn copy_keyspace(from: &Store, to: &Store, name: &str) -> Result<CopyStats, CopyError> {
    let (from, new) = (from.keyspace(name)?, to.keyspace(name)?);
    let mut all = CopyStats { name: name.to_owned(), copied: 0, lost: 0 };
    let (mut batch, mut bytes) = (Batch::new(), 0);
    for row in from.salvage(b"") {
        let Ok((key, value)) = row else {
            all.lost += 1;
            continue;
        };
        all.copied += 1;
        bytes += key.len() + value.len();
        batch.put(&new, &key[..], &value);
        if bytes >= CHUNK {
            to.commit(std::mem::take(&mut batch), Durability::Buffered).wait()?;
            bytes = 0;
        }
    }
    to.commit(batch, Durability::Buffered).wait()?;
    Ok(all)
}

impl ScratchCopy {
    /// Copies the engine of a data folder, replacing any copy left by a killed process.
    fn create(of: &Path) -> Result<Self, OpenError> {
        let mut name = of.file_name().unwrap_or_default().to_owned();
        name.push(".salvage");
        let path = of.with_file_name(name);
        let failed = |source| OpenError::Io { path: path.clone(), source };
        if path.try_exists().map_err(failed)? {
            fs::remove_dir_all(&path).map_err(failed)?;
        }
        let copy = Self(path.clone());
        files::create_private_dir(&path).map_err(failed)?;
        fs::create_dir(path.join(LOGS)).map_err(failed)?;
        fs::write(path.join(FORMAT), folder::format("")).map_err(failed)?;
        File::create(path.join(LOCK)).map_err(failed)?;
        copy_folder(&of.join(ENGINE), &path.join(ENGINE)).map_err(failed)?;
        let version = path.join(ENGINE).join("version");
        if version.exists() {
            fs::write(version, ENGINE_VERSION).map_err(failed)?;
        }
        restore_current(&path.join(ENGINE)).or_else(ignore_missing).map_err(failed)?;
        Ok(copy)
    }

    /// Opens the copy with as much of the journals as the engine accepts. Also returns the number
    /// of journals truncated.
    fn open(&self, engine: &Path, options: &Options) -> Result<(Option<Store>, usize), OpenError> {
        let open = || match Folder::open(&self.0, options.faults.clone(), None)
            .and_then(|folder| Store::start(folder, options))
        {
            Ok(store) => Ok(Some(store)),
            Err(OpenError::Engine { .. } | OpenError::Missing { .. }) => Ok(None),
            Err(error) => Err(error),
        };
        let failed = |source| OpenError::Io { path: engine.to_owned(), source };
        let ends = journal::ends(engine).or_else(ignore_missing).map_err(failed)?;
        if ends.is_empty() {
            // Without any journal, the engine doesn't return the rows in its tables either.
            File::create(journal::path(&self.0.join(ENGINE), 0)).map_err(failed)?;
        }
        if let Some(store) = open()? {
            return Ok((Some(store), usize::from(ends.is_empty())));
        }
        // Start with the newest journal, which was being written.
        for (count, (number, end)) in (1..).zip(ends.iter().rev()) {
            let name = format!("{number}.jnl");
            for part in (0..TRUNCATION_STEPS).rev() {
                let to = self.0.join(ENGINE).join(&name);
                copy_prefix(&engine.join(&name), &to, end / TRUNCATION_STEPS * part)
                    .map_err(failed)?;
                if let Some(store) = open()? {
                    return Ok((Some(store), count));
                }
            }
        }
        Ok((None, ends.len()))
    }
}

impl Drop for ScratchCopy {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(
                %error,
                path = %self.0.display(),
                "failed to remove a scratch copy: it is safe to delete"
            );
        }
    }
}

/// Points each keyspace that has lost its `current` file to its newest manifest, `vNUMBER`.
fn restore_current(engine: &Path) -> io::Result<()> {
    for keyspace in fs::read_dir(engine.join(KEYSPACES))? {
        let keyspace = keyspace?.path();
        if !keyspace.is_dir() || keyspace.join(CURRENT).try_exists()? {
            continue;
        }
        let names = fs::read_dir(&keyspace)?.flatten().map(|entry| entry.file_name());
        let numbers =
            names.filter_map(|name| name.to_str()?.strip_prefix('v')?.parse::<u64>().ok());
        if let Some(newest) = numbers.max() {
            fs::write(keyspace.join(CURRENT), newest.to_le_bytes())?;
        }
    }
    Ok(())
}

/// Treats a missing folder as empty.
fn ignore_missing<T: Default>(error: io::Error) -> io::Result<T> {
    if error.kind() == io::ErrorKind::NotFound { Ok(T::default()) } else { Err(error) }
}

fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    // Tables are immutable and can be linked. Other files may be modified.
    let is_tables = from.file_name().is_some_and(|name| name == "tables");
    let entries = fs::read_dir(from).map(Some).or_else(ignore_missing)?;
    for entry in entries.into_iter().flatten() {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &to)?;
        } else if !is_tables || fs::hard_link(entry.path(), &to).is_err() {
            fs::copy(entry.path(), &to)?;
        }
    }
    Ok(())
}

/// Replaces `to` with the first `len` bytes of a journal.
fn copy_prefix(whole: &Path, to: &Path, len: u64) -> io::Result<()> {
    io::copy(&mut File::open(whole)?.take(len), &mut File::create(to)?)?;
    Ok(())
}
