//! The state of one blob: its stored chunk groups, its open files and the guards that use it.

use std::{
    fs::File,
    io,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

use aether_core::BlobId;
use aether_store::files::FileExt as _;
use blake3::Hash;

use super::{
    Inner, bitmap,
    error::{FileError, ReadError},
    folder::{Kind, touch},
    index::on_disk,
    tree::{self, PAIR},
    writeback::Writeback,
};
use crate::blobs::proto::Ranges;

/// The storage state of a blob.
#[derive(Debug)]
pub(super) enum State {
    /// Nothing is stored.
    Absent,
    Partial(PartialBlob),
    Complete {
        size: u64,
    },
}

#[derive(Debug)]
pub(super) struct PartialBlob {
    /// The size that a provider claimed. It is verified once the last chunk group is stored.
    pub(super) size: u64,
    pub(super) held: Ranges,
    /// Whether `held` can be trusted. False after a reboot, until the groups are verified again.
    pub(super) is_checked: bool,
    /// Whether a thread is converting this into a complete blob.
    pub(super) is_finishing: bool,
}

impl PartialBlob {
    pub(super) fn new(size: u64) -> Self {
        Self { size, held: Ranges::default(), is_checked: true, is_finishing: false }
    }

    pub(super) fn is_full(&self) -> bool {
        self.held.count() == tree::groups(self.size)
    }

    pub(super) fn is_proved(&self) -> bool {
        self.held.contains(tree::groups(self.size) - 1)
    }
}

impl State {
    /// Returns the approximate disk usage in bytes, which is 0 only if nothing is held.
    pub(super) fn charge(&self) -> u64 {
        match self {
            Self::Absent => 0,
            Self::Partial(part) if part.held.is_empty() => 0,
            Self::Partial(part) => {
                let groups = part.held.count();
                on_disk(groups * (tree::GROUP + PAIR)) + on_disk(bitmap::HEADER + groups / 8)
            }
            // Even an empty file uses disk space.
            Self::Complete { size } => on_disk((size + tree::outboard_len(*size)).max(1)),
        }
    }

    fn size(&self) -> Option<u64> {
        match self {
            Self::Absent => None,
            Self::Partial(part) => Some(part.size),
            Self::Complete { size } => Some(*size),
        }
    }
}

/// A blob's open files.
#[derive(Debug)]
pub(super) struct Files {
    pub(super) data: File,
    /// The outboard and bitmap files of a partial blob.
    pub(super) part: Option<(File, File)>,
    pub(super) path: PathBuf,
    pub(super) writeback: Writeback,
}

impl Files {
    pub(super) fn error(&self) -> impl FnOnce(io::Error) -> FileError {
        FileError::at(self.path.clone())
    }

    /// Reads from the outboard of a blob of `size` bytes. Missing data reads as zeros, which never
    /// verify.
    pub(super) fn read_pairs(&self, size: u64, bytes: &mut [u8], at: u64) -> io::Result<()> {
        let (file, at) = match &self.part {
            Some((tree, _)) => (tree, at),
            None => (&self.data, size + at),
        };
        read_or_zeros(file, bytes, at)
    }
}

/// Reads at an offset, filling with zeros beyond the end of the file.
pub(super) fn read_or_zeros(file: &File, mut bytes: &mut [u8], mut at: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.read_at(bytes, at) {
            Ok(0) => {
                bytes.fill(0);
                break;
            }
            Ok(read) => {
                bytes = &mut bytes[read..];
                at += read as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The files and metadata needed to read a blob.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) files: Arc<Files>,
    pub(super) size: u64,
    pub(super) root: Hash,
    /// The folder for temporary files, used for data that doesn't fit in memory.
    pub(super) tmp: PathBuf,
}

#[derive(Debug)]
pub(super) struct BlobInner {
    pub(super) state: State,
    /// Open while the blob has guards, other than those that only keep it.
    pub(super) files: Option<Arc<Files>>,
}

#[derive(Debug)]
pub(super) struct Blob {
    pub(super) id: BlobId,
    inner: Mutex<BlobInner>,
    /// The number of its [`Kept`] guards.
    kept: AtomicU32,
    /// Notified when a thread has finished converting the partial blob into a complete one, or has
    /// failed to.
    finished: Condvar,
}

impl Blob {
    pub(super) fn new(id: BlobId, state: State) -> Arc<Self> {
        let inner = Mutex::new(BlobInner { state, files: None });
        Arc::new(Self { id, inner, kept: AtomicU32::new(0), finished: Condvar::new() })
    }

    /// Locks the blob. Lock order: the blob before the index, never the reverse.
    pub(super) fn lock(&self) -> MutexGuard<'_, BlobInner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until no other thread is converting the blob into a complete one, then locks it.
    pub(super) fn lock_finished(&self) -> MutexGuard<'_, BlobInner> {
        let is_finishing = |inner: &mut BlobInner| match &inner.state {
            State::Partial(part) => part.is_full() && part.is_finishing,
            State::Absent | State::Complete { .. } => false,
        };
        let inner = self.finished.wait_while(self.lock(), is_finishing);
        inner.unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes the threads waiting in [`lock_finished`](Self::lock_finished).
    pub(super) fn notify_finished(&self) {
        self.finished.notify_all();
    }
}

/// A guard that marks a blob as in use: it isn't evicted, and its files stay open.
#[derive(Debug)]
pub(super) struct BlobGuard {
    pub(super) store: Arc<Inner>,
    pub(super) blob: Arc<Blob>,
}

impl Clone for BlobGuard {
    fn clone(&self) -> Self {
        let blob = self.store.index().acquire(&self.blob.id);
        Self { store: self.store.clone(), blob: blob.expect("a blob in use is in the index") }
    }
}

impl Drop for BlobGuard {
    fn drop(&mut self) {
        let (users, trash) = self.store.index().release(&self.blob.id, &self.store.folder);
        if users <= self.blob.kept.load(Relaxed) {
            // This can race with a new user of the blob, which then simply reopens the files.
            self.blob.lock().files = None;
        }
        drop(trash);
    }
}

/// A guard that only keeps a blob from being evicted. A folder may have more files than can be
/// open.
#[derive(Debug)]
pub(super) struct Kept(BlobGuard);

impl Kept {
    pub(super) fn new(in_use: &BlobGuard) -> Self {
        let kept = Self(in_use.clone());
        in_use.blob.kept.fetch_add(1, Relaxed);
        kept
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.0.blob.kept.fetch_sub(1, Relaxed);
    }
}

impl BlobGuard {
    /// Acquires a blob, or returns `None` if it isn't in the index.
    pub(super) fn existing(store: &Arc<Inner>, id: &BlobId) -> Option<Self> {
        let blob = store.index().acquire(id)?;
        Some(Self { store: store.clone(), blob })
    }

    /// Acquires a blob, creating its slot if necessary.
    pub(super) fn get_or_create(store: &Arc<Inner>, id: BlobId) -> Self {
        let mut index = store.index();
        let blob = index.acquire(&id).unwrap_or_else(|| {
            let blob = Blob::new(id, State::Absent);
            index.insert(blob.clone(), 0, 1);
            blob
        });
        drop(index);
        Self { store: store.clone(), blob }
    }

    pub(super) fn id(&self) -> &BlobId {
        &self.blob.id
    }

    pub(super) fn path(&self, kind: Kind) -> PathBuf {
        self.store.folder.file(self.id(), kind)
    }

    pub(super) fn root(&self) -> Hash {
        Hash::from_bytes(*self.id().as_bytes())
    }

    /// Returns the blob's size, which may not be verified yet.
    pub(super) fn size(&self) -> Result<u64, ReadError> {
        self.blob.lock().state.size().ok_or(ReadError::Absent)
    }

    /// Opens the files unless they are open, creating those of a partial blob if necessary.
    pub(super) fn open(&self, inner: &mut BlobInner) -> Result<Arc<Files>, FileError> {
        if let Some(files) = &inner.files {
            return Ok(files.clone());
        }
        let files = Arc::new(match &inner.state {
            State::Complete { .. } | State::Absent => self.open_complete()?,
            State::Partial(part) => self.open_partial(part)?,
        });
        touch(&files.data);
        inner.files = Some(files.clone());
        Ok(files)
    }

    fn open_complete(&self) -> Result<Files, FileError> {
        let path = self.path(Kind::Complete);
        // Write access is only needed to repair the outboard.
        let data = File::options().read(true).write(true).open(&path);
        let data = data.map_err(FileError::at(path.clone()))?;
        Ok(Files { data, part: None, path, writeback: Writeback::default() })
    }

    fn open_partial(&self, part: &PartialBlob) -> Result<Files, FileError> {
        let is_new = part.held.is_empty();
        let open = |kind| {
            let path = self.path(kind);
            let mut options = File::options();
            options.read(true).write(true).create(is_new).truncate(is_new);
            options.open(&path).map_err(FileError::at(path))
        };
        let data = open(Kind::Part)?;
        let tree = open(Kind::Tree)?;
        if is_new {
            // The bitmap is written last and atomically. Without it, recovery deletes the other
            // files.
            self.write_bitmap(part)?;
        }
        let path = self.path(Kind::Held);
        let bits = File::options().read(true).write(true).open(&path);
        let bits = bits.map_err(FileError::at(path))?;
        let path = self.path(Kind::Part);
        Ok(Files { data, part: Some((tree, bits)), path, writeback: Writeback::default() })
    }

    /// Writes the bitmap file, replacing any existing one.
    pub(super) fn write_bitmap(&self, part: &PartialBlob) -> Result<(), FileError> {
        let new = self.store.folder.temporary()?;
        let header = bitmap::Header { size: part.size, is_checked: part.is_checked };
        let written = header.write(&new.file).and_then(|()| {
            part.held
                .runs()
                .iter()
                .cloned()
                .try_for_each(|run| bitmap::write(&new.file, &part.held, run))
        });
        written.map_err(FileError::at(new.path().to_owned()))?;
        new.rename(&self.path(Kind::Held))
    }

    /// Returns a source to read `groups` from, if all of them are held.
    pub(super) fn source(&self, groups: &Range<u64>) -> Result<Source, ReadError> {
        let mut inner = self.blob.lock();
        let size = inner.state.size().ok_or(ReadError::Absent)?;
        if !tree::is_valid_range(size, groups) {
            return Err(ReadError::OutOfRange { size });
        }
        if let State::Partial(part) = &inner.state
            && let Some(gap) = part.held.gaps(groups.clone()).next()
        {
            return Err(ReadError::Missing { groups: gap });
        }
        match self.open(&mut inner) {
            Ok(files) => {
                let tmp = self.store.folder.tmp();
                Ok(Source { files, size, root: self.root(), tmp })
            }
            // The file was removed externally.
            Err(error) if error.source.kind() == io::ErrorKind::NotFound => {
                tracing::warn!(
                    blob = %self.id(),
                    file = %error.path.display(),
                    "blob file is missing"
                );
                inner.state = State::Absent;
                self.store.index().set_charge(self.id(), 0, &mut 0);
                Err(ReadError::Damaged { groups: 0..tree::groups(size) })
            }
            Err(error) => Err(error.into()),
        }
    }
}
