//! Errors of the blob store.

use std::{io, ops::Range, path::PathBuf};

use super::collection::CollectionError;

/// An I/O error on a file or folder.
#[derive(Debug, thiserror::Error)]
#[error("failed to access {}{}", path.display(), hint(source))]
pub struct FileError {
    /// The affected file or folder.
    pub path: PathBuf,
    /// The underlying error.
    #[source]
    pub source: io::Error,
}

impl FileError {
    pub(super) fn at(path: PathBuf) -> impl FnOnce(io::Error) -> Self {
        move |source| Self { path, source }
    }
}

fn hint(source: &io::Error) -> &'static str {
    match source.kind() {
        io::ErrorKind::PermissionDenied => ": give this user read and write permission",
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            ": the disk is full, free some space and try again; no stored data was lost"
        }
        io::ErrorKind::FileTooLarge => ": the file is too large for this file system",
        _ => "",
    }
}

/// The quota would be exceeded even after evicting everything possible. Nothing was evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "blob quota exceeded: {needed} more bytes needed, but {pinned} of the {quota} bytes allowed \
     are pinned or in use; raise the quota, or unpin some blobs"
)]
pub struct QuotaExceeded {
    /// The disk space requested, in bytes.
    pub needed: u64,
    /// The quota, in bytes.
    pub quota: u64,
    /// Bytes that can't be evicted: pinned, in use, or being written.
    pub pinned: u64,
}

/// An error opening a store.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Another store has the folder open, in this process or another.
    #[error(
        "blob store {} is already in use: stop the other process, or choose another folder",
        path.display()
    )]
    Locked {
        /// The folder.
        path: PathBuf,
    },
    /// The folder contains unrelated files. Nothing was modified.
    #[error(
        "{} is not empty and is not an Aether blob store: choose an empty or new folder",
        path.display()
    )]
    Foreign {
        /// The folder.
        path: PathBuf,
    },
    /// A newer release wrote the folder, or its version, which no checksum covers, is damaged.
    /// Nothing was modified.
    #[error(
        "{} has unsupported format version {version}: upgrade to a newer release; if none has \
         used this folder, its file FORMAT is damaged: empty that file, and start again",
        path.display()
    )]
    Newer {
        /// The folder.
        path: PathBuf,
        /// The folder's format version.
        version: u32,
    },
    /// An I/O error.
    #[error(transparent)]
    File(#[from] FileError),
}

/// An error adding content. Nothing is retained, except the files of a folder that were added
/// before the error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AddError {
    /// The quota would be exceeded.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    /// An I/O error on the store's own files or on the file being added.
    #[error(transparent)]
    File(#[from] FileError),
    /// The reader failed.
    #[error("failed to read the content")]
    Read(#[source] io::Error),
    /// The content exceeds [`MAX_SIZE`](super::MAX_SIZE).
    #[error("the content is larger than 1 EiB")]
    TooLarge,
    /// A path is neither a file nor a folder, for example a symbolic link.
    #[error(
        "{} is not a regular file or folder: leave it out, or replace it with a copy of its \
         content",
        path.display()
    )]
    Kind {
        /// The offending path.
        path: PathBuf,
    },
    /// The folder can't be represented as a collection.
    #[error(transparent)]
    Collection(#[from] CollectionError),
}

/// An error starting a download.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BeginError {
    /// A blob of this size would exceed the quota.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    /// The size exceeds [`MAX_SIZE`](super::MAX_SIZE).
    #[error("a blob of {size} bytes is too large")]
    TooLarge {
        /// The claimed size.
        size: u64,
    },
    /// The blob is already stored, completely or partially, with a different size. If the stored
    /// size is unverified, call [`BlobStore::prove`](super::BlobStore::prove) to replace it with
    /// the new one.
    #[error("size mismatch: the blob is already stored with a size of {size} bytes")]
    OtherSize {
        /// The stored size.
        size: u64,
        /// Whether the stored size is verified.
        proved: bool,
    },
    /// An I/O error.
    #[error(transparent)]
    File(#[from] FileError),
}

/// An error storing Bao-encoded data. Part of the data may have been stored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// The data isn't part of the blob, or the claimed size is wrong. Nothing from that point on
    /// was stored. If the size is already verified, the sender is at fault.
    #[error("received data does not match the blob's hash in chunk groups {groups:?}")]
    Wrong {
        /// The groups that failed verification: a single group, or the whole subtree below an
        /// invalid hash pair.
        groups: Range<u64>,
    },
    /// The encoding continues past the end of the range.
    #[error("{excess} unexpected bytes after the end of the encoded range")]
    TooLong {
        /// The number of trailing bytes.
        excess: usize,
    },
    /// The encoding ended early. The groups before that point are stored.
    #[error("the encoded range is truncated")]
    TooShort,
    /// The blob turned out to have a different size. Restart the download.
    #[error("the blob's verified size differs from the claimed size: restart the download")]
    Superseded,
    /// The quota would be exceeded.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    /// An I/O error. Previously stored data is not lost.
    #[error(transparent)]
    File(#[from] FileError),
}

/// An error proving a blob's size.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProveError {
    /// The size or its proof is invalid, and the sender is at fault.
    #[error("invalid proof for a blob size of {size} bytes")]
    Wrong {
        /// The claimed size.
        size: u64,
    },
    /// The proof is valid but can't be stored.
    #[error(transparent)]
    Write(WriteError),
}

/// An error reading content.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// No part of the blob is stored.
    #[error("blob not found locally: fetch it first")]
    Absent,
    /// Part of the requested range is missing.
    #[error("chunk groups {groups:?} not found locally: fetch them first")]
    Missing {
        /// The first range of missing chunk groups.
        groups: Range<u64>,
    },
    /// The data on disk was corrupt and has been dropped. Fetch it again.
    #[error("chunk groups {groups:?} were corrupt on disk and have been dropped: fetch them again")]
    Damaged {
        /// The dropped groups: a single group, or the whole subtree below a damaged hash pair.
        groups: Range<u64>,
    },
    /// The range is beyond the end of the blob.
    #[error("range out of bounds: the blob has only {size} bytes")]
    OutOfRange {
        /// The blob's size, which may not be verified yet.
        size: u64,
    },
    /// An I/O error.
    #[error(transparent)]
    File(#[from] FileError),
}

impl From<ReadError> for io::Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::File(error) => Self::new(error.source.kind(), error),
            ReadError::Damaged { .. } => Self::new(io::ErrorKind::InvalidData, error),
            error => Self::new(io::ErrorKind::NotFound, error),
        }
    }
}

/// An error removing a blob.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemoveError {
    /// The blob isn't stored.
    #[error("blob not found locally")]
    Absent,
    /// The blob is pinned, directly or through a collection.
    #[error(
        "the blob is pinned, directly or through a collection: unpin it first, or remove the \
         folder that it was added with"
    )]
    Pinned,
    /// The blob is being read, written or served.
    #[error("the blob is in use: try again later")]
    InUse,
    /// An I/O error.
    #[error(transparent)]
    File(#[from] FileError),
}

/// An error setting or removing a pin.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PinError {
    /// The pin's name is invalid.
    #[error("invalid pin name: expected 1 to 64 characters from a-z, 0-9, '_' and '-'")]
    Name,
    /// The blob was to be pinned as a collection, but isn't one.
    #[error("the blob is not a collection: pin it as a single blob")]
    NotACollection(#[source] CollectionError),
    /// The blob was to be pinned as a collection, but can't be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// An I/O error.
    #[error(transparent)]
    File(#[from] FileError),
}

/// An error exporting a blob. The target is left unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The content can't be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A file of the collection can't be read.
    #[error("failed to export collection entry {name:?}")]
    Entry {
        /// The file's name.
        name: String,
        /// The underlying error.
        #[source]
        source: ReadError,
    },
    /// The blob isn't a collection.
    #[error("the blob is not a collection")]
    Collection(#[from] CollectionError),
    /// The target already exists.
    #[error("{} already exists: choose another name", path.display())]
    Exists {
        /// The target.
        path: PathBuf,
    },
    /// An I/O error.
    #[error(transparent)]
    File(#[from] FileError),
}
