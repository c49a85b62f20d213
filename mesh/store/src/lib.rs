//! Aether's storage: an embedded engine and small logs behind one interface, with group commit and
//! fault injection.
//!
//! The guarantees: a commit acknowledged as [`Durability::Synced`] survives a crash or power loss
//! intact. Reads see exactly the acknowledged commits. Data read from disk is verified, and a
//! mismatch is an error that identifies it. After a failed write or sync, nothing is acknowledged
//! until the store is reopened.
//!
//! In reading order:
//!
//! - [`Store`]: one data folder, opened by one process, with its [`Options`].
//! - [`Keyspace`]: a named, ordered map; [`Snapshot`] and [`Scan`] for consistent reads.
//! - [`Batch`], [`Durability`] and [`Ticket`]: writes and their acknowledgement.
//! - [`Log`]: a small append-only file, for actions that must never be repeated or forgotten.
//! - [`Segments`]: a log's earlier files, for large records that rows refer to.
//! - [`Store::erase`]: takes removed rows out of all files.
//! - [`Cut`]: everything at one moment, for backups.
//! - [`Marker`]: whether the folder is the one that the last run wrote, or may be an old copy.
//! - [`DamagedStore`]: recovery of data from a corrupted data folder.
//! - [`Faults`]: failed syncs, torn writes, lost tails, full disks and flipped bits, for tests.
//! - [`files`]: portable private files and atomic writes, for use outside a store.
//!
//! ```
//! use aether_store::{Batch, Durability, Options, Store};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let folder = tempfile::tempdir()?;
//! # let folder = folder.path().join("data");
//! let store = Store::open(&folder, Options::default())?;
//! let feeds = store.keyspace("feeds")?;
//! let tips = store.log("tips")?.log;
//!
//! let mut batch = Batch::new();
//! batch.put(&feeds, b"alice/1", b"hello").put(&feeds, b"alice/2", b"world").append(&tips, b"2");
//! store.commit(batch, Durability::Synced).wait()?;
//!
//! assert_eq!(feeds.get(b"alice/1")?.as_deref(), Some(&b"hello"[..]));
//! let (last, _) = feeds.prefix(b"alice/").next_back().unwrap()?;
//! assert_eq!(&*last, b"alice/2");
//!
//! drop((store, feeds, tips));
//! let store = Store::open(&folder, Options::default())?;
//! assert_eq!(store.log("tips")?.records, [b"2"]);
//! # Ok(())
//! # }
//! ```
//!
//! # Disk corruption
//!
//! A power loss never loses acknowledged data. Corruption can: a corrupt value, table or log is
//! reported by an error that identifies it. A clean shutdown records checksums of the engine's
//! journals and table manifests, and the next open reports any mismatch in the same way. After a
//! crash there are no such checksums, but each log and the journals have a note of how far they are
//! synced. Damage before that point is an error. Pages that are missing after it are an interrupted
//! write, which is cut off: see [`Store::trimmed`]. A few corrupt bytes in a manifest can then make
//! the engine silently lose tables, or abort the process. Data that must never be lost is therefore
//! also written to a log, and compared with the keyspaces on open.
//!
//! After an unclean shutdown, the logs and the end of the newest journal are rewritten before
//! anything depends on them, since a failed sync may have left them only in the page cache.
//!
//! A [`DamagedStore`] copies the surviving data of a corrupted folder to a new one. Values, table
//! blocks, journals and logs are verified on the way, so that only intact data is copied. Losses
//! are counted.
//!
//! # The engine
//!
//! The engine is [fjall], a log-structured merge tree (O'Neil et al., 1996). Keys are sorted
//! bytewise, and writes are atomic across keyspaces. A sync costs the same for a thousand batches
//! as for one, so a single thread groups them: see [`Stats`].
//!
//! The store itself schedules flushes and compactions, and throttles commits while they lag
//! (`throttle`, `compaction`). Under heavy writes, commits therefore wait for milliseconds, and
//! never indefinitely. Bulk writes can yield to other commits (`low_priority`). Open snapshots cost
//! disk space but little memory (`views`). A commit that takes a minute fails (`watchdog`).

mod batch;
mod close;
mod compaction;
mod cut;
mod damage;
mod dedicated_log;
mod engine;
mod erasure;
mod faults;
pub mod files;
mod folder;
mod inventory;
mod journal;
mod log;
mod low_priority;
mod marker;
mod migrations;
mod queue;
mod read;
mod recovery;
mod salvage;
mod segments;
mod store;
mod synced;
mod throttle;
mod ticket;
mod views;
mod watchdog;
mod writer;

pub use batch::{Batch, Durability, MAX_KEY, MAX_VALUE};
pub use close::CloseWaiter;
pub use cut::{Cut, FlushRequest, FlushRequests};
pub use erasure::EraseError;
pub use faults::Faults;
pub use folder::OpenError;
pub use log::{Log, LogError, MAX_RECORD, Opened};
pub use marker::Marker;
pub use read::{Keyspace, ReadError, Scan, Slice, Snapshot};
pub use recovery::{CopyError, CopyStats, DamagedStore};
pub use salvage::Salvage;
pub use segments::{Position, Segments};
pub use store::{KeyspaceError, Options, Store};
pub use ticket::Ticket;
pub use writer::{CommitError, Stats, Usage, WriteError};
