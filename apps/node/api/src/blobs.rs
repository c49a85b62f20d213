//! API types for blobs.

pub(crate) mod client;

use serde::{Deserialize, Serialize};
use utoipa::{
    ToSchema,
    openapi::schema::{Array, KnownFormat, ObjectBuilder, SchemaFormat, Type},
};

/// The blobs stored on the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlobsHeld {
    /// Disk space used, in bytes.
    pub used: u64,
    /// Disk quota, in bytes.
    pub quota: u64,
    /// The blobs, ordered by id.
    pub blobs: Vec<Blob>,
}

/// A complete or partial blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Blob {
    /// The BLAKE3 hash of the content.
    pub id: String,
    /// Size in bytes.
    pub size: u64,
    /// Bytes stored on this node.
    pub held: u64,
    /// Whether the blob is complete.
    pub is_whole: bool,
    /// Approximate disk usage, in bytes.
    pub on_disk: u64,
    /// Whether the blob is pinned, directly or through a collection.
    pub kept: bool,
    /// Names of the pins placed directly on this blob.
    pub pins: Vec<String>,
}

/// A blob that was added or fetched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlobAdded {
    /// The BLAKE3 hash of the content, or of a folder's collection.
    pub id: String,
    /// Size in bytes. For a collection that was added or fetched with its files, the total size.
    pub size: u64,
    /// Number of files added from a folder or fetched with a collection; otherwise 1.
    pub files: u64,
}

/// The result of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlobUploaded {
    /// The BLAKE3 hash of the content, or of the collection if there were several files.
    pub id: String,
    /// Size in bytes.
    pub size: u64,
    /// Number of files uploaded.
    pub files: u64,
    /// The individual files in upload order, if there were several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub content: Vec<BlobFile>,
}

/// A file of a multi-file upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlobFile {
    /// The file name.
    pub name: String,
    /// The BLAKE3 hash of the content.
    pub id: String,
    /// Size in bytes.
    pub size: u64,
}

/// A multipart form with files. Field names are ignored.
#[derive(Debug, ToSchema)]
#[expect(dead_code, reason = "it describes what is read as it comes")]
pub struct BlobForm {
    /// The files, each with its name.
    #[schema(schema_with = files)]
    file: Vec<Vec<u8>>,
}

fn files() -> Array {
    let octets = SchemaFormat::KnownFormat(KnownFormat::Binary);
    Array::new(ObjectBuilder::new().schema_type(Type::String).format(Some(octets)))
}

/// Options for pinning a blob.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BlobPin {
    /// Treat the blob as a collection and pin its files too.
    pub content: bool,
}

/// Progress of adding or fetching a blob. Each variant is sent as a server-sent event named after
/// the variant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum BlobEvent {
    /// A progress update.
    Progress {
        /// Bytes so far.
        done: u64,
        /// Total bytes, once the size has been verified.
        of: Option<u64>,
    },
    /// The blob is complete and synced to disk.
    Added(BlobAdded),
    /// The operation failed.
    Failed {
        /// The error message.
        error: String,
    },
}

impl BlobEvent {
    /// Returns the event's name.
    #[doc(hidden)]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Progress { .. } => "progress",
            Self::Added(_) => "added",
            Self::Failed { .. } => "failed",
        }
    }
}
