//! The large bodies on disk. Each is deleted when no row references it any more.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use aether_core::BlobId;
use aether_mesh::{BlobStore, blobs::BlobStatus};
use aether_task::{Spawn as _, spawn_blocking};
use bytes::Bytes;
use tokio::runtime::Handle;

use crate::body::Failure;

pub(super) struct Bodies {
    /// The cache's own blob store. Without one, large bodies stay in memory.
    own: Option<BlobStore>,
    /// The node's blob store, where earlier releases kept the bodies.
    earlier: Option<BlobStore>,
    /// The number of rows that reference each body.
    uses: Mutex<BTreeMap<BlobId, usize>>,
    /// Whether the last attempt to add a body failed.
    has_failed: AtomicBool,
}

impl Bodies {
    pub(super) fn new(own: Option<BlobStore>, earlier: Option<BlobStore>) -> Self {
        Self { own, earlier, uses: Mutex::default(), has_failed: AtomicBool::default() }
    }

    fn uses(&self) -> MutexGuard<'_, BTreeMap<BlobId, usize>> {
        self.uses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn store_of(&self, id: &BlobId) -> Option<&BlobStore> {
        let mut stores = self.own.iter().chain(&self.earlier);
        stores.find(|store| matches!(store.status(id), BlobStatus::Complete { .. }))
    }

    pub(super) fn has(&self, id: &BlobId) -> bool {
        self.store_of(id).is_some()
    }

    pub(super) async fn add(&self, bytes: Bytes) -> Option<BlobId> {
        let store = self.own.clone()?;
        let added = spawn_blocking(move || store.add_bytes(&bytes)).await.ok()?;
        match (&added, self.has_failed.swap(added.is_err(), Ordering::Relaxed)) {
            (Err(error), false) => {
                tracing::warn!(
                    %error,
                    "failed to write a body to disk: caching large responses in memory only"
                )
            }
            (Ok(_), true) => {
                tracing::info!("disk writes recovered: caching large responses on disk again")
            }
            _ => {}
        }
        added.ok().map(|added| added.id())
    }

    /// Reads a body, and verifies it.
    pub(super) async fn read(&self, id: BlobId) -> Result<Bytes, Failure> {
        let store = self.store_of(&id).ok_or("the cached body was evicted")?.clone();
        let read = move || {
            let mut reader = store.reader(&id)?;
            let mut body = Vec::with_capacity(usize::try_from(reader.size())?);
            while let bytes @ [_, ..] = reader.next_bytes()? {
                body.extend_from_slice(bytes);
            }
            Ok(body.into())
        };
        spawn_blocking(read).await?
    }

    /// Increments the reference count of each body.
    pub(super) fn acquire(&self, ids: &[BlobId]) {
        let mut uses = self.uses();
        ids.iter().for_each(|id| *uses.entry(*id).or_default() += 1);
    }

    /// Decrements the reference count of each body.
    pub(super) fn release(&self, ids: Vec<BlobId>) {
        for id in &ids {
            self.uses().entry(*id).and_modify(|count| *count = count.saturating_sub(1));
        }
        self.delete_unused(ids);
    }

    /// Deletes the bodies whose rows were lost in a crash.
    pub(super) fn sweep(&self) {
        self.delete_unused(self.own.iter().flat_map(BlobStore::list).map(|blob| blob.id).collect());
    }

    /// Deletes the given bodies unless a row references them. Doesn't wait for the disk.
    pub(super) fn delete_unused(&self, mut ids: Vec<BlobId>) {
        let mut uses = self.uses();
        ids.retain(|id| uses.get(id).is_none_or(|count| *count == 0));
        ids.iter().for_each(|id| _ = uses.remove(id));
        drop(uses);
        let found = ids.into_iter().filter_map(|id| Some((self.store_of(&id)?.clone(), id)));
        let found: Vec<_> = found.collect();
        if found.is_empty() {
            return;
        }
        let delete = move || {
            for (store, id) in found {
                // A body that is being read stays until the next sweep.
                if let Err(error) = store.remove(&id) {
                    tracing::debug!(%id, %error, "failed to delete a cached body");
                }
            }
        };
        match Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking_task(delete)),
            Err(_) => delete(),
        }
    }
}
