//! Reading the content of an attachment.

use std::{fmt, ops::Range, path::PathBuf, sync::Arc, time::Duration};

use aether_mesh::{Blobs, blobs::BlobStatus};
use tokio_util::bytes::Bytes;

use super::{
    disk::Lease,
    error::{AttachmentError, Result},
    files::{Files, fetch_error},
    record::Attachment,
};
use crate::replication::Space;

/// The content of an attachment. Missing parts are fetched as they are read, and every byte is
/// verified. While this exists, the node neither evicts nor frees the file.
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
                if size == file.size => {}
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

    /// Writes the content to a file, in bounded memory. An existing file is replaced atomically.
    ///
    /// # Errors
    /// As [`fetch`](Self::fetch).
    pub async fn save(&self, path: impl Into<PathBuf>) -> Result<()> {
        let path = path.into();
        self.fetch().await?;
        let lease = self.lease.clone();
        let export = move |_: &Files| {
            let store = &lease.folder.store;
            store.export(&lease.id, &path, &mut |_| {}).map_err(AttachmentError::storage)
        };
        self.files.blocking(export).await
    }
}
