//! The disk tier, which preserves responses across restarts.
//!
//! A row holds the responses for one URL, with bodies of up to 64 KiB inline. Larger bodies are
//! blobs in the cache's own blob store. One size limit covers both. Rows aren't synced: a crash may
//! lose the last few, but never leaves one partly written. Blobs are synced, and verified on read.
//!
//! Small responses are read from the store, where nginx has the kernel send a file. Beyond the size
//! limit, up to 16 large bodies may be on their way to the disk.

mod bodies;
mod record;

use std::{hash::RandomState, path::Path, sync::Arc};

use aether_core::BlobId;
use aether_mesh::{BlobStore, Node};
use aether_store::{Batch, Durability, Keyspace, KeyspaceError, ReadError, Store};
use futures::future::BoxFuture;
use quick_cache::{Lifecycle, OptionsBuilder, Weighter, sync::Cache};
use tokio::sync::Semaphore;

use self::{bodies::Bodies, record::Record};
use crate::{
    body::SharedBody,
    clock::generation,
    keys,
    memory::Buffers,
    rules::addresses::normal,
    store::{DiskTier, Loaded, Stored},
};

/// Maximum size of a body stored inline in its row, in bytes.
const MAX_INLINE: u64 = 64 << 10;

/// The folder of the large bodies, in a node's data folder or the cache's own.
const BODIES: &str = "cdn-bodies";

/// An error opening a cache's disk tier.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DiskError {
    /// The node's store can't be used.
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    /// The node's store can't be read.
    #[error("failed to read the disk cache")]
    Read(#[from] ReadError),
    /// The cache's own folder can't be used.
    #[error("failed to open the cache folder")]
    Open(#[from] aether_store::OpenError),
}

/// In-memory metadata of a row.
#[derive(Clone)]
struct RowMeta {
    /// The size of the row and its large bodies, in bytes.
    size: u64,
    /// The [stamp](DiskTier::stamp), which the row's first record has too.
    stamp: u64,
    bodies: Box<[BlobId]>,
}

impl RowMeta {
    fn new(row: &[u8], records: &[Record]) -> Self {
        let blobs = records.iter().filter_map(Record::blob);
        Self {
            size: row.len() as u64 + blobs.clone().map(|(_, len)| len).sum::<u64>(),
            stamp: records.first().map_or(0, |record| record.stamp),
            bodies: blobs.map(|(id, _)| id).collect(),
        }
    }
}

type Entry = (Arc<str>, RowMeta);

/// Weighs rows by their size on disk.
#[derive(Clone)]
struct SizeWeighter;

impl Weighter<Arc<str>, RowMeta> for SizeWeighter {
    fn weight(&self, key: &Arc<str>, known: &RowMeta) -> u64 {
        key.len() as u64 + known.size
    }
}

/// Collects the entries that are evicted or replaced.
#[derive(Clone, Debug, Default)]
struct EvictionListener;

impl Lifecycle<Arc<str>, RowMeta> for EvictionListener {
    type RequestState = Vec<Entry>;

    fn on_evict(&self, evicted: &mut Vec<Entry>, key: Arc<str>, known: RowMeta) {
        evicted.push((key, known));
    }
}

/// A disk tier of rows in a store, and large bodies beside it.
pub(crate) struct Disk {
    bodies: Arc<Bodies>,
    store: Store,
    rows: Keyspace,
    /// Picks the rows to evict, in the same way as the memory tier.
    queue: Cache<Arc<str>, RowMeta, SizeWeighter, RandomState, EvictionListener>,
    /// The KiB of bodies that may wait to be written. Further bodies stay in memory only, so that
    /// an origin that is faster than the disk can't fill the memory.
    backlog: Semaphore,
}

/// The limits of a disk tier, and where it reports its rows with their tags.
pub(crate) struct Opening<'a> {
    pub(crate) limit: u64,
    /// The size of the largest body, in bytes.
    pub(crate) backlog: u64,
    pub(crate) buffers: Buffers,
    pub(crate) index: &'a mut dyn FnMut(&str, &[String]) -> Arc<str>,
}

fn kibibytes(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(1024)).unwrap_or(u32::MAX).min(u32::MAX >> 3)
}

/// Opens the blob store for large bodies, in a temporary folder if none is given.
fn open_bodies(folder: Option<&Path>) -> Option<BlobStore> {
    let opened = match folder {
        Some(folder) => BlobStore::open(&folder.join(BODIES), Default::default()),
        None => BlobStore::temporary(Default::default()),
    };
    opened
        .inspect_err(|error| {
            tracing::warn!(
                %error,
                "failed to open the body store: caching large responses in memory only"
            )
        })
        .ok()
}

impl Disk {
    pub(crate) fn on(node: &Node, opening: Opening<'_>) -> Result<Self, DiskError> {
        let own = open_bodies(node.config().data.as_deref());
        let bodies = Bodies::new(own, Some(node.blobs().store().clone()), opening.buffers.clone());
        Self::open(node.store().clone(), bodies, opening)
    }

    pub(crate) fn in_folder(folder: &Path, opening: Opening<'_>) -> Result<Self, DiskError> {
        let store = Store::open(folder.join("store"), Default::default())?;
        let bodies = Bodies::new(open_bodies(Some(folder)), None, opening.buffers.clone());
        Self::open(store, bodies, opening)
    }

    fn open(store: Store, bodies: Bodies, opening: Opening<'_>) -> Result<Self, DiskError> {
        let Opening { limit, backlog, index, .. } = opening;
        let rows = store.keyspace("cdn")?;
        // Use a single shard, so that one body may be as large as the whole size limit.
        let options = OptionsBuilder::new()
            .estimated_items_capacity(usize::try_from(limit >> 14).unwrap_or(usize::MAX).max(64))
            .weight_capacity(limit)
            .shards(1)
            .build()
            .expect("all required options are set");
        let queue =
            Cache::with_options(options, SizeWeighter, RandomState::new(), EvictionListener);
        let backlog = Semaphore::new(kibibytes(backlog) as usize);
        let disk = Self { bodies: Arc::new(bodies), store, rows, queue, backlog };
        // Delete nothing until all rows are counted: a later row may reference the same body.
        let mut evicted = Vec::new();
        for item in disk.rows.prefix(&[]) {
            let (key, value) = item?;
            // Undecodable rows are eventually overwritten.
            if let (Ok(key), Ok(records)) =
                (std::str::from_utf8(&key), ciborium::from_reader::<Vec<Record>, _>(&value[..]))
            {
                let known = RowMeta::new(&value, &records);
                disk.bodies.acquire(&known.bodies);
                // No request reaches a row whose key isn't in normal form.
                if normal(keys::address(key)) != keys::address(key) {
                    evicted.push((key.into(), known));
                    continue;
                }
                let tags: Vec<_> = records.into_iter().flat_map(Record::into_tags).collect();
                disk.queue.insert_with_lifecycle(index(key, &tags), known, &mut evicted);
            }
        }
        disk.delete(evicted);
        disk.bodies.sweep();
        Ok(disk)
    }

    /// Deletes the data of entries that have left the queue, except for rows that were replaced.
    fn delete(&self, entries: Vec<Entry>) {
        let mut batch = Batch::new();
        let mut gone = entries.iter().filter(|(key, _)| !self.queue.contains_key(key)).peekable();
        if gone.peek().is_some() {
            gone.for_each(|(key, _)| _ = batch.remove(&self.rows, key.as_bytes()));
            // The store reports disk failures itself, and the memory tier keeps serving.
            drop(self.store.commit(batch, Durability::Buffered));
        }
        self.bodies.release(entries.into_iter().flat_map(|(_, known)| known.bodies).collect());
    }

    /// Queues a row for the store. Returns `None` if it can't be written.
    fn put(&self, key: &str, stored: &[Arc<Stored>]) -> Option<RowMeta> {
        let mut records: Vec<_> = stored.iter().filter_map(|it| Record::from_stored(it)).collect();
        records.retain(|record| record.blob().is_none_or(|(id, _)| self.bodies.has(&id)));
        records.first_mut()?.stamp = generation();
        let mut row = Vec::new();
        if let Err(error) = ciborium::into_writer(&records, &mut row) {
            tracing::warn!(%key, %error, "failed to encode response for the disk cache");
            return None;
        }
        let mut batch = Batch::new();
        batch.put(&self.rows, key.as_bytes(), &row);
        // If the disk is backlogged, skip the write: the response is refetched after a restart.
        drop(self.store.try_commit(batch, Durability::Buffered).ok()?);
        Some(RowMeta::new(&row, &records))
    }
}

impl DiskTier for Disk {
    fn hold<'a>(&'a self, body: &'a SharedBody) -> BoxFuture<'a, Option<Arc<str>>> {
        Box::pin(async move {
            let len = body.len().filter(|len| *len > MAX_INLINE && *len < self.queue.capacity())?;
            let _waiting = self.backlog.try_acquire_many(kibibytes(len)).ok()?;
            let id = self.bodies.add(body.chunks()?).await?;
            body.back_with(self.bodies.backing(id), len);
            Some(id.to_string().into())
        })
    }

    fn settle(&self, name: &str) {
        self.bodies.release(name.parse().into_iter().collect());
    }

    fn write(&self, key: &Arc<str>, stored: &[Arc<Stored>]) -> Vec<Arc<str>> {
        let Some(known) = self.put(key, stored) else {
            self.remove(std::slice::from_ref(key));
            return Vec::new();
        };
        let mut evicted = Vec::new();
        self.bodies.acquire(&known.bodies);
        self.queue.insert_with_lifecycle(key.clone(), known, &mut evicted);
        let keys = evicted.iter().map(|(key, _)| key.clone()).collect();
        self.delete(evicted);
        keys
    }

    fn remove(&self, keys: &[Arc<str>]) {
        self.delete(keys.iter().filter_map(|key| self.queue.remove(key)).collect());
    }

    fn stamp(&self, key: &str) -> Option<u64> {
        self.queue.peek(key).map(|known| known.stamp)
    }

    fn has_large_body(&self, key: &str) -> bool {
        self.queue.peek(key).is_some_and(|known| !known.bodies.is_empty())
    }

    fn load<'a>(&'a self, key: &'a Arc<str>, has_room: bool) -> BoxFuture<'a, Option<Loaded>> {
        Box::pin(async move {
            self.queue.get(key)?;
            let row = self.rows.get(key.as_bytes()).ok()??;
            let records: Vec<Record> = ciborium::from_reader(&row[..]).ok()?;
            let stamp = records.first()?.stamp;
            let mut responses = Vec::new();
            for record in records {
                match record.read(key, &self.bodies, has_room).await {
                    Ok(stored) => responses.push(Arc::new(stored)),
                    Err(error) => {
                        tracing::debug!(%key, %error, "failed to load response from the disk cache")
                    }
                }
            }
            (!responses.is_empty()).then_some(Loaded { stamp, responses })
        })
    }
}
