//! The operations on one space's files that handles and background tasks share.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use aether_core::{BlobId, Domain, Hash};
use aether_mesh::{Blobs, GetError, Node, PeerId, blobs::PrivateBlobs};
use tokio::sync::{Notify, broadcast};

use super::{
    deleted::{Deletions, Namings},
    disk::{Disk, Folder, Lease, lock},
    error::{AttachmentError, Result},
    members::Members,
    proto::{Holding, ledger::Ledger},
    record::{self, Attachment},
    service::{STREAM, Service},
};
use crate::{
    log::proto::{
        entry::AccessOp,
        id::SpaceId,
        rows::Overlay,
        store::{self, EntryStore},
        time::Wall,
    },
    replication::{SpaceEvent, SpaceShared, SpaceSnapshot, WriteFailed, wall},
};

const WANTED: Domain = Domain::new("aether 2026-12 wanted attachments v1");
/// How long a download goes on without any provider.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

/// How much of a space's files this node has. Concurrent files of one name all count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AttachmentStatus {
    /// Number of files in the space.
    pub files: u64,
    /// The sum of their sizes.
    pub bytes: u64,
    /// Number of files whose content isn't wholly on this node.
    pub missing: u64,
    /// Bytes that the space counts against this node's quotas.
    pub stored: u64,
}

/// An open space, with the signals to and from its follower.
#[derive(Debug)]
pub(super) struct Followed {
    pub(super) space: SpaceShared,
    pub(super) sweep: Notify,
    pub(super) fetch: Notify,
    pub(super) sweep_warning: Mutex<Option<String>>,
    pub(super) fetch_warning: Mutex<Option<String>>,
    pub(super) namings: Mutex<Namings>,
    deletions: Mutex<Deletions>,
}

impl Followed {
    pub(super) fn new(space: SpaceShared) -> Self {
        Self {
            space,
            sweep: Notify::new(),
            fetch: Notify::new(),
            sweep_warning: Mutex::default(),
            fetch_warning: Mutex::default(),
            namings: Mutex::default(),
            deletions: Mutex::default(),
        }
    }
}

/// The outcome of [`Files::sweep`].
pub(super) struct Swept {
    /// A hash of the files to fetch, if there are any.
    pub(super) wanted: Option<Hash>,
    /// Whether no file was spared because it was in use.
    pub(super) is_done: bool,
    /// Whether any file without a name stays in the trash.
    pub(super) has_trash: bool,
}

#[derive(Clone)]
pub(super) struct Files {
    pub(super) service: Arc<Service>,
    pub(super) followed: Arc<Followed>,
    /// Dropped last, since that may signal that the data folder is free.
    pub(super) node: Node,
}

impl Files {
    pub(super) fn space(&self) -> &SpaceShared {
        &self.followed.space
    }

    pub(super) fn id(&self) -> SpaceId {
        self.space().genesis.space_id()
    }

    pub(super) fn disk(&self) -> &Arc<Disk> {
        &self.service.disk
    }

    pub(super) fn members(&self) -> Members {
        Members { space: self.id(), driver: self.service.driver.clone() }
    }

    pub(super) fn holding(&self, file: &Attachment) -> Holding {
        let believed = self.disk().ledger().holding(self.id(), file.id, file.stored_size());
        if believed != Holding::Missing && self.disk().is_absent(self.id(), file.id) {
            self.followed.sweep.notify_one();
            return Holding::Missing;
        }
        believed
    }

    /// Whether the node keeps a file, or did until it lost the content.
    pub(super) fn is_kept(&self, file: &Attachment) -> bool {
        let stored = self.disk().ledger().file(self.id(), file.id);
        stored.is_some_and(|stored| stored.kept_since.is_some())
    }

    /// Whether the node should fetch and keep a file unasked. On demand, it only mends kept files.
    pub(super) fn wants(&self, file: &Attachment) -> bool {
        (self.is_kept(file) || !self.service.on_demand) && self.holding(file) != Holding::Kept
    }

    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let files = self.clone();
        aether_task::spawn_blocking(move || work(&files)).await.map_err(|_| WriteFailed::Closed)?
    }

    /// Waits for the space's next events. Fails once the space is closed or the node stops.
    pub(super) async fn changed(&self, events: &mut broadcast::Receiver<SpaceEvent>) -> Result<()> {
        let is_open = !self.space().storage.is_left()
            && !matches!(events.recv().await, Err(broadcast::error::RecvError::Closed));
        while events.try_recv().is_ok() {}
        match self.space().storage.is_left() {
            true => Err(WriteFailed::Left.into()),
            false if is_open => Ok(()),
            false => Err(WriteFailed::Closed.into()),
        }
    }

    /// Runs `work`, unless the space is closed or the node stops first.
    pub(super) async fn while_open<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut events = self.space().events.subscribe();
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased;
                changed = self.changed(&mut events) => changed?,
                done = &mut work => return done,
            }
        }
    }

    /// Visits all files as of one moment, and returns the rows of that moment. Blocks.
    pub(super) fn visit(&self, visit: impl FnMut(Attachment)) -> Result<SpaceSnapshot> {
        let rows = self.space().storage.snapshot(self.node.store().snapshot())?;
        record::visit_held(&rows, &self.space().feeds, visit)?;
        Ok(rows)
    }

    /// Counts the files. Blocks.
    pub(super) fn status(&self) -> Result<AttachmentStatus> {
        let mut status = AttachmentStatus::default();
        self.visit(|file| {
            status.files += 1;
            status.bytes = status.bytes.saturating_add(file.size);
            status.missing += u64::from(self.holding(&file) == Holding::Missing);
        })?;
        status.stored = self.disk().ledger().usage(self.id()).used;
        Ok(status)
    }

    /// Deletes the files that have no name, and aren't in the trash. Blocks.
    pub(super) fn sweep(&self) -> Result<Swept> {
        self.sweep_with(false)
    }

    /// Like [`sweep`](Self::sweep). With `empties`, the retention of deleted files ends.
    pub(super) fn sweep_with(&self, empties: bool) -> Result<Swept> {
        let disk = self.disk();
        disk.load(self.space())?;
        let read_at = disk.ledger().clock();
        let mut unnamed: BTreeSet<BlobId> = disk.ledger().ids(self.id()).collect();
        for id in unnamed.iter().filter(|id| disk.is_absent(self.id(), **id)) {
            disk.check(self.space(), *id)?;
        }
        let mut wanted = None;
        let rows = self.visit(|file| {
            if unnamed.remove(&file.id) {
                disk.ledger().update(self.id(), file.id, |stored| stored.was_named = true);
            }
            if self.wants(&file) {
                let hasher = wanted.get_or_insert_with(|| WANTED.hasher());
                hasher.update(file.id.as_bytes()).update(&file.stored_size().to_be_bytes());
            }
        })?;
        let wanted = wanted.map(|hasher| hasher.finish());
        if unnamed.is_empty() {
            self.note_deleted(&unnamed, Wall::default());
        }
        if unnamed.is_empty() || !record::is_whole(&rows, &self.space().feeds)? {
            return Ok(Swept { wanted, is_done: true, has_trash: false });
        }
        let store = EntryStore::open(Overlay::new(rows))?;
        if !store.stale().is_empty() {
            // Names that have returned from the trash, or whose keys came late, show only after the
            // rebuild.
            return Ok(Swept { wanted, is_done: false, has_trash: false });
        }
        let has_trash = self.spare_trash(&store, &mut unnamed, empties)?;
        Ok(Swept { wanted, is_done: self.free(&store, unnamed, read_at)?, has_trash })
    }

    /// Returns those of a private space's deleted files that have to stay.
    fn note_deleted(&self, deleted: &BTreeSet<BlobId>, emptied: Wall) -> BTreeSet<BlobId> {
        if !self.space().genesis.is_private() {
            return BTreeSet::new();
        }
        let path = self.disk().deletions(self.id());
        lock(&self.followed.deletions).update(&path, deleted, wall(), emptied)
    }

    /// Takes the files that are in the trash out of `unnamed`. Returns whether there were any.
    fn spare_trash(
        &self,
        store: &EntryStore<Overlay<SpaceSnapshot>>,
        unnamed: &mut BTreeSet<BlobId>,
        empties: bool,
    ) -> Result<bool> {
        let before = unnamed.len();
        for id in record::trashed(store)? {
            unnamed.remove(&id);
        }
        let mut namings = lock(&self.followed.namings);
        if self.service.keep_deleted || self.space().genesis.is_private() {
            namings.update(store)?;
        }
        let mut deleted = BTreeSet::new();
        for id in unnamed.iter() {
            deleted.extend(namings.may_return(store, *id)?.then_some(*id));
        }
        // A compaction may have to leave the entry that named a file.
        let mut emptied = if empties { Wall::from_millis(u64::MAX) } else { Wall::default() };
        for header in store.operations().take_while(|_| !deleted.is_empty()) {
            let header = header?;
            if matches!(header.access(), Some(AccessOp::Discard { .. })) {
                emptied = emptied.max(header.time().wall());
            }
        }
        for id in self.note_deleted(&deleted, emptied) {
            unnamed.remove(&id);
        }
        Ok(unnamed.len() < before)
    }

    /// Frees files that have no name in this store. Returns false if one was in use.
    fn free(
        &self,
        store: &EntryStore<Overlay<SpaceSnapshot>>,
        unnamed: BTreeSet<BlobId>,
        read_at: u64,
    ) -> Result<bool> {
        let namings = lock(&self.followed.namings);
        let position = store.last().as_number();
        let mut is_done = true;
        for id in unnamed {
            let may_return = self.service.keep_deleted && namings.may_return(store, id)?;
            let judge = if may_return { Ledger::judge_deleted } else { Ledger::judge };
            is_done &= self.disk().remove_if(self.space(), id, |ledger| {
                judge(ledger, self.id(), id, read_at, position)
            })?;
        }
        Ok(is_done)
    }

    pub(super) fn transfers<'a>(&self, folder: &'a Folder) -> &'a PrivateBlobs {
        folder.transfers.get_or_init(|| {
            let members = Arc::new(self.members());
            let started = self.node.private_blobs(folder.store.clone(), STREAM, members);
            started.expect("the stream name is valid")
        })
    }

    /// Makes room for a file, and returns a handle that fetches no more than that.
    pub(super) async fn lease(&self, file: &Attachment) -> Result<(Arc<Lease>, Blobs)> {
        let id = file.id;
        let size = file.stored_size();
        let lease = self.blocking(move |files| files.disk().lease(files.space(), id, size)).await?;
        let blobs = self.transfers(&lease.folder).blobs().at_most(size).look_for(PATIENCE);
        Ok((Arc::new(lease), blobs))
    }

    pub(super) async fn set_kept(&self, lease: Arc<Lease>, is_kept: bool) -> Result<()> {
        self.blocking(move |files| {
            let position = store::last(&files.space().storage)?.as_number();
            lease.set_kept(is_kept.then_some(position))
        })
        .await
    }

    /// Fetches a file unless it is here, and keeps it.
    pub(super) async fn keep(&self, file: &Attachment, holder: Option<PeerId>) -> Result<()> {
        let (lease, blobs) = self.lease(file).await?;
        let download = holder.into_iter().fold(blobs.get(file.id), |get, peer| get.from(peer));
        if download.await.map_err(|error| fetch_error(file, error))? != file.stored_size() {
            return Err(file.unavailable());
        }
        self.set_kept(lease, true).await
    }
}

pub(super) fn fetch_error(file: &Attachment, error: GetError) -> AttachmentError {
    match error {
        GetError::NoProviders { .. } | GetError::Cancelled => file.unavailable(),
        GetError::Closed(_) => WriteFailed::Closed.into(),
        error => AttachmentError::storage(error),
    }
}
