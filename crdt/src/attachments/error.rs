//! The error of operations on attachments.

use std::{error::Error, io};

use aether_store::ReadError;

use super::proto::{MAX_MEDIA_TYPE, MAX_NAME, ledger::Full};
use crate::replication::WriteFailed;

pub(super) type Result<T> = std::result::Result<T, AttachmentError>;

/// An error adding, reading or removing an attachment.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AttachmentError {
    /// The name is invalid.
    #[error(
        "invalid attachment name {0:?}: expected a relative path such as \"trips/rome.jpg\", of at \
         most {MAX_NAME} bytes, without control characters, backslashes, or the parts . and .."
    )]
    Name(String),
    /// The media type is invalid.
    #[error(
        "invalid media type {0:?}: expected one such as \"image/jpeg\", of at most \
         {MAX_MEDIA_TYPE} bytes"
    )]
    MediaType(String),
    /// No attachment has this name.
    #[error("attachment {0:?} not found on this node")]
    NotFound(String),
    /// No connected node sent content with the attachment's id and size.
    #[error(
        "no connected node provides the content of attachment {0:?}: start a node that has it, \
         check that this node may still read the space, or add the file again"
    )]
    Unavailable(String),
    /// The content would be lost if this node released it.
    #[error("no other connected node keeps attachment {0:?}: wait until one has fetched it")]
    LastCopy(String),
    /// The node would fetch a released file again at once.
    #[error("this node keeps all attachments: set attachments.on_demand to release some")]
    KeepsAll,
    /// The file doesn't fit in a quota.
    #[error(
        "the file doesn't fit in attachments.{setting}, of whose {quota} bytes {used} are taken: \
         raise it, or remove or release some attachments"
    )]
    #[non_exhaustive]
    Quota {
        /// `quota` or `space_quota`.
        setting: &'static str,
        /// The quota in bytes.
        quota: u64,
        /// The bytes of other files that can't be evicted.
        used: u64,
    },
    /// The file, of this many bytes, is too large to be returned in one piece.
    #[error("the attachment has {0} bytes, and one read returns at most 64 MiB: use `open`")]
    TooLarge(u64),
    /// The content doesn't open with the key that its author gave.
    #[error("attachment {0:?} can't be decrypted: its author has to add it again")]
    Decrypt(String),
    /// The reader of the content failed.
    #[error("failed to read the file's content")]
    Source(#[source] io::Error),
    /// The node's disk can't be read or written.
    #[error("failed to read or write an attachment")]
    Storage(#[source] Box<dyn Error + Send + Sync>),
    /// The space refused the write or was closed, the disk is full, or the node has stopped.
    #[error(transparent)]
    Space(#[from] WriteFailed),
}

impl AttachmentError {
    pub(super) fn storage(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Storage(error.into())
    }

    pub(super) const fn full(Full { setting, quota, fixed }: Full) -> Self {
        Self::Quota { setting, quota, used: fixed }
    }

    /// Returns the message with its causes.
    pub(super) fn describe(&self) -> String {
        let causes = std::iter::successors(self.source(), |&cause| cause.source());
        causes.fold(self.to_string(), |text, cause| format!("{text}: {cause}"))
    }
}

impl From<ReadError> for AttachmentError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Closed { .. } => WriteFailed::Left.into(),
            error => Self::storage(error),
        }
    }
}
