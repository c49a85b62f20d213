//! The public handle to a node's blobs.

use std::{
    fmt,
    future::{Future, IntoFuture},
    io::Read,
    ops::Range,
    path::PathBuf,
    pin,
    sync::Arc,
    time::Duration,
};

use aether_core::BlobId;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use libp2p::PeerId;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    download::Waiter,
    proto::fetch::ProviderError,
    store::{
        AddError, Added, BlobInfo, BlobStatus, BlobStore, Collection, ExportError, Pin, PinError,
        PinScope, ReadError, RemoveError,
    },
    task::Request,
};
use crate::{
    common::handle::{Closed, KeepAlive},
    contacts::Share,
    identity::public_key,
};

/// Maximum number of a collection's files fetched concurrently.
const MAX_CONCURRENT_FILES: usize = 8;

/// Maximum number of bytes returned by one [`Blobs::read`].
pub const MAX_READ: u64 = 64 * 1024 * 1024;

/// A handle to a node's blobs: content addressed by its BLAKE3 hash.
///
/// **Guarantees.** Returned content always matches the requested hash: each 16 KiB chunk group is
/// verified before it is written, and again when it is read or sent. A peer that sends a wrong byte
/// is logged, penalized and not used again. Downloads resume where they stopped, even after a
/// restart. [Added](Self::add_path) content is synced to disk before its id is returned. The node
/// serves its blobs, including partial ones, to every node of the mesh.
///
/// **Bounds.** Added content gets the pin [`added`](super::ADDED_PIN), and stays until it is
/// [removed](Self::remove). Unpinned blobs, such as fetched ones, are evicted when the disk or the
/// quota (`blobs.store` in [`Config`](crate::Config)) is full. If that isn't enough, an add fails.
/// Without a data folder, nothing survives a restart.
///
/// **Cost.** One gossip query and a stream to each of up to 8 holders. Hashes add 1% to the bytes
/// transferred.
///
/// Cloning is cheap.
#[derive(Clone)]
pub struct Blobs {
    store: BlobStore,
    requests: mpsc::Sender<Request>,
    /// See [`as_cache`](Self::as_cache).
    is_cache: bool,
    /// See [`within`](Self::within).
    within: Option<BlobId>,
    /// See [`among`](Self::among).
    among: Option<Share>,
    /// See [`look_for`](Self::look_for).
    look_for: Option<Duration>,
    /// See [`at_most`](Self::at_most).
    max_size: u64,
    /// Must be dropped after the store, since dropping it may signal that the data folder is free.
    _node: KeepAlive,
}

impl fmt::Debug for Blobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Blobs({:?})", self.store)
    }
}

/// Runs `work` on a blocking thread, propagating any panic.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match aether_task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, so the result will never be observed.
        Err(_) => std::future::pending().await,
    }
}

impl Blobs {
    pub(crate) fn new(node: KeepAlive, store: BlobStore, requests: mpsc::Sender<Request>) -> Self {
        Self {
            _node: node,
            store,
            requests,
            is_cache: false,
            within: None,
            among: None,
            look_for: None,
            max_size: u64::MAX,
        }
    }

    /// Returns a handle for fetching the files of a [`Collection`]. It asks the collection's
    /// providers first, which avoids a half-second search of all nodes for each file.
    pub fn within(&self, collection: BlobId) -> Self {
        Self { within: Some(collection), ..self.clone() }
    }

    /// Returns a handle whose downloads also ask the connected participants in a shared subject,
    /// which no search of the mesh finds.
    #[doc(hidden)]
    pub fn among(&self, share: &Share) -> Self {
        Self { among: Some(share.clone()), ..self.clone() }
    }

    /// Returns a handle with this timeout for finding a provider. A fetch fails if no potential
    /// provider is known by then. The timeout starts again when a fetch that has made progress
    /// loses its last provider. The default is two minutes, because a provider may be about to come
    /// online.
    pub fn look_for(&self, timeout: Duration) -> Self {
        Self { look_for: Some(timeout), ..self.clone() }
    }

    /// Returns a handle whose downloads skip providers that claim more than `size` bytes. A caller
    /// that joins a running download of the same blob shares that download's limit.
    pub fn at_most(&self, size: u64) -> Self {
        Self { max_size: size, ..self.clone() }
    }

    /// Returns a handle for content that the caller pins itself, or can make again. What it adds
    /// may be evicted, and it doesn't remove what was added through other handles.
    pub fn as_cache(&self) -> Self {
        Self { is_cache: true, ..self.clone() }
    }

    /// Returns the on-disk store. Its methods block.
    pub fn store(&self) -> &BlobStore {
        &self.store
    }

    /// Adds a file, or a folder as a [`Collection`]. `progress` receives the bytes read so far.
    ///
    /// Dropping the future doesn't stop the operation.
    pub async fn add_path(
        &self,
        path: impl Into<PathBuf>,
        mut progress: impl FnMut(u64) + Send + 'static,
    ) -> Result<Added, AddError> {
        let path = path.into();
        self.add(move |store| store.add_path(&path, &mut progress)).await
    }

    /// Like [`add_path`](Self::add_path) for a folder, with only the files that `admits` accepts:
    /// see [`BlobStore::add_folder`].
    pub async fn add_folder(
        &self,
        path: impl Into<PathBuf>,
        mut admits: impl FnMut(&str) -> bool + Send + 'static,
        mut progress: impl FnMut(u64) + Send + 'static,
    ) -> Result<Added, AddError> {
        let path = path.into();
        self.add(move |store| store.add_folder(&path, &mut admits, &mut progress)).await
    }

    /// Adds bytes from memory.
    pub async fn add_bytes(&self, bytes: impl Into<Bytes>) -> Result<Added, AddError> {
        let bytes = bytes.into();
        self.add(move |store| store.add_bytes(&bytes)).await
    }

    /// Adds a reader's entire content. Dropping the future doesn't stop the operation.
    pub async fn add_reader(
        &self,
        mut reader: impl Read + Send + 'static,
    ) -> Result<Added, AddError> {
        self.add(move |store| store.add_reader(&mut reader, &mut |_| {})).await
    }

    /// Keeps what a [cache](Self::as_cache) has added, as if this handle had added it.
    pub async fn keep(&self, added: Added) -> Result<Added, AddError> {
        self.add(|store| Ok(store.check_reserve(0).map(|()| added)?)).await
    }

    async fn add(
        &self,
        add: impl FnOnce(&BlobStore) -> Result<Added, AddError> + Send + 'static,
    ) -> Result<Added, AddError> {
        let store = self.store.clone();
        let is_cache = self.is_cache;
        let added = blocking(move || if is_cache { add(&store) } else { store.keep(add) }).await?;
        // This only fails if the node has stopped, and then there is nothing to announce.
        let _ = self.requests.send(Request::Hold { id: added.id() }).await;
        Ok(added)
    }

    /// Fetches a complete blob. The download starts when the result is awaited.
    pub fn get(&self, id: BlobId) -> GetBuilder {
        GetBuilder {
            blobs: self.clone(),
            id,
            from: Vec::new(),
            progress: None,
            with_content: false,
        }
    }

    /// Reads a byte range of a blob, fetching only the missing chunk groups that cover it. The
    /// range is truncated at the end of the blob. At most 64 MiB can be read at a time.
    pub async fn read(&self, id: BlobId, range: Range<u64>) -> Result<Bytes, GetError> {
        let len = range.end.saturating_sub(range.start);
        if len > MAX_READ {
            return Err(GetError::TooMuch { len });
        }
        let mut tries = 0;
        loop {
            let (store, wanted) = (self.store.clone(), range.clone());
            match blocking(move || read(&store, &id, &wanted)).await {
                Ok(bytes) => return Ok(bytes),
                Err(ReadError::OutOfRange { .. }) => return Ok(Bytes::new()),
                Err(ReadError::File(error)) => return Err(GetError::File(error.to_string())),
                // Damaged on disk, evicted, or not fetched yet.
                Err(error) if tries == 3 => return Err(GetError::File(error.to_string())),
                Err(_) => tries += 1,
            }
            self.fetch(id, Vec::new(), Some(range.clone()), None).await?;
        }
    }

    /// Stores the chunk groups that cover a byte range of any length, trying the peers in `from`
    /// first. The range can then be [read](Self::read) locally, unless it is evicted.
    pub async fn get_range(
        &self,
        id: BlobId,
        range: Range<u64>,
        from: Vec<PeerId>,
    ) -> Result<(), GetError> {
        match self.status(&id) {
            BlobStatus::Complete { .. } => Ok(()),
            _ => self.fetch(id, from, Some(range), None).await,
        }
    }

    async fn fetch(
        &self,
        id: BlobId,
        from: Vec<PeerId>,
        range: Option<Range<u64>>,
        progress: Option<watch::Sender<(u64, Option<u64>)>>,
    ) -> Result<(), GetError> {
        let (done, ended) = oneshot::channel();
        let from = from.iter().filter_map(public_key).collect();
        let (within, look_for) = (self.within, self.look_for);
        let join = Waiter {
            from,
            within,
            among: self.among.clone(),
            range,
            progress,
            look_for,
            max_size: self.max_size,
            done,
        };
        self.requests.send(Request::Get { id, waiter: join }).await.map_err(|_| Closed)?;
        ended.await.map_err(|_| Closed)?
    }

    /// Writes a blob, or the files of a collection, to a path. A blob replaces an existing file;
    /// a collection needs a new or empty folder. The content must be complete: [`get`](Self::get)
    /// it first.
    pub async fn export(
        &self,
        id: BlobId,
        path: impl Into<PathBuf>,
        mut progress: impl FnMut(u64) + Send + 'static,
    ) -> Result<(), ExportError> {
        let (store, path): (_, PathBuf) = (self.store.clone(), path.into());
        blocking(move || match store.collection(&id) {
            Ok(_) => store.export_folder(&id, &path, &mut progress),
            Err(ExportError::Collection(_)) => store.export(&id, &path, &mut progress),
            Err(error) => Err(error),
        })
        .await
    }

    /// Returns the names and hashes in a locally stored collection.
    pub async fn collection(&self, id: BlobId) -> Result<Collection, ExportError> {
        let store = self.store.clone();
        blocking(move || store.collection(&id)).await
    }

    /// Returns how much of a blob is stored locally.
    pub fn status(&self, id: &BlobId) -> BlobStatus {
        self.store.status(id)
    }

    /// Lists all complete and partial blobs, in ascending order of id.
    pub fn list(&self) -> Vec<BlobInfo> {
        self.store.list()
    }

    /// Protects a blob from eviction, under a name chosen by the caller.
    pub async fn pin(&self, id: BlobId, name: &str, reach: PinScope) -> Result<(), PinError> {
        let (store, name) = (self.store.clone(), name.to_owned());
        blocking(move || store.pin(id, &name, reach)).await
    }

    /// Removes a pin.
    pub async fn unpin(&self, id: BlobId, name: &str) -> Result<(), PinError> {
        let (store, name) = (self.store.clone(), name.to_owned());
        blocking(move || store.unpin(&id, &name)).await
    }

    /// Lists all pins.
    pub fn pins(&self) -> Vec<Pin> {
        self.store.pins()
    }

    /// Removes a blob that isn't in use, and has no pin except the one that its add has set. The
    /// files of a removed folder stay until they are evicted or removed.
    pub async fn remove(&self, id: BlobId) -> Result<(), RemoveError> {
        let store = self.store.clone();
        let remove = if self.is_cache { BlobStore::remove } else { BlobStore::remove_kept };
        blocking(move || remove(&store, &id)).await?;
        let _ = self.requests.send(Request::Release { id }).await;
        Ok(())
    }
}

fn read(store: &BlobStore, id: &BlobId, range: &Range<u64>) -> Result<Bytes, ReadError> {
    let (BlobStatus::Complete { size } | BlobStatus::Partial { size, proved: true, .. }) =
        store.status(id)
    else {
        return Err(ReadError::Absent);
    };
    let (start, end) = (range.start.min(size), range.end.min(size));
    let len = usize::try_from(end.saturating_sub(start)).unwrap_or(0);
    let mut buffer = vec![0; len];
    let mut filled = 0;
    while filled < len {
        let read = store.read_at(id, start + filled as u64, &mut buffer[filled..])?;
        if read == 0 {
            break;
        }
        filled += read;
    }
    buffer.truncate(filled);
    Ok(buffer.into())
}

/// A builder for a download, which starts when awaited.
#[must_use = "a download does nothing unless awaited"]
#[derive(Debug)]
pub struct GetBuilder {
    blobs: Blobs,
    id: BlobId,
    from: Vec<PeerId>,
    progress: Option<watch::Sender<(u64, Option<u64>)>>,
    with_content: bool,
}

impl GetBuilder {
    /// Tries `peer` before other providers.
    pub fn from(mut self, peer: PeerId) -> Self {
        self.from.push(peer);
        self
    }

    /// Reports the bytes stored so far, and the total size once it is verified.
    pub fn progress(mut self, progress: watch::Sender<(u64, Option<u64>)>) -> Self {
        self.progress = Some(progress);
        self
    }

    /// Also fetches the files if the blob is a collection.
    pub fn with_content(mut self) -> Self {
        self.with_content = true;
        self
    }

    async fn run(self) -> Result<u64, GetError> {
        let size = self.fetch_one(&self.blobs, self.id, self.progress.clone()).await?;
        if !self.with_content {
            return Ok(size);
        }
        let Ok(collection) = self.blobs.collection(self.id).await else { return Ok(size) };
        let total: u64 = collection.iter().map(|(_, entry)| entry.size).sum();
        let mut files = Vec::with_capacity(collection.len());
        files.extend(collection.iter().map(|(_, entry)| entry.id));
        let within = self.blobs.within(self.id);
        let sizes = stream::iter(files).map(|id| self.fetch_one(&within, id, None));
        let sizes = sizes.buffer_unordered(MAX_CONCURRENT_FILES);
        let count = |done: u64, of_file: u64| {
            let done = done + of_file;
            if let Some(progress) = &self.progress {
                progress.send_replace((done, Some(total)));
            }
            std::future::ready(Ok(done))
        };
        sizes.try_fold(0, count).await
    }

    /// Fetches one blob and returns its size.
    async fn fetch_one(
        &self,
        blobs: &Blobs,
        id: BlobId,
        progress: Option<watch::Sender<(u64, Option<u64>)>>,
    ) -> Result<u64, GetError> {
        // A blob that is evicted as soon as it completes is fetched again, but only once.
        for _ in 0..2 {
            if let BlobStatus::Complete { size } = blobs.status(&id) {
                if let Some(progress) = &progress {
                    progress.send_replace((size, Some(size)));
                }
                return Ok(size);
            }
            blobs.fetch(id, self.from.clone(), None, progress.clone()).await?;
        }
        match blobs.status(&id) {
            BlobStatus::Complete { size } => Ok(size),
            _ => Err(GetError::Store),
        }
    }
}

impl IntoFuture for GetBuilder {
    type Output = Result<u64, GetError>;
    type IntoFuture = pin::Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Waits until the blob is stored and synced, and returns its size in bytes. Cancelling stops
    /// the download unless another caller is waiting for it. Received data is retained.
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// An error fetching or reading a blob.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum GetError {
    /// No reachable peer provides the blob.
    #[error("no reachable peer provides blob {id}{}", describe(peers))]
    NoProviders {
        /// The blob.
        id: BlobId,
        /// The error for each provider that was tried.
        peers: Arc<Vec<(PeerId, ProviderError)>>,
    },
    /// The blob can't be written. The cause is logged.
    #[error("failed to store the blob: check the disk and the quota, then try again")]
    Store,
    /// The stored data can't be read.
    #[error("{0}")]
    File(String),
    /// The range is too large for a single read.
    #[error("read too large: {len} bytes, the limit is {MAX_READ}")]
    TooMuch {
        /// The number of bytes requested.
        len: u64,
    },
    /// No caller is waiting for the download any more.
    #[error("the download was cancelled")]
    Cancelled,
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
}

fn describe(peers: &[(PeerId, ProviderError)]) -> String {
    let mut text = String::new();
    for (peer, error) in peers.iter().take(3) {
        text.push_str(&format!("; {peer} {error}"));
    }
    text
}
