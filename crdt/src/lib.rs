//! Replicated state that converges even if replicas work offline and some writers are Byzantine.
//!
//! A [`Space`] holds documents, maps, sets, counters and registers. Every node with the space has a
//! full replica, writes without coordination, and receives others' writes as soon as it connects to
//! a node that has them.
//!
//! ```
//! # #[cfg(feature = "net")]
//! # mod doctest {
//! use aether_crdt::Spaces;
//! use aether_mesh::{Node, Preset};
//!
//! # pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::builder(Preset::Local).mesh("crdt-example").spawn().await?;
//! let spaces = Spaces::open(&node).await?;
//! let space = spaces.create("guests").await?;
//! println!("join with {}", space.ticket().await?);
//!
//! let ages = space.map::<String, u32>("ages").borrowed();
//! ages.put("ada", &36).await?;
//! assert_eq!(ages.get("ada")?, Some(36));
//! # Ok(())
//! # }
//! # }
//! # #[cfg(feature = "net")]
//! # tokio::runtime::Runtime::new().unwrap().block_on(doctest::main()).unwrap();
//! ```
//!
//! In reading order:
//!
//! - [`Spaces`], [`Space`] and [`Ticket`]: create or join a space.
//!   [`Space::export`] and [`Spaces::import`]: back it up or move it.
//! - [`Map`], [`Set`], [`Counter`], [`Register`]: read and write. [`Watch`]: subscribe to changes.
//! - [`Document`]: edit collaboratively. [`Edit`](document::Edit) and
//!   [`View`](document::View) write and read a document; [`Patches`] reports changes.
//!   [`Document::update`] is for your own types. A [`Draft`] is a branch that is private until it
//!   is merged, and [`Document::renew`] continues a document without its history.
//!   [`Document::replace_text`] merges a text that was edited outside the document.
//! - [`Space::contents`] and [`Space::watch_contents`]: list and watch all maps and documents.
//! - [`Attachments`]: files that follow to the replicas, and to nobody else.
//! - [`Mode::Private`] and [`People`]: encrypted spaces, keepers, devices and recovery.
//! - [`Presence`]: the peers that are online, and their [cursors](Cursor).
//! - [`PartitionedMap`], [`Partitioning`], [`Level`]: a map that is sharded across the members of a
//!   space.
//!
//! A space's [`Mode`], fixed at creation, determines who may read and write: by default only
//! members with a [`Role`], which the creator's ticket or a [grant](Space::grant) gives, and in an
//! open space everyone with its ticket. [`Space::remove`] revokes a role. All replicas evaluate
//! grants and removals identically, in whatever order they receive them. Any writer can fill the
//! disks of all other nodes, so give write access, or a ticket, only to those you trust with that.
//!
//! Overwritten and removed values go at the next [checkpoint](Space::checkpoint), which an owner's
//! node makes by itself. A [compaction](Space::compact) erases them from the disks at once.
//!
//! # Debug builds
//!
//! Without optimization and with its debug assertions, Automerge edits text over 20 times slower,
//! and slows down as the text grows. Cargo ignores the profiles of dependencies, so add this to the
//! `Cargo.toml` at the root of your workspace:
//!
//! ```toml
//! [profile.dev.package.automerge]
//! debug-assertions = false
//! opt-level = 2
//!
//! [profile.dev.package.hexane]
//! debug-assertions = false
//! opt-level = 2
//! ```
//!
//! # Source layout
//!
//! A module imports only from modules in earlier rows of the table. Each feature's pure logic and
//! formats are in its `proto` module, which builds without the cargo feature `net`.
//!
//! | module | job |
//! |---|---|
//! | `log` | entries and their operations, feeds, access control, the entry store |
//! | `migrations` | converting stored data to the current formats, at opening |
//! | `replication` | replicas, anti-entropy, the driver and the handle to a space |
//! | `maps` | typed maps, sets, counters and registers, and watching them |
//! | `attachments` | files that belong to a space |
//! | `documents` | Automerge documents: edits, text merges, undo, drafts and snapshots |
//! | `presence` | ephemeral state of online peers, and cursors |
//! | `partitioned` | maps that are sharded across members |
//! | `people` | people, their devices and keepers, invites, and changes of members |
//! | `spaces` | creating, joining, closing, exporting and compacting spaces, and their trash |
//! | `testing` | devices in one process, for applications' tests |
//! | `document` | re-exports of the types that read and edit a document |
//! | `types` | re-exports of the ids, times and error causes that signatures name |
//! | `proto` | re-exports of the pure protocols, for simulations and Aether's other crates; not stable |

mod attachments;
pub mod document;
mod documents;
mod log;
#[cfg(feature = "net")]
mod maps;
mod migrations;
mod partitioned;
mod people;
mod presence;
#[doc(hidden)]
pub mod proto;
mod replication;
#[cfg(feature = "net")]
mod spaces;
#[cfg(feature = "net")]
pub mod testing;
pub mod types;

#[cfg(feature = "net")]
pub use self::{
    attachments::{
        Attachment, AttachmentConfig, AttachmentContent, AttachmentError, AttachmentStatus,
        Attachments,
    },
    documents::{
        Authorship, ChangeError, Contents, ContentsEvent, ContentsWatch, CopyError, Document,
        DocumentError, Draft, MergeError, Missed, PatchEvent, Patches, Revision,
    },
    log::proto::{
        id::{Position, SpaceId},
        space::{Genesis, Mode, Role},
    },
    maps::{
        AsKey, Author, Changed, Counter, Key, LookupError, Map, MapBatch, Register, Set,
        UpdateError, Watch, WriteError,
    },
    partitioned::{
        CopyState, ParseCursorError, PartitionCopy, PartitionError, PartitionMember,
        PartitionStatus, PartitionedMap, ScanCursor, ScanPage,
        proto::{Level, Partitioning, PartitioningError},
    },
    people::{
        Invite, Participant, People, PeopleError, Person, PersonName, PersonNode, PersonSpace,
        SpaceReport, Words, WordsError, proto::NodeKind,
    },
    presence::{
        Cursor, CursorPosition, Presence, PresenceChanges, PresenceError, PresenceEvent, Present,
    },
    replication::{
        ChangeAccessError, FeedTip, Member, OpenError, Problem, ProblemKind, REPAIRED, RepairError,
        RepairProgress, Repaired, Space, Standing, StandingWatch, StartError, Status, SyncError,
        SyncPeer, SyncState, Ticket, TicketError, TicketMesh, WriteFailed, repair_spaces,
    },
    spaces::{
        ClosedSpace, CompactError, CompactProgress, Compacted, CopySpaceError, ExportError,
        ExportProgress, Footprint, ImportError, Imported, Restored, Spaces, Trash, TrashError,
        TrashItem, TrashKind,
    },
};
#[cfg(feature = "net")]
#[doc(hidden)]
pub use self::{
    documents::{ChangeBatch, ChangeBatches, Lane, LaneError, LastingLane},
    maps::{OwnFeeds, RecentWrites},
    replication::serve_streams,
};
