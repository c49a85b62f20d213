//! The disk tier, which preserves responses across restarts.
//!
//! A row holds the responses for one URL, with bodies of up to 64 KiB inline. Larger bodies are
//! blobs, which other nodes can also fetch. Rows aren't synced: a crash may lose the last few, but
//! never tears one. Blobs are synced, and verified on read.

use std::{
    hash::RandomState,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use aether_core::BlobId;
use aether_mesh::{
    Node,
    blobs::{BlobStatus, Blobs},
};
use aether_store::{Batch, Durability, Keyspace, KeyspaceError, ReadError, Store};
use bytes::Bytes;
use ciborium::Value;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderName, StatusCode, header};
use http_body_util::BodyExt as _;
use quick_cache::{Lifecycle, Weighter, sync::Cache};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::{
    body::{Failure, SharedBody},
    cache::{control, generation},
    purge::Purge,
    rules::{addresses::normal, freshness::Policy, storing::Audience},
    store::{DiskTier, Slices, Stored},
    wire::{decode_fields, encode_fields},
};

/// Maximum size of a body stored inline in its row, in bytes.
const MAX_INLINE: u64 = 64 << 10;

/// Maximum bodies on their way to the disk. Further ones stay in memory only, so that an origin
/// that is faster than the disk can't fill the memory.
const MAX_WRITES: usize = 16;

/// An error opening a cache's disk tier.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DiskError {
    /// The node's store can't be used.
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    /// The node's store can't be read.
    #[error("what the cache had stored can't be read")]
    Read(#[from] ReadError),
}

/// The on-disk form of a response.
#[derive(Serialize, Deserialize)]
struct Record {
    status: u16,
    fields: Vec<(String, Value)>,
    selection: Vec<(String, Value)>,
    /// Absent in rows written by earlier releases.
    #[serde(default)]
    spelling: Option<String>,
    #[serde(default)]
    base: Option<String>,
    #[serde(default)]
    generation: Option<u64>,
    #[serde(default)]
    slices: Option<Slices>,
    #[serde(default)]
    audience: Option<Audience>,
    policy: Policy,
    tags: Vec<String>,
    len: u64,
    body: RecordBody,
}

#[derive(Serialize, Deserialize)]
enum RecordBody {
    Here(Value),
    Blob(String),
}

impl Record {
    /// Returns `None` if the body can't be persisted.
    fn from_stored(stored: &Stored) -> Option<Self> {
        let (len, name) = (stored.content.len()?, stored.name.as_deref());
        let body = match name {
            Some(name) => RecordBody::Blob(name.to_owned()),
            None if len <= MAX_INLINE => RecordBody::Here(Value::Bytes(stored.content.whole()?)),
            None => return None,
        };
        let selection = stored.selection.iter();
        let selection =
            selection.map(|(name, value)| (name.to_string(), Value::Bytes(value.to_vec())));
        Some(Self {
            status: stored.status.as_u16(),
            fields: encode_fields(&stored.fields),
            selection: selection.collect(),
            spelling: stored.spelling.as_deref().map(str::to_owned),
            base: stored.base.as_deref().map(str::to_owned),
            generation: Some(stored.generation),
            slices: stored.slices,
            audience: Some(stored.audience),
            policy: stored.policy,
            tags: stored.tags.to_vec(),
            len,
            body,
        })
    }

    async fn read(self, blobs: &Blobs) -> Result<Stored, Failure> {
        let fields = decode_fields(self.fields)?;
        let audience = match self.audience {
            Some(audience) => audience,
            None => legacy_audience(&fields, &self.policy).ok_or("it may be one user's")?,
        };
        let (bytes, name) = match self.body {
            RecordBody::Here(Value::Bytes(bytes)) => (Bytes::from(bytes), None),
            RecordBody::Here(_) => return Err("a body isn't bytes".into()),
            RecordBody::Blob(name) => {
                let id: BlobId = name.parse()?;
                if !matches!(blobs.status(&id), BlobStatus::Complete { size } if size == self.len) {
                    return Err("its body was evicted".into());
                }
                (blobs.read(id, 0..self.len).await?, Some(name.into()))
            }
        };
        let mut selection = Vec::new();
        for (name, value) in self.selection {
            let Value::Bytes(value) = value else { return Err("a field isn't bytes".into()) };
            selection.push((HeaderName::try_from(name)?, value));
        }
        Ok(Stored {
            status: StatusCode::from_u16(self.status)?,
            fields,
            selection: selection.into_iter().collect(),
            spelling: self.spelling.map(Into::into),
            base: self.base.map(Into::into),
            generation: self.generation.unwrap_or_else(generation),
            slices: self.slices,
            audience,
            policy: self.policy,
            content: SharedBody::from_bytes(bytes),
            len: Some(self.len),
            tags: self.tags.into(),
            name,
        })
    }
}

/// Returns the audience of a response stored by an earlier release, if its headers state one. Those
/// releases served one user's responses to everyone.
fn legacy_audience(fields: &HeaderMap, policy: &Policy) -> Option<Audience> {
    let audience = Audience::of(fields, &control(fields), policy);
    let is_explicit = audience > Audience::Strangers && !fields.contains_key(header::SET_COOKIE);
    is_explicit.then_some(audience)
}

/// In-memory metadata of a row.
#[derive(Clone)]
struct RowMeta {
    len: usize,
    /// The tags of all responses in the row.
    tags: Arc<[String]>,
}

impl RowMeta {
    fn new(len: usize, records: &[Record]) -> Self {
        Self { len, tags: records.iter().flat_map(|record| record.tags.clone()).collect() }
    }
}

/// Weighs rows by their length.
#[derive(Clone)]
struct LengthWeighter;

impl Weighter<Arc<str>, RowMeta> for LengthWeighter {
    fn weight(&self, key: &Arc<str>, known: &RowMeta) -> u64 {
        u64::try_from(key.len() + known.len).unwrap_or(u64::MAX)
    }
}

/// Collects the keys of evicted rows.
#[derive(Clone, Debug, Default)]
struct EvictionListener;

impl Lifecycle<Arc<str>, RowMeta> for EvictionListener {
    type RequestState = Vec<Arc<str>>;

    fn on_evict(&self, evicted: &mut Vec<Arc<str>>, key: Arc<str>, _: RowMeta) {
        evicted.push(key);
    }
}

/// A disk tier backed by the node's store and blobs.
pub(crate) struct Disk {
    store: Store,
    rows: Keyspace,
    blobs: Blobs,
    /// An index of all rows, which picks the rows to evict in the same way as the memory tier.
    index: Cache<Arc<str>, RowMeta, LengthWeighter, RandomState, EvictionListener>,
    /// Whether the last attempt to store a body as a blob failed.
    has_failed: AtomicBool,
    writes: Semaphore,
}

impl Disk {
    pub(crate) fn open(node: &Node, quota: u64) -> Result<Self, DiskError> {
        let store = node.store().clone();
        let rows = store.keyspace("cdn")?;
        let items = usize::try_from(quota / (16 << 10)).unwrap_or(usize::MAX).max(64);
        let index = Cache::with(items, quota, LengthWeighter, RandomState::new(), EvictionListener);
        let (has_failed, writes) = (AtomicBool::default(), Semaphore::new(MAX_WRITES));
        let disk = Self { rows, blobs: node.blobs(), index, store, has_failed, writes };
        let mut lost = Vec::new();
        for item in disk.rows.prefix(&[]) {
            let (key, value) = item?;
            // Undecodable rows come from an older build, and are eventually overwritten.
            if let (Ok(key), Ok(records)) =
                (std::str::from_utf8(&key), ciborium::from_reader::<Vec<Record>, _>(&value[..]))
            {
                // Earlier releases didn't normalize keys, so such rows are now unreachable.
                match normal(key) == key {
                    true => disk.index_row(&key.into(), RowMeta::new(value.len(), &records)),
                    false => lost.push(key.into()),
                }
            }
        }
        disk.remove(&lost);
        Ok(disk)
    }

    /// Adds a row to the index, and removes the rows that this evicts.
    fn index_row(&self, key: &Arc<str>, known: RowMeta) {
        let mut evicted = Vec::new();
        self.index.insert_with_lifecycle(key.clone(), known, &mut evicted);
        self.remove(&evicted);
    }

    fn remove(&self, keys: &[Arc<str>]) {
        if keys.is_empty() {
            return;
        }
        let mut batch = Batch::new();
        for key in keys {
            batch.remove(&self.rows, key.as_bytes());
        }
        // The store reports disk failures itself, and the memory tier keeps serving.
        drop(self.store.commit(batch, Durability::Buffered));
    }

    fn decode(&self, key: &[u8]) -> Option<Vec<Record>> {
        let row = self.rows.get(key).ok()??;
        ciborium::from_reader(&row[..]).ok()
    }
}

impl DiskTier for Disk {
    fn hold(&self, body: Arc<SharedBody>) -> BoxFuture<'_, Option<Arc<str>>> {
        Box::pin(async move {
            body.len().filter(|len| *len > MAX_INLINE)?;
            let _permit = self.writes.try_acquire().ok()?;
            let bytes = body.read(0, None)?.collect().await.ok()?.to_bytes();
            let added = self.blobs.add_bytes(bytes).await;
            match (&added, self.has_failed.swap(added.is_err(), Ordering::Relaxed)) {
                (Err(error), false) => {
                    tracing::warn!(%error, "large responses are only kept in memory");
                }
                (Ok(_), true) => tracing::info!("large responses are kept on disk again"),
                _ => {}
            }
            added.ok().map(|added| added.id().to_string().into())
        })
    }

    fn write(&self, key: &Arc<str>, stored: &[Arc<Stored>]) {
        let records: Vec<Record> = stored.iter().filter_map(|it| Record::from_stored(it)).collect();
        if records.is_empty() {
            if self.index.remove(key).is_some() {
                self.remove(std::slice::from_ref(key));
            }
            return;
        }
        let mut row = Vec::new();
        if let Err(error) = ciborium::into_writer(&records, &mut row) {
            return tracing::warn!(%key, %error, "a response isn't kept on disk");
        }
        let mut batch = Batch::new();
        batch.put(&self.rows, key.as_bytes(), &row);
        // If the disk is backlogged, skip the write: the response is refetched after a restart.
        if self.store.try_commit(batch, Durability::Buffered).is_ok() {
            self.index_row(key, RowMeta::new(row.len(), &records));
        }
    }

    fn find(&self, key: &Arc<str>) -> BoxFuture<'_, Vec<Arc<Stored>>> {
        let key = key.clone();
        Box::pin(async move {
            // Most cold URLs aren't on disk either, which the index shows without a read.
            if self.index.get(&key).is_none() {
                return Vec::new();
            }
            let mut found = Vec::new();
            for record in self.decode(key.as_bytes()).into_iter().flatten() {
                match record.read(&self.blobs).await {
                    Ok(stored) => found.push(Arc::new(stored)),
                    Err(error) => tracing::debug!(%key, %error, "a response is kept no longer"),
                }
            }
            found
        })
    }

    fn purge(&self, purge: &Purge) {
        // Soft purges delete too: a response that needs revalidation may as well be refetched.
        let matching: Vec<Arc<str>> = match purge.address() {
            Some(key) => vec![key.into()],
            None => {
                let matching =
                    self.index.iter().filter(|(key, known)| purge.matches(key, &known.tags));
                matching.map(|(key, _)| key).collect()
            }
        };
        for key in &matching {
            self.index.remove(key);
        }
        self.remove(&matching);
    }
}
