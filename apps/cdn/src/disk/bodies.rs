//! The large bodies on disk. Each is deleted when no row references it and nobody reads it.

use std::{
    collections::BTreeMap,
    io::Write as _,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use aether_core::BlobId;
use aether_mesh::{BlobStore, blobs::BlobStatus};
use aether_task::{Spawn as _, spawn_blocking};
use bytes::Bytes;
use futures::stream;
use http_body::Frame;
use tokio::{runtime::Handle, sync::Semaphore};

use crate::{
    body::{Backing, Body, CHUNK, Failure},
    memory::Buffers,
};

/// Maximum concurrent reads, and maximum concurrent writes. Each takes a thread.
const MAX_THREADS: usize = 16;

pub(super) struct Bodies {
    /// The cache's own blob store. Without one, large bodies stay in memory.
    own: Option<BlobStore>,
    /// The node's blob store, in which rows of the first format have their bodies.
    earlier: Option<BlobStore>,
    /// The number of rows and readers of each body.
    uses: Mutex<BTreeMap<BlobId, usize>>,
    /// Whether the last attempt to add a body failed.
    has_failed: AtomicBool,
    pub(super) buffers: Buffers,
    reads: Semaphore,
    writes: Semaphore,
}

/// Keeps a body from being deleted.
struct InUse(Arc<Bodies>, BlobId);

impl Drop for InUse {
    fn drop(&mut self) {
        self.0.release(vec![self.1]);
    }
}

impl Bodies {
    pub(super) fn new(
        own: Option<BlobStore>,
        earlier: Option<BlobStore>,
        buffers: Buffers,
    ) -> Self {
        let [reads, writes] = [MAX_THREADS; 2].map(Semaphore::new);
        let (uses, has_failed) = Default::default();
        Self { own, earlier, uses, has_failed, buffers, reads, writes }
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

    /// Writes a body, which the caller must [release](Self::release).
    pub(super) async fn add(&self, chunks: Vec<Bytes>) -> Option<BlobId> {
        let store = self.own.clone()?;
        let _thread = self.writes.acquire().await.ok()?;
        let write = move || {
            let mut blob = store.create()?;
            chunks.iter().try_for_each(|chunk| blob.write_all(chunk))?;
            Ok::<_, Failure>(blob.finish()?.add()?)
        };
        let added = spawn_blocking(write).await.ok()?;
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
        let id = added.ok()?.id();
        self.acquire(&[id]);
        Some(id)
    }

    /// Reads and verifies a part of a body.
    pub(super) async fn read(&self, id: BlobId, part: Range<u64>) -> Result<Vec<Bytes>, Failure> {
        let store = self.store_of(&id).ok_or("the cached body was evicted")?.clone();
        let _thread = self.reads.acquire().await?;
        // Allocated here, since memory that a thread of the pool has had is slow to come back.
        let buffer = |at: u64| (at, vec![0; CHUNK.min(part.end - at) as usize]);
        let empty: Vec<_> = part.clone().step_by(CHUNK as usize).map(buffer).collect();
        let buffers = self.buffers.clone();
        let read =
            move |(at, mut buffer): (u64, Vec<u8>)| match store.read_at(&id, at, &mut buffer)?
                == buffer.len()
            {
                true => Ok(buffers.adopt(buffer)),
                false => Err("the cached body is too short".into()),
            };
        spawn_blocking(move || empty.into_iter().map(read).collect()).await?
    }

    /// Returns the means to stream a body for as long as it is on disk.
    pub(super) fn backing(self: &Arc<Self>, id: BlobId) -> Backing {
        let bodies = Arc::clone(self);
        Arc::new(move |part| {
            *bodies.uses().get_mut(&id)? += 1;
            let in_use = InUse(Arc::clone(&bodies), id);
            let end = part.end;
            let frames = stream::try_unfold((in_use, part.start), move |(in_use, at)| async move {
                let next = end.min((at / CHUNK + 1) * CHUNK);
                let chunk = in_use.0.read(id, at..next).await?.pop();
                Ok(chunk.map(|chunk| (Frame::data(chunk), (in_use, next))))
            });
            Some(Body::sized(frames, end - part.start))
        })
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
    fn delete_unused(&self, mut ids: Vec<BlobId>) {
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
