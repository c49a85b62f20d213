//! Attachments: files that belong to a space.
//!
//! 1. **Names are a map** of the space, so they are signed, merged and voided like any other value,
//!    and replicate with the space. See `record`.
//! 2. **Each space has its own blob store**, apart from the node's. An id means nothing outside its
//!    space, and what serves the node's blobs can't reach a file. See `disk`.
//! 3. **Ids and content go only to peers that may read the space.** See `members` and `serving`.
//! 4. **Content is durable before its name is written, and is deleted after its last name is
//!    gone.** A kill in between leaves a file without a name, which the next start deletes.
//! 5. **A private space stores and sends ciphertext**, and lists it for keepers. See `cipher` and
//!    `mirror`.
//!
//! A space without files costs one sleeping task. A space whose files are all here sends nothing.

pub mod proto;

#[cfg(feature = "net")]
mod archive;
#[cfg(feature = "net")]
mod cipher;
#[cfg(feature = "net")]
mod content;
#[cfg(feature = "net")]
mod deleted;
#[cfg(feature = "net")]
mod disk;
#[cfg(feature = "net")]
mod error;
#[cfg(feature = "net")]
mod files;
#[cfg(feature = "net")]
mod follower;
#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod holders;
#[cfg(feature = "net")]
mod members;
#[cfg(feature = "net")]
mod mirror;
#[cfg(feature = "net")]
mod record;
#[cfg(feature = "net")]
mod service;
#[cfg(feature = "net")]
mod serving;

#[cfg(feature = "net")]
pub(crate) use self::{
    archive::{FileImport, export_files},
    record::MAP as NAMES_MAP,
    service::Service,
};
#[cfg(feature = "net")]
pub use self::{
    content::AttachmentContent, error::AttachmentError, files::AttachmentStatus,
    handle::Attachments, record::Attachment, service::AttachmentConfig,
};
