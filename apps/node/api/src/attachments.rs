//! API types for the files of spaces.

mod client;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A file of a space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attachment {
    /// The name: a relative path with `/` between its parts.
    pub name: String,
    /// The media type that the author gave.
    pub media_type: String,
    /// The content's BLAKE3 hash, in hexadecimal.
    pub id: String,
    /// The size in bytes.
    pub size: u64,
    /// Whether the whole content is on this node.
    pub is_local: bool,
    /// The ids of files that were put under this name concurrently, and that this one hides.
    pub conflicts: Vec<String>,
}

/// A page of a space's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AttachmentPage {
    /// The files, ordered by name.
    pub attachments: Vec<Attachment>,
    /// If there may be more, the `after` of the next page.
    pub next: Option<String>,
}
