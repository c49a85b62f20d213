//! The blob store: a folder of content addressed by BLAKE3 hash.
//!
//! The rules:
//!
//! 1. **Verified reads.** Data that is read, exported or served is verified against the id as it
//!    leaves the disk. A chunk group that fails verification is dropped and reported in the error,
//!    so that it is fetched again. Damaged hashes of a complete blob are rebuilt from its content.
//! 2. **Verified writes.** A download is verified in groups of 16 KiB before anything is written
//!    (bao; BLAKE3 paper, section 6.4).
//! 3. **Atomic adds.** Added content gets its final name once it is complete and synced, with its
//!    outboard in the same file.
//! 4. **Resumable downloads.** Killing the process at any moment loses at most the group being
//!    written. After a power loss, hashing detects the data that didn't reach the disk.
//! 5. **Unverified sizes are harmless.** A size that a peer merely claims reserves no space and
//!    evicts nothing: space is reserved only for verified data. A proved size replaces a claimed
//!    one, and stored groups are retained if they still verify.
//! 6. **The quota covers** everything on disk, counted in 4 KiB blocks. Space is freed by evicting
//!    blobs that are neither pinned nor in use, as chosen by [`Eviction`]. If that wouldn't free
//!    enough, nothing is evicted.
//! 7. **The disk doesn't fill up** while anything can be evicted: see [`Options::reserve`].
//!
//! See [`folder`] for the on-disk layout, and [`bitmap`] for how downloads survive a crash.
//!
//! Methods block on disk I/O, so call them from blocking threads. No lock is held while content is
//! hashed, written or synced, so calls run concurrently, even for the same blob.

mod add;
mod bitmap;
mod blob;
mod collection;
mod error;
mod export;
mod folder;
mod index;
mod keeping;
mod migrations;
mod new_blob;
mod pins;
mod policy;
mod read;
mod transitions;
mod tree;
mod write;
mod writeback;

#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fmt,
    ops::Range,
    path::Path,
    sync::{Arc, Mutex},
};

use aether_core::BlobId;

pub use self::{
    add::Added,
    collection::{Collection, CollectionError, Entry},
    error::{
        AddError, BeginError, ExportError, FileError, OpenError, PinError, ProveError,
        QuotaExceeded, ReadError, RemoveError, WriteError,
    },
    keeping::ADDED_PIN,
    new_blob::{FinishedBlob, NewBlob},
    pins::{Pin, PinScope},
    policy::Eviction,
    read::{Encoder, Reader},
    tree::{GROUP, MAX_SIZE, encoded_len, groups},
    write::{Download, Writer},
};
use self::{
    blob::{Blob, BlobGuard, PartialBlob, State},
    folder::{FileInfo, Folder, Kind},
    index::{Index, MAX_QUOTA},
};

/// A callback that receives the number of bytes processed so far.
pub type Progress<'a> = &'a mut dyn FnMut(u64);

/// Options for opening a store.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Maximum bytes on disk for content and outboards. Unlimited by default.
    pub quota: u64,
    /// Bytes to leave free on the disk. When free space falls below this, adding data evicts blobs
    /// that are neither pinned nor in use. If that isn't enough, an add through
    /// [`Blobs`](crate::Blobs) fails. Defaults to 128 MiB, twice what the node's database needs to
    /// keep working.
    pub reserve: u64,
    /// The eviction policy.
    pub eviction: Eviction,
}

impl Default for Options {
    fn default() -> Self {
        Self { quota: MAX_QUOTA, reserve: 128 << 20, eviction: Eviction::default() }
    }
}

/// The local availability of a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BlobStatus {
    /// Nothing is stored.
    Absent,
    /// Some chunk groups are stored.
    Partial {
        /// Size in bytes, as claimed by a provider.
        size: u64,
        /// Whether the last chunk group is stored. Verifying that group also verifies the size.
        proved: bool,
        /// Runs of stored chunk groups, ascending. After a reboot they are verified when the
        /// download resumes.
        held: Vec<Range<u64>>,
    },
    /// The whole blob is stored.
    Complete {
        /// Size in bytes.
        size: u64,
    },
}

/// A blob in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobInfo {
    /// The blob's id.
    pub id: BlobId,
    /// The blob's local availability.
    pub status: BlobStatus,
    /// Approximate disk usage in bytes.
    pub on_disk: u64,
    /// Whether the blob is pinned, directly or through a collection.
    pub pinned: bool,
}

#[derive(Debug)]
struct Inner {
    index: Mutex<Index>,
    /// Serializes changes to pins.
    pinning: Mutex<()>,
    /// Dropped last: releases the lock, and removes the folder if it is temporary.
    folder: Folder,
}

/// A store of blobs in a folder. Clones share the same store, which closes once all clones and all
/// handles obtained from them are dropped.
#[derive(Clone)]
pub struct BlobStore {
    inner: Arc<Inner>,
    /// Whether an add through this handle fails instead of using the disk's reserve.
    spares_reserve: bool,
}

impl fmt::Debug for BlobStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BlobStore({})", self.inner.folder.path().display())
    }
}

impl BlobStore {
    /// Opens a store, creating it if the folder is empty or missing. Removes files left by a crash,
    /// and evicts blobs if the content exceeds the quota.
    ///
    /// **Cost.** Reads each file's length and modification time, the bitmaps of partial blobs, and
    /// pinned collections.
    pub fn open(path: &Path, options: Options) -> Result<Self, OpenError> {
        Self::with_folder(Folder::open(path, None)?, options)
    }

    /// Creates a store in a temporary folder, which is removed when the store closes.
    pub fn temporary(options: Options) -> Result<Self, OpenError> {
        let folder = aether_store::files::temporary_dir("aether-blobs-");
        let folder = folder.map_err(FileError::at(std::env::temp_dir()))?;
        let path = folder.path().to_owned();
        Self::with_folder(Folder::open(&path, Some(folder))?, options)
    }

    fn with_folder(folder: Folder, options: Options) -> Result<Self, OpenError> {
        let found = recover(&folder)?;
        let quota = options.quota.min(MAX_QUOTA);
        let used = found.iter().map(|(_, blob)| blob.lock().state.charge()).sum();
        let policy = options.eviction.policy(quota, used, found.len());
        let mut index = Index::new(policy, quota, options.reserve);
        for ((id, name), reach) in pins::load(&folder)? {
            index.pin(id, name, reach);
        }
        for (_, blob) in found {
            let charge = blob.lock().state.charge();
            index.insert(blob, charge, 0);
        }
        let inner = Inner { index: Mutex::new(index), pinning: Mutex::new(()), folder };
        let store = Self { inner: Arc::new(inner), spares_reserve: false };
        store.pin_all_children();
        let mut index = store.inner.index();
        index.loaded();
        let trash = index.shrink(quota, &store.inner.folder)?;
        drop((index, trash));
        Ok(store)
    }

    fn pin_all_children(&self) {
        let pinned: Vec<BlobId> = self.inner.index().pins().map(|(id, _, _)| *id).collect();
        for id in pinned {
            if let Some(in_use) =
                BlobGuard::existing(&self.inner, &id).filter(BlobGuard::is_complete)
            {
                in_use.pin_children();
            }
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.inner.folder.path()
    }

    /// Returns how much of a blob is stored.
    pub fn status(&self, id: &BlobId) -> BlobStatus {
        let blob = self.inner.index().blob(id).cloned();
        blob.map_or(BlobStatus::Absent, |blob| status(&blob.lock().state))
    }

    /// Lists all complete and partial blobs, in ascending order of id.
    pub fn list(&self) -> Vec<BlobInfo> {
        let index = self.inner.index();
        let blobs: Vec<_> =
            index.blobs().map(|(b, pinned, charge)| (b.clone(), pinned, charge)).collect();
        drop(index);
        let info = |(blob, pinned, on_disk): (Arc<Blob>, bool, u64)| BlobInfo {
            id: blob.id,
            status: status(&blob.lock().state),
            on_disk,
            pinned,
        };
        let infos = blobs.into_iter().map(info);
        infos.filter(|info| info.status != BlobStatus::Absent).collect()
    }

    /// Returns the approximate disk usage in bytes, including writes in progress.
    pub fn used(&self) -> u64 {
        self.inner.index().used()
    }

    /// Returns the part of [`used`](Self::used) that can't be evicted: blobs that are pinned, in
    /// use or being written.
    pub fn kept(&self) -> u64 {
        self.inner.index().kept()
    }

    /// Returns the quota in bytes.
    pub fn quota(&self) -> u64 {
        self.inner.index().quota()
    }

    /// Removes a blob that is neither in use nor pinned.
    pub fn remove(&self, id: &BlobId) -> Result<(), RemoveError> {
        let mut index = self.inner.index();
        match index.usage(id) {
            None => return Err(RemoveError::Absent),
            Some((_, true)) => return Err(RemoveError::Pinned),
            Some((1.., _)) => return Err(RemoveError::InUse),
            Some((0, false)) => {}
        }
        let trash = self.inner.folder.trash_all(id);
        let trash = trash.map_err(FileError::at(self.inner.folder.file(id, Kind::Complete)))?;
        index.remove(id);
        drop(index);
        drop(trash);
        Ok(self.inner.folder.sync_names()?)
    }
}

fn status(state: &State) -> BlobStatus {
    match state {
        State::Absent => BlobStatus::Absent,
        State::Partial(part) => BlobStatus::Partial {
            size: part.size,
            proved: part.is_proved(),
            held: part.held.runs().to_vec(),
        },
        State::Complete { size } => BlobStatus::Complete { size: *size },
    }
}

/// Returns the blobs in the folder, least recently used first, and removes leftover files.
fn recover(folder: &Folder) -> Result<Vec<(std::time::SystemTime, Arc<Blob>)>, OpenError> {
    let mut blobs = Vec::new();
    for (id, files) in folder.scan()? {
        let found = match files.get(&Kind::Complete) {
            Some(whole) => size_of_whole(whole.len).map(|size| (State::Complete { size }, whole)),
            None => recover_part(folder, &id, &files)?,
        };
        let keep: &[Kind] = match &found {
            Some((State::Complete { .. }, _)) => &[Kind::Complete],
            Some(_) => &[Kind::Part, Kind::Tree, Kind::Held],
            None => &[],
        };
        for kind in files.keys().filter(|kind| !keep.contains(kind)) {
            tracing::warn!(blob = %id, ?kind, "removing an incomplete or corrupt blob file");
            let removed = folder.trash(&id, *kind);
            drop(removed.map_err(FileError::at(folder.file(&id, *kind)))?);
        }
        blobs.extend(found.map(|(state, file)| (file.modified, Blob::new(id, state))));
    }
    blobs.sort_by_key(|(modified, blob)| (*modified, blob.id));
    Ok(blobs)
}

fn recover_part<'a>(
    folder: &Folder,
    id: &BlobId,
    files: &'a BTreeMap<Kind, FileInfo>,
) -> Result<Option<(State, &'a FileInfo)>, FileError> {
    let kinds = [Kind::Part, Kind::Tree, Kind::Held].map(|kind| files.get(&kind));
    let [Some(part), Some(_), Some(_)] = kinds else { return Ok(None) };
    let path = folder.file(id, Kind::Held);
    let read = std::fs::File::open(&path).and_then(|file| bitmap::read(&file));
    let Some((header, held)) = read.map_err(FileError::at(path))? else { return Ok(None) };
    if held.count() == 0 {
        return Ok(None);
    }
    let new = PartialBlob { held, is_checked: header.is_checked, ..PartialBlob::new(header.size) };
    Ok(Some((State::Partial(new), part)))
}

/// Derives a blob's size from its file length. The file holds the content, plus 64 bytes of hashes
/// for each chunk group after the first.
fn size_of_whole(len: u64) -> Option<u64> {
    let groups = len.saturating_sub(GROUP).div_ceil(GROUP + tree::PAIR) + 1;
    let size = len.checked_sub((groups - 1) * tree::PAIR)?;
    (tree::groups(size) == groups && size <= MAX_SIZE).then_some(size)
}

impl BlobGuard {
    fn is_complete(&self) -> bool {
        matches!(self.blob.lock().state, State::Complete { .. })
    }
}
