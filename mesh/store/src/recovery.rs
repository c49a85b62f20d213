//! Recovery of data from corrupted data folders.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use fjall::AbstractTree as _;

use crate::{
    Batch, CommitError, Durability, KeyspaceError, LogError, OpenError, Options, Store,
    engine::{CURRENT, KEYSPACES},
    files,
    folder::{self, CLOSED, ENGINE, FORMAT, Folder, LOCK, LOGS, is_name},
    inventory,
    journal::{self, batches, recovery::Whole},
    log, segments,
    synced::Synced,
};

/// Number of bytes copied per commit.
const CHUNK: usize = 4 << 20;

/// A data folder that can't be opened or read normally, opened to recover its data.
///
/// The folder is locked but not modified. The engine runs on a copy in a sibling folder ending in
/// `.salvage`, which is removed on drop. Tables are hard-linked where the file system allows, and
/// the few other files are copied. In the copy, single flipped bits of the journals are mended, and
/// the journals end before the first batch that is still damaged. If the engine fails to open even
/// so, the keyspaces can't be read. A second copy also has the batches
/// [after the damage](Self::with_later_writes).
#[derive(Debug)]
pub struct DamagedStore {
    path: PathBuf,
    store: Option<Store>,
    journals: usize,
    later: Option<Later>,
    /// The keyspaces whose tables have writes from after the point where the journals were cut.
    ahead: Vec<String>,
    mended: Mutex<BTreeSet<PathBuf>>,
    /// Must be dropped after the store.
    _copy: ScratchCopy,
    _lock: File,
}

/// A copy whose journals lack only their damaged parts.
#[derive(Debug)]
struct Later {
    store: Option<Store>,
    /// The number of batches after the first damaged one.
    writes: usize,
    /// Must be dropped after the store.
    _copy: ScratchCopy,
}

impl Later {
    fn open(of: &Path, options: &Options) -> Result<Self, OpenError> {
        let copy = ScratchCopy::create(of, ".later.salvage")?;
        let engine = copy.0.join(ENGINE);
        let skipped = Whole::mend(&engine).and_then(|(whole, _)| whole.skip_damage(&engine));
        let writes = skipped
            .map(Some)
            .or_else(ignore_missing)
            .map_err(|source| OpenError::Io { path: engine, source })?;
        let store = if writes.is_some() { copy.open(options)? } else { None };
        Ok(Self { store, writes: writes.unwrap_or(0), _copy: copy })
    }
}

/// A temporary data folder with a copy of an engine's files, removed on drop.
#[derive(Debug)]
struct ScratchCopy(PathBuf);

/// What is left of the journals in a scratch copy.
struct Journals {
    /// The number of journals that have lost more than an interrupted write.
    damaged: usize,
    /// The sequence number after the last batch that is left.
    next_seqno: u64,
    mended: BTreeSet<PathBuf>,
}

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
        let copy = ScratchCopy::create(&path, ".salvage")?;
        let cut = copy.cut_journals(&path);
        let Journals { damaged, next_seqno, mended } =
            cut.map_err(|source| OpenError::Io { path: path.join(ENGINE), source })?;
        let store = copy.open(options)?;
        let ahead = match &store {
            Some(store) if damaged > 0 => keyspaces_ahead(store, next_seqno),
            _ => Vec::new(),
        };
        let later = (damaged > 0).then(|| Later::open(&path, options)).transpose()?;
        let mended = Mutex::new(mended);
        Ok(Self { path, store, journals: damaged, later, ahead, mended, _copy: copy, _lock: lock })
    }

    /// Returns the store, if the engine could be opened.
    pub const fn store(&self) -> Option<&Store> {
        self.store.as_ref()
    }

    /// Like [`store`](Self::store), but also with the readable writes that follow damage in the
    /// journals. Any row may then be missing or outdated, so take only what can be verified.
    pub fn with_later_writes(&self) -> Option<&Store> {
        self.later.as_ref().and_then(|later| later.store.as_ref()).or(self.store.as_ref())
    }

    /// Returns the number of readable writes that follow damage in the journals. Each holds one or
    /// more commits. A [`copy`](Self::copy) leaves them out.
    pub fn later_writes(&self) -> usize {
        self.later.as_ref().map_or(0, |later| later.writes)
    }

    /// Returns the number of journals that were truncated or skipped. They may have held the only
    /// copy of all writes since the damaged one, however long ago that was.
    pub const fn journals(&self) -> usize {
        self.journals
    }

    /// Returns the files whose damage was undone: journals, and the logs that were copied so far.
    pub fn mended(&self) -> Vec<PathBuf> {
        self.mended.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    /// Whether a `copy` has all rows of a keyspace that start with `prefix`, exactly as they were
    /// after the last whole batch of the journals. Rows for which this holds fit together, also
    /// across keyspaces. Ask before the copy is changed.
    pub fn is_whole(&self, copy: &Store, keyspace: &str, prefix: &[u8]) -> bool {
        let count = |store: &Store| {
            if !store.keyspaces().iter().any(|name| name == keyspace) {
                return Some(0_u64);
            }
            let mut rows = store.keyspace(keyspace).ok()?.prefix(prefix);
            rows.try_fold(0, |count, row| row.ok().map(|_| count + 1))
        };
        !self.ahead.iter().any(|name| name == keyspace)
            && self.store.as_ref().and_then(count).is_some_and(|rows| count(copy) == Some(rows))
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
        for log in log::deleted(&path).map_err(unread)? {
            names.push(log.file_stem().unwrap_or_default().to_string_lossy().into_owned());
        }
        let mut all = Vec::new();
        for name in names {
            let file = path.join(format!("{name}.log"));
            let synced = Synced::read(&file.with_extension(log::MARKER)).map_err(unread)?;
            let salvaged = log::salvage_either(&name, &file, synced.end).map_err(unread)?;
            if salvaged.is_mended {
                self.mended.lock().unwrap_or_else(PoisonError::into_inner).insert(file);
            }
            let copied = salvaged.records.len() as u64;
            let lost = u64::from(!salvaged.is_whole);
            let mut batch = Batch::new();
            batch.rewrite(&to.log(&name)?.log, salvaged.records);
            to.commit(batch, Durability::Buffered).wait()?;
            all.push(CopyStats { name, copied, lost });
        }
        segments::copy_all(&path, &to.inner.shared.folder.logs()).map_err(unread)?;
        Ok(all)
    }
}

/// Returns the keyspaces whose tables have rows of this sequence number or a later one.
fn keyspaces_ahead(store: &Store, seqno: u64) -> Vec<String> {
    let all = store.inner.shared.all_keyspaces().into_iter();
    let ahead = all.filter(|keyspace| keyspace.tree.get_highest_persisted_seqno() >= Some(seqno));
    ahead.map(|keyspace| keyspace.name().to_string()).collect()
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
    fn create(of: &Path, suffix: &str) -> Result<Self, OpenError> {
        let mut name = of.file_name().unwrap_or_default().to_owned();
        name.push(suffix);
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
            fs::write(version, batches::MAGIC).map_err(failed)?;
        }
        restore_current(&path.join(ENGINE)).or_else(ignore_missing).map_err(failed)?;
        Ok(copy)
    }

    /// Mends the journals that were copied from the folder `of`, and cuts off what stays damaged.
    fn cut_journals(&self, of: &Path) -> io::Result<Journals> {
        let engine = self.0.join(ENGINE);
        let is_missing = !journal::exists(&engine)?;
        if is_missing {
            // Without any journal, the engine doesn't return the rows in its tables either.
            File::create(journal::path(&engine, 0))?;
        }
        let (whole, mended) = Whole::mend(&engine)?;
        let closed = fs::read(of.join(CLOSED)).or_else(ignore_missing)?;
        // The names of journals sort before those of the other files.
        let has_changed = inventory::first_mismatch(&engine, &closed)?
            .is_some_and(|file| file.extension().is_some_and(|extension| extension == "jnl"));
        let is_damaged = whole.is_damaged || is_missing || has_changed;
        let names = mended.iter().filter_map(|journal| journal.file_name());
        Ok(Journals {
            damaged: if is_damaged { whole.cut(&engine)? } else { 0 },
            next_seqno: whole.next_seqno,
            mended: names.map(|name| of.join(ENGINE).join(name)).collect(),
        })
    }

    /// Opens the copy, unless the engine rejects it.
    fn open(&self, options: &Options) -> Result<Option<Store>, OpenError> {
        let folder = Folder::open(&self.0, options.faults.clone(), None);
        match folder.and_then(|folder| Store::start(folder, options)) {
            Ok(store) => Ok(Some(store)),
            Err(OpenError::Engine { .. } | OpenError::Missing { .. }) => Ok(None),
            Err(error) => Err(error),
        }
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
        } else if to.extension().is_some_and(|extension| extension == "jnl") {
            fs::write(&to, journal::read(&entry.path())?)?;
        } else if !is_tables || fs::hard_link(entry.path(), &to).is_err() {
            fs::copy(entry.path(), &to)?;
        }
    }
    Ok(())
}
