//! Reading the content of an attachment.

use std::{
    fmt,
    io::{self, Read},
    ops::Range,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use aether_mesh::{
    Blobs,
    blobs::{BlobStatus, MAX_READ},
};
use aether_store::files::AtomicFile;
use tokio_util::bytes::Bytes;

use super::{
    cipher::{self, CHUNK},
    disk::Lease,
    error::{AttachmentError, Result},
    files::{Files, fetch_error},
    record::Attachment,
};
use crate::replication::Space;

/// Number of encrypted chunks that are read at a time.
const CHUNKS_AT_A_TIME: u64 = 64;

/// The content of an attachment. Missing parts are fetched as they are read, and every byte is
/// verified. While this exists, the node neither evicts nor frees the file.
#[derive(Clone)]
pub struct AttachmentContent {
    file: Attachment,
    blobs: Blobs,
    lease: Arc<Lease>,
    files: Files,
    _space: Space,
}

impl fmt::Debug for AttachmentContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AttachmentContent").field("file", &self.file).finish_non_exhaustive()
    }
}

impl AttachmentContent {
    pub(super) async fn open(
        space: &Space,
        files: &Files,
        file: &Attachment,
        look_for: Duration,
    ) -> Result<Self> {
        let holder = files.find(file, look_for).await?;
        let (lease, blobs) = files.lease(file).await?;
        // Fetching any part proves the size.
        let first = blobs.get_range(file.id, 0..1, holder.into_iter().collect());
        first.await.map_err(|error| fetch_error(file, error))?;
        match blobs.status(&file.id) {
            BlobStatus::Complete { size } | BlobStatus::Partial { size, .. }
                if size == file.stored_size() => {}
            _ => return Err(file.unavailable()),
        }
        Ok(Self { file: file.clone(), blobs, lease, files: files.clone(), _space: space.clone() })
    }

    /// Reads a range of at most 64 MiB, which is cut off at the end of the file.
    ///
    /// # Errors
    /// The range is too long, no connected node has a missing part, or the disk fails.
    pub async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        let range = range.start..range.end.min(self.file.size);
        let Some(key) = &self.file.key else { return self.read_stored(range).await };
        if range.end.saturating_sub(range.start) > MAX_READ {
            return Err(AttachmentError::TooLarge(self.file.size));
        }
        let mut plain = Vec::new();
        let mut at = range.start;
        while at < range.end {
            let first = at / CHUNK;
            let chunks = first..range.end.div_ceil(CHUNK).min(first + CHUNKS_AT_A_TIME);
            let end = range.end.min(chunks.end * CHUNK);
            let stored = self.read_stored(cipher::stored_range(chunks, self.file.size)).await?;
            let key = key.clone();
            let opened = self.files.blocking(move |_| Ok(key.decrypt(first, &stored))).await?;
            let wanted = (at - first * CHUNK) as usize..(end - first * CHUNK) as usize;
            let part = opened.as_ref().and_then(|opened| opened.get(wanted));
            plain.extend_from_slice(
                part.ok_or_else(|| AttachmentError::Decrypt(self.file.name.clone()))?,
            );
            at = end;
        }
        Ok(plain.into())
    }

    async fn read_stored(&self, range: Range<u64>) -> Result<Bytes> {
        let read = async {
            let read = self.blobs.read(self.file.id, range).await;
            self.files.disk().refresh(&self.lease.folder, self.file.id);
            if read.is_err() {
                // It may have found damage.
                self.files.followed.sweep.notify_one();
            }
            read.map_err(|error| fetch_error(&self.file, error))
        };
        self.files.while_open(read).await
    }

    /// Fetches all missing parts. That is faster than fetching them read by read.
    ///
    /// # Errors
    /// No connected node has a missing part, or the disk fails.
    pub async fn fetch(&self) -> Result<()> {
        let fetch = async {
            self.blobs.get(self.file.id).await.map_err(|error| fetch_error(&self.file, error))?;
            self.files.disk().refresh(&self.lease.folder, self.file.id);
            Ok(())
        };
        self.files.while_open(fetch).await
    }

    /// Returns the content for a thread that may block.
    pub(crate) fn reader(&self) -> impl Read + Send + use<> {
        ContentReader { content: self.clone(), at: 0, ready: Bytes::new() }
    }

    /// Writes the content to a file, in bounded memory. An existing file is replaced atomically.
    ///
    /// # Errors
    /// As [`fetch`](Self::fetch).
    pub async fn save(&self, path: impl Into<PathBuf>) -> Result<()> {
        let path = path.into();
        self.fetch().await?;
        if self.file.key.is_some() {
            let mut content = self.reader();
            let mut write = move || {
                let mut file = AtomicFile::keeping_permissions(&path)?;
                io::copy(&mut content, &mut file)?;
                file.commit()
            };
            return self.files.blocking(move |_| write().map_err(AttachmentError::storage)).await;
        }
        let lease = self.lease.clone();
        let export = move |_: &Files| {
            let store = &lease.folder.store;
            store.export(&lease.id, &path, &mut |_| {}).map_err(AttachmentError::storage)
        };
        self.files.blocking(export).await
    }
}

struct ContentReader {
    content: AttachmentContent,
    at: u64,
    ready: Bytes,
}

impl Read for ContentReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.ready.is_empty() && self.at < self.content.file.size {
            let read = self.content.read(self.at..self.at + CHUNKS_AT_A_TIME * CHUNK);
            self.ready =
                self.content.files.node.runtime().block_on(read).map_err(io::Error::other)?;
            self.at += self.ready.len() as u64;
        }
        let len = buffer.len().min(self.ready.len());
        buffer[..len].copy_from_slice(&self.ready.split_to(len));
        Ok(len)
    }
}
