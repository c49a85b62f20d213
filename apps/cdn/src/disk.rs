//! The disk tier, which preserves responses across restarts.
//!
//! A row holds the responses for one URL, with bodies of up to 64 KiB inline. Larger bodies are
//! blobs in the cache's own blob store. One size limit covers both. Rows aren't synced: a crash may
//! lose the last few, but never leaves one partly written. Blobs are synced, and verified on read.

mod bodies;
mod record;

use std::{hash::RandomState, path::Path, sync::Arc};

use aether_core::BlobId;
use aether_mesh::{BlobStore, Node};
use aether_store::{Batch, Durability, Keyspace, KeyspaceError, ReadError, Store};
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use quick_cache::{Lifecycle, OptionsBuilder, Weighter, sync::Cache};
use tokio::sync::Semaphore;

use self::{bodies::Bodies, record::Record};
use crate::{
    body::SharedBody,
    purge::KeyPurge,
    rules::addresses::normal,
    store::{DiskTier, Stored},
};

/// Maximum size of a body stored inline in its row, in bytes.
const MAX_INLINE: u64 = 64 << 10;

/// Maximum concurrent body writes. Further bodies stay in memory only, so that an origin that is
/// faster than the disk can't fill the memory.
const MAX_WRITES: usize = 16;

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
    /// The tags of all responses in the row.
    tags: Arc<[String]>,
    bodies: Box<[BlobId]>,
}

impl RowMeta {
    fn new(row: &[u8], records: &[Record]) -> Self {
        let blobs = records.iter().filter_map(Record::blob);
        Self {
            size: row.len() as u64 + blobs.clone().map(|(_, len)| len).sum::<u64>(),
            tags: records.iter().flat_map(|record| record.tags.clone()).collect(),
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
    bodies: Bodies,
    store: Store,
    rows: Keyspace,
    /// An index of all rows, which picks the rows to evict in the same way as the memory tier.
    index: Cache<Arc<str>, RowMeta, SizeWeighter, RandomState, EvictionListener>,
    writes: Semaphore,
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
    pub(crate) fn on(node: &Node, limit: u64) -> Result<Self, DiskError> {
        let own = open_bodies(node.config().data.as_deref());
        Self::open(
            node.store().clone(),
            Bodies::new(own, Some(node.blobs().store().clone())),
            limit,
        )
    }

    pub(crate) fn in_folder(folder: &Path, limit: u64) -> Result<Self, DiskError> {
        let store = Store::open(folder.join("store"), Default::default())?;
        Self::open(store, Bodies::new(open_bodies(Some(folder)), None), limit)
    }

    fn open(store: Store, bodies: Bodies, limit: u64) -> Result<Self, DiskError> {
        let rows = store.keyspace("cdn")?;
        // Use a single shard, so that one body may be as large as the whole size limit.
        let options = OptionsBuilder::new()
            .estimated_items_capacity(usize::try_from(limit >> 14).unwrap_or(usize::MAX).max(64))
            .weight_capacity(limit)
            .shards(1)
            .build()
            .expect("all required options are set");
        let index =
            Cache::with_options(options, SizeWeighter, RandomState::new(), EvictionListener);
        let disk = Self { bodies, store, rows, index, writes: Semaphore::new(MAX_WRITES) };
        // Delete nothing until all rows are counted: a later row may reference the same body.
        let mut evicted = Vec::new();
        for item in disk.rows.prefix(&[]) {
            let (key, value) = item?;
            // Undecodable rows come from an older build, and are eventually overwritten.
            if let (Ok(key), Ok(records)) =
                (std::str::from_utf8(&key), ciborium::from_reader::<Vec<Record>, _>(&value[..]))
            {
                let known = RowMeta::new(&value, &records);
                disk.bodies.acquire(&known.bodies);
                // Earlier releases didn't normalize keys, so such rows are now unreachable.
                match normal(key) == key {
                    true => disk.index.insert_with_lifecycle(key.into(), known, &mut evicted),
                    false => evicted.push((key.into(), known)),
                }
            }
        }
        disk.remove(evicted);
        disk.bodies.sweep();
        Ok(disk)
    }

    /// Deletes the data of entries that have left the index, except for rows that were replaced.
    fn remove(&self, entries: Vec<Entry>) {
        let mut batch = Batch::new();
        let mut gone = entries.iter().filter(|(key, _)| !self.index.contains_key(key)).peekable();
        if gone.peek().is_some() {
            gone.for_each(|(key, _)| _ = batch.remove(&self.rows, key.as_bytes()));
            // The store reports disk failures itself, and the memory tier keeps serving.
            drop(self.store.commit(batch, Durability::Buffered));
        }
        self.bodies.release(entries.into_iter().flat_map(|(_, known)| known.bodies).collect());
    }

    fn remove_keys(&self, keys: &[Arc<str>]) {
        self.remove(keys.iter().filter_map(|key| self.index.remove(key)).collect());
    }

    /// Returns the keys of a URL's row and of the rows derived from it, if the URL has a row.
    fn keys_of(&self, address: &str) -> Vec<Arc<str>> {
        if !self.index.contains_key(address) {
            return Vec::new();
        }
        let derived = self.rows.prefix(format!("{address}#").as_bytes());
        let derived =
            derived.filter_map(|row| Some(std::str::from_utf8(&row.ok()?.0).ok()?.into()));
        derived.chain([address.into()]).collect()
    }

    fn decode(&self, key: &[u8]) -> Option<Vec<Record>> {
        let row = self.rows.get(key).ok()??;
        ciborium::from_reader(&row[..]).ok()
    }
}

impl DiskTier for Disk {
    fn hold(&self, body: Arc<SharedBody>) -> BoxFuture<'_, Option<Arc<str>>> {
        Box::pin(async move {
            body.len().filter(|len| *len > MAX_INLINE && *len < self.index.capacity())?;
            let _permit = self.writes.try_acquire().ok()?;
            let bytes = body.read(0, None)?.collect().await.ok()?.to_bytes();
            Some(self.bodies.add(bytes).await?.to_string().into())
        })
    }

    fn settle(&self, name: &str) {
        self.bodies.delete_unused(name.parse().into_iter().collect());
    }

    fn write(&self, key: &Arc<str>, stored: &[Arc<Stored>]) {
        let mut records: Vec<_> = stored.iter().filter_map(|it| Record::from_stored(it)).collect();
        records.retain(|record| record.blob().is_none_or(|(id, _)| self.bodies.has(&id)));
        if records.is_empty() {
            return self.remove_keys(std::slice::from_ref(key));
        }
        let mut row = Vec::new();
        if let Err(error) = ciborium::into_writer(&records, &mut row) {
            return tracing::warn!(%key, %error, "failed to encode response for the disk cache");
        }
        let mut batch = Batch::new();
        batch.put(&self.rows, key.as_bytes(), &row);
        // If the disk is backlogged, skip the write: the response is refetched after a restart.
        if self.store.try_commit(batch, Durability::Buffered).is_err() {
            return self.remove_keys(std::slice::from_ref(key));
        }
        let known = RowMeta::new(&row, &records);
        let mut evicted = Vec::new();
        self.bodies.acquire(&known.bodies);
        self.index.insert_with_lifecycle(key.clone(), known, &mut evicted);
        self.remove(evicted);
    }

    fn find(&self, key: &Arc<str>) -> BoxFuture<'_, Vec<Arc<Stored>>> {
        let key = key.clone();
        Box::pin(async move {
            // Most URLs that aren't in memory aren't on disk either, and the index shows that
            // without a disk read.
            if self.index.get(&key).is_none() {
                return Vec::new();
            }
            let mut found = Vec::new();
            for record in self.decode(key.as_bytes()).into_iter().flatten() {
                match record.read(&self.bodies).await {
                    Ok(stored) => found.push(Arc::new(stored)),
                    Err(error) => {
                        tracing::debug!(%key, %error, "failed to load response from the disk cache")
                    }
                }
            }
            found
        })
    }

    fn purge(&self, purge: &KeyPurge) -> Vec<Arc<str>> {
        // Soft purges delete too: a response that needs revalidation may as well be refetched.
        let matching: Vec<Arc<str>> = match purge.address() {
            Some(address) => self.keys_of(address),
            None => {
                let matching =
                    self.index.iter().filter(|(key, known)| purge.matches(key, &known.tags));
                matching.map(|(key, _)| key).collect()
            }
        };
        self.remove_keys(&matching);
        matching
    }
}
