//! Blobs: content of any size, addressed by its BLAKE3 hash and fetched from any holder.
//!
//! - [`Blobs`]: the handle to a node's blobs: add, get, read, export, pin.
//! - [`BlobStore`]: the on-disk store and its rules. It also works without a node.
//! - [`PrivateBlobs`]: a further store, which only chosen peers can fetch from.
//!
//! A single driver task tracks the blobs being served and searched for. Each download runs the
//! [`proto::fetch`] protocol in its own task, and each stream has a task at both ends. Disk I/O and
//! hashing run on blocking threads.
//!
//! Using the store on its own:
//!
//! ```
//! # #[cfg(feature = "net")]
//! use aether_mesh::blobs::{BlobStore, Options, PinScope, groups};
//!
//! # #[cfg(not(feature = "net"))]
//! # fn main() {}
//! # #[cfg(feature = "net")]
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let alice = BlobStore::temporary(Options::default())?;
//! let added = alice.add_bytes(&[7; 100_000])?;
//! alice.pin(added.id(), "example", PinScope::Blob)?;
//!
//! let bob = BlobStore::temporary(Options::default())?;
//! let download = bob.begin(added.id(), added.size())?;
//! for span in download.missing() {
//!     let mut from = alice.encode(&added.id(), span.clone())?;
//!     let mut to = download.writer(span)?;
//!     while let Some(piece) = from.next_piece()? {
//!         to.push(&piece)?;
//!     }
//!     to.finish()?;
//! }
//! assert!(download.is_complete());
//! assert_eq!(groups(100_000), 7);
//!
//! let mut end = [0; 10];
//! assert_eq!(bob.read_at(&added.id(), 99_995, &mut end)?, 5);
//! # Ok(())
//! # }
//! ```

#[doc(hidden)]
pub mod proto;

#[cfg(feature = "net")]
mod config;
#[cfg(feature = "net")]
mod download;
#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod metrics;
#[cfg(feature = "net")]
mod private;
#[cfg(feature = "net")]
mod provider;
#[cfg(feature = "net")]
mod pulls;
#[cfg(feature = "net")]
mod serving;
#[cfg(feature = "net")]
mod store;
#[cfg(feature = "net")]
mod task;

#[cfg(feature = "net")]
pub use self::{
    config::Config,
    handle::{Blobs, GetBuilder, GetError, MAX_READ},
    private::{Circle, PrivateBlobs},
    store::{
        ADDED_PIN, AddError, Added, BeginError, BlobInfo, BlobStatus, BlobStore, Collection,
        CollectionError, Download, Encoder, Entry, Eviction, ExportError, FileError, FinishedBlob,
        GROUP, MAX_SIZE, NewBlob, OpenError, Options, Pin, PinError, PinScope, Progress,
        ProveError, QuotaExceeded, ReadError, Reader, RemoveError, WriteError, Writer, encoded_len,
        groups,
    },
};
#[cfg(feature = "net")]
pub(crate) use self::{
    pulls::{PULL_TIMEOUT, PullWaiter},
    task::{BlobsDriver, BlobsEvent, Request},
};
