//! The folder `attachments`, which holds the content of files. Most methods block.
//!
//! | name | content |
//! |---|---|
//! | `SPACE/` | a blob store; a kept file has the pin `since-POSITION` |
//! | `SPACE.trash` | when the [deleted](super::deleted) files of a private space were deleted |
//! | `SPACE.deleting` | empty; marks a folder that goes if its space is gone |

mod check;
mod upload;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs, io,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak},
    thread,
    time::Duration,
};

use aether_core::BlobId;
use aether_mesh::blobs::{
    BlobStatus, BlobStore, Eviction, OpenError, Options, PinScope, PrivateBlobs, RemoveError,
};
use aether_store::files;

pub(super) use self::upload::Upload;
use super::{
    error::{AttachmentError, Result},
    proto::ledger::{File, Ledger, Verdict},
};
use crate::{
    log::proto::id::SpaceId,
    replication::{SpaceShared, WriteFailed},
};

/// Number of folders that stay open after their last use. Each holds two file descriptors.
const MAX_IDLE_FOLDERS: usize = 16;
/// Bytes that files leave free on the disk, for the node's database.
const RESERVE: u64 = 128 << 20;
/// Attempts to use a folder or file that ending transfers still hold, and the delay between them.
const RETRIES: u32 = 250;
const RETRY_DELAY: Duration = Duration::from_millis(20);

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn retry<T>(attempt: impl Fn() -> T, is_busy: impl Fn(&T) -> bool) -> T {
    for _ in 0..RETRIES {
        match attempt() {
            outcome if is_busy(&outcome) => thread::sleep(RETRY_DELAY),
            outcome => return outcome,
        }
    }
    attempt()
}

/// The open store of one space.
#[derive(Debug)]
pub(super) struct Folder {
    space: SpaceId,
    pub(super) store: BlobStore,
    pub(super) transfers: OnceLock<PrivateBlobs>,
}

#[derive(Debug, Default)]
struct Folders {
    /// The folders whose files are in the ledger.
    known: BTreeMap<SpaceId, Weak<Folder>>,
    recent: VecDeque<Arc<Folder>>,
}

#[derive(Debug)]
pub(super) struct Disk {
    root: PathBuf,
    /// Held from a decision of the ledger until the disk agrees with it. Locked first.
    folders: Mutex<Folders>,
    /// Never held during I/O.
    ledger: Mutex<Ledger>,
}

impl Disk {
    pub(super) fn new(root: PathBuf, ledger: Ledger) -> Self {
        Self { root, folders: Mutex::default(), ledger: Mutex::new(ledger) }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    fn path(&self, space: SpaceId) -> PathBuf {
        self.root.join(space.to_string())
    }

    pub(super) fn deletions(&self, space: SpaceId) -> PathBuf {
        self.root.join(format!("{space}.trash"))
    }

    fn mark(&self, space: SpaceId) -> PathBuf {
        self.root.join(format!("{space}.deleting"))
    }

    /// Counts the files of the node's spaces, and finishes interrupted deletions. A folder that
    /// can't be opened fails only the attachments of its space.
    pub(super) fn recover(&self, spaces: &BTreeSet<SpaceId>) {
        let paths = fs::read_dir(&self.root).into_iter().flatten().flatten();
        let ids = paths.filter_map(|entry| entry.path().file_stem()?.to_str()?.parse().ok());
        for space in ids.map(SpaceId::from_hash).collect::<BTreeSet<_>>() {
            if spaces.contains(&space) {
                self.unmark(space);
                // The space's follower meets the same error, and reports it.
                let _ = self.open(&mut lock(&self.folders), space);
            } else if self.mark(space).exists() {
                self.delete(space);
            } else {
                tracing::warn!(
                    folder = %self.path(space).display(),
                    "found attachments of a space that this node doesn't have: join the space \
                     again, or delete the folder"
                );
            }
        }
    }

    /// Notes that a space is about to be deleted.
    pub(super) fn mark_deleting(&self, space: SpaceId) {
        if self.path(space).exists() {
            let marked = fs::write(self.mark(space), "").and_then(|()| files::sync_dir(&self.root));
            // A full disk must not prevent the deletion.
            if let Err(error) = marked {
                tracing::warn!(%space, %error, "failed to mark attachments for deletion");
            }
        }
    }

    pub(super) fn unmark(&self, space: SpaceId) {
        // There usually is none.
        let _ = fs::remove_file(self.mark(space));
    }

    /// Deletes all files of a deleted space.
    pub(super) fn delete(&self, space: SpaceId) {
        let mut folders = lock(&self.folders);
        folders.known.remove(&space);
        self.ledger().charge_to(space, None);
        folders.recent.retain(|folder| folder.space != space);
        let ids: Vec<BlobId> = self.ledger().ids(space).collect();
        ids.into_iter().for_each(|id| self.ledger().set(space, id, None));
        // There usually is none.
        let _ = fs::remove_file(self.deletions(space));
        let remove = || match fs::remove_dir_all(self.path(space)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| files::sync_dir(&self.root)),
        };
        match retry(remove, io::Result::is_err) {
            Ok(()) => self.unmark(space),
            Err(error) => tracing::error!(
                folder = %self.path(space).display(),
                %error,
                "failed to delete attachments: restart the node, or delete the folder"
            ),
        }
    }

    /// Makes sure that the ledger has a space's files, if it has a folder.
    pub(super) fn load(&self, space: &SpaceShared) -> Result<()> {
        let id = space.genesis.space_id();
        let is_known = lock(&self.folders).known.contains_key(&id);
        if is_known || !self.path(id).exists() { Ok(()) } else { self.folder(space).map(drop) }
    }

    /// Opens or creates the folder of an open space.
    pub(super) fn folder(&self, space: &SpaceShared) -> Result<Arc<Folder>> {
        self.open(&mut *self.lock_for(space)?, space.genesis.space_id())
    }

    /// Locks the folders, unless the space was closed: nothing may bring back a deleted folder.
    fn lock_for(&self, space: &SpaceShared) -> Result<MutexGuard<'_, Folders>> {
        let folders = lock(&self.folders);
        if space.storage.is_left() { Err(WriteFailed::Left.into()) } else { Ok(folders) }
    }

    fn open(&self, folders: &mut Folders, space: SpaceId) -> Result<Arc<Folder>> {
        if folders.known.contains_key(&space) || self.path(space).exists() {
            self.restore_layout(space).map_err(AttachmentError::storage)?;
        }
        let folder = match folders.known.get(&space).and_then(Weak::upgrade) {
            Some(folder) => folder,
            None => {
                let store = self.open_store(space)?;
                Arc::new(Folder { space, store, transfers: OnceLock::new() })
            }
        };
        if folders.known.insert(space, Arc::downgrade(&folder)).is_none() {
            self.count(&folder);
        }
        folders.recent.retain(|other| other.space != space);
        folders.recent.push_front(folder.clone());
        folders.recent.truncate(MAX_IDLE_FOLDERS);
        Ok(folder)
    }

    fn open_store(&self, space: SpaceId) -> Result<BlobStore> {
        let path = self.path(space);
        let is_new = !path.exists();
        // The ledger decides on evictions.
        let options = Options { reserve: 0, eviction: Eviction::Lru, ..Options::default() };
        let open = || BlobStore::open(&path, options);
        let store = retry(open, |opened| matches!(opened, Err(OpenError::Locked { .. })));
        let store = store.map_err(AttachmentError::storage)?;
        if is_new {
            files::sync_dir(&self.root).map_err(AttachmentError::storage)?;
            files::sync_dir(files::parent(&self.root)).map_err(AttachmentError::storage)?;
        }
        Ok(store)
    }

    fn count(&self, folder: &Folder) {
        let mut found: BTreeMap<BlobId, File> =
            folder.store.list().iter().map(|blob| (blob.id, File::default())).collect();
        for pin in folder.store.pins() {
            let since = pin.name.strip_prefix("since-").and_then(|since| since.parse().ok());
            found.entry(pin.id).or_default().kept_since = since;
        }
        for (id, file) in found {
            self.ledger().set(folder.space, id, Some(file));
            self.refresh(folder, id);
        }
    }

    /// Tells the ledger what the store has of a file. The store drops damaged parts by itself.
    pub(super) fn refresh(&self, folder: &Folder, id: BlobId) {
        let mut ledger = self.ledger();
        match folder.store.status(&id) {
            BlobStatus::Complete { size } => ledger.found(folder.space, id, Some(size), true),
            BlobStatus::Partial { size, .. } => ledger.found(folder.space, id, Some(size), false),
            _ => ledger.found(folder.space, id, None, false),
        }
    }

    /// Makes room for a file, and protects it from deletion.
    pub(super) fn lease(
        self: &Arc<Self>,
        space: &SpaceShared,
        id: BlobId,
        size: u64,
    ) -> Result<Lease> {
        let mut folders = self.lock_for(space)?;
        let folder = self.open(&mut folders, space.genesis.space_id())?;
        self.check_in(&folder, id)?;
        self.make_room(&mut folders, folder.space, |ledger| ledger.needed(folder.space, id, size))?;
        self.ledger().acquire(folder.space, id, size);
        Ok(Lease { disk: self.clone(), folder, id })
    }

    fn make_room(
        &self,
        folders: &mut Folders,
        space: SpaceId,
        needed: impl Fn(&Ledger) -> u64,
    ) -> Result<()> {
        loop {
            let needed = needed(&self.ledger());
            let victim = self.ledger().victim(space, needed).map_err(AttachmentError::full)?;
            let Some((of, id)) = victim else { return self.check_free(needed) };
            let folder = self.open(folders, of)?;
            if !retry(|| self.remove(&folder, id), |removed| matches!(removed, Ok(false)))? {
                return Err(AttachmentError::storage(RemoveError::InUse));
            }
        }
    }

    fn check_free(&self, needed: u64) -> Result<()> {
        let is_short = |free: u64| needed > free.saturating_sub(RESERVE);
        let is_full = files::free_space(&self.root).is_ok_and(is_short);
        if is_full { Err(WriteFailed::DiskFull.into()) } else { Ok(()) }
    }

    /// Deletes a file. Returns false if a transfer is using it.
    fn remove(&self, folder: &Folder, id: BlobId) -> Result<bool> {
        self.set_kept(folder, id, None)?;
        match folder.store.remove(&id) {
            Ok(()) | Err(RemoveError::Absent) => self.ledger().set(folder.space, id, None),
            Err(RemoveError::InUse) => return Ok(false),
            Err(error) => return Err(AttachmentError::storage(error)),
        }
        Ok(true)
    }

    fn set_kept(&self, folder: &Folder, id: BlobId, since: Option<u64>) -> Result<()> {
        let before = self.ledger().file(folder.space, id).and_then(|file| file.kept_since);
        let changed = match (before, since) {
            (None, Some(since)) => folder.store.pin(id, &format!("since-{since}"), PinScope::Blob),
            (Some(before), None) => folder.store.unpin(&id, &format!("since-{before}")),
            _ => return Ok(()),
        };
        changed.map_err(AttachmentError::storage)?;
        self.ledger().update(folder.space, id, |file| file.kept_since = since);
        Ok(())
    }

    /// Deletes or releases a file if `judge` says so. Returns false if that has to be tried again.
    pub(super) fn remove_if(
        &self,
        space: &SpaceShared,
        id: BlobId,
        judge: impl FnOnce(&Ledger) -> Verdict,
    ) -> Result<bool> {
        let mut folders = self.lock_for(space)?;
        let verdict = judge(&self.ledger());
        if matches!(verdict, Verdict::Leave | Verdict::LookAgain) {
            return Ok(verdict == Verdict::Leave);
        }
        let folder = self.open(&mut folders, space.genesis.space_id())?;
        if verdict == Verdict::Release {
            return self.set_kept(&folder, id, None).map(|()| true);
        }
        self.remove(&folder, id)
    }
}

/// A use of a file, during which it has room and isn't deleted.
#[derive(Debug)]
pub(super) struct Lease {
    disk: Arc<Disk>,
    pub(super) folder: Arc<Folder>,
    pub(super) id: BlobId,
}

impl Lease {
    /// Durably protects the file from eviction since a position of the replica, or ends that.
    pub(super) fn set_kept(&self, since: Option<u64>) -> Result<()> {
        let _folders = lock(&self.disk.folders);
        self.disk.set_kept(&self.folder, self.id, since)?;
        self.disk.refresh(&self.folder, self.id);
        Ok(())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.disk.ledger().release(self.folder.space, self.id);
        self.disk.refresh(&self.folder, self.id);
    }
}
