//! Requests from handles to the driver, and its replies and events.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Mutex, atomic::AtomicU64},
};

use aether_core::{PublicKey, Time};
use tokio::sync::{oneshot, watch};

use super::{
    EventSource, FeedTable, Member, OpenError, PartitionRequest, PresenceRequest, SpaceStore,
    Standing, Status, SyncError, SyncState, TaskSet,
    names::DocumentNames,
    proto::replica::{Offered, Replica, WriteError},
};
use crate::log::proto::{
    archive::Record,
    checkpoint::Survey,
    entry::Collection,
    id::{EntryId, FeedId, Position, SpaceId},
    map::Edit,
    space::{Genesis, Role},
};

/// A request from a handle to the driver.
#[derive(Debug)]
pub(crate) enum Request {
    /// Opens a space and adds it to the list, optionally as the control space of a map.
    Open {
        genesis: Genesis,
        is_map: bool,
        reply: oneshot::Sender<Result<SpaceShared, OpenError>>,
    },
    /// Returns those of these spaces and partitions that are open.
    Select {
        spaces: BTreeSet<SpaceId>,
        reply: oneshot::Sender<Vec<SpaceShared>>,
    },
    List {
        reply: oneshot::Sender<Vec<SpaceShared>>,
    },
    Edit {
        space: SpaceId,
        edits: Vec<Edit>,
        reply: oneshot::Sender<Result<Written, WriteFailed>>,
    },
    /// Returns the feed to which document changes are written.
    Writer {
        space: SpaceId,
        reply: oneshot::Sender<Option<Writer>>,
    },
    /// Appends document changes as the next entry of a feed, if that is still the local feed.
    Append {
        space: SpaceId,
        document: Collection,
        feed: FeedId,
        ops: Vec<Vec<u8>>,
        /// Operations on the directory, which join the entry if they fit.
        listing: Vec<(Collection, Vec<u8>)>,
        reply: Reply,
    },
    /// Saves a document's snapshot file, unless `writer` is out of date because the local feed
    /// changed or collections were rebuilt.
    SaveFile {
        space: SpaceId,
        document: Collection,
        file: Vec<u8>,
        writer: Writer,
    },
    /// Reports that a document is near a limit.
    NearLimit {
        space: SpaceId,
        usage: super::proto::replica::Usage,
    },
    /// Lets a replica write something other than an edit.
    Write {
        space: SpaceId,
        write: Job,
        reply: Reply,
    },
    /// Runs a job that writes nothing. It is dropped if the space isn't open.
    Visit {
        space: SpaceId,
        visit: Job,
    },
    /// Sets the bytes of entries that this node holds for each space as a keeper.
    KeeperQuota(u64),
    /// Asks whether entries with several operations may be discarded.
    AdmitCompaction {
        space: SpaceId,
        reply: oneshot::Sender<bool>,
    },
    Presence {
        space: SpaceId,
        request: PresenceRequest,
    },
    Members {
        space: SpaceId,
        reply: oneshot::Sender<Option<Vec<Member>>>,
    },
    /// Returns a member's role.
    Role {
        space: SpaceId,
        member: PublicKey,
        reply: oneshot::Sender<Option<Role>>,
    },
    /// Returns this node's role.
    OwnRole {
        space: SpaceId,
        reply: oneshot::Sender<Option<Role>>,
    },
    Status {
        space: SpaceId,
        reply: oneshot::Sender<Option<Status>>,
    },
    SyncState {
        space: SpaceId,
        reply: oneshot::Sender<Option<SyncState>>,
    },
    /// Returns a watch of the space's standing, which is up to date.
    Standing {
        space: SpaceId,
        reply: oneshot::Sender<Option<watch::Receiver<Standing>>>,
    },
    /// Waits until this many peers hold the local writes.
    Synced {
        space: SpaceId,
        nodes: usize,
        reply: oneshot::Sender<Result<(), SyncError>>,
    },
    /// Links to this many replicas of a large space, and to the named ones, for a minute.
    Seek {
        space: SpaceId,
        partners: usize,
        named: Vec<PublicKey>,
    },
    /// Names the devices and keepers of the people for whom this node has a space.
    Kin {
        space: SpaceId,
        nodes: BTreeSet<PublicKey>,
    },
    /// Imports archive records, in order.
    Offer {
        space: SpaceId,
        records: Vec<Record>,
        reply: oneshot::Sender<Result<Offered, WriteFailed>>,
    },
    /// Closes a space and, with `deletes`, deletes it.
    Leave {
        space: SpaceId,
        deletes: bool,
        reply: oneshot::Sender<Result<(), OpenError>>,
    },
    /// Opens a space that was closed.
    Reopen {
        space: SpaceId,
        reply: oneshot::Sender<Result<SpaceShared, OpenError>>,
    },
    /// Lists the closed spaces.
    ListClosed {
        reply: oneshot::Sender<Vec<Genesis>>,
    },
    /// A request from a partitioned map.
    Partition(PartitionRequest),
}

type JobFn = dyn FnOnce(&mut Replica<SpaceStore>, Time, u64) + Send;

/// Work on a replica, which gets the time and a write's token. No other input comes in between, so
/// it can decide by the state that it changes.
pub(crate) struct Job(pub(super) Box<JobFn>);

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Job")
    }
}

impl Request {
    /// Whether a stopping document task may need this request to flush its pending edits.
    pub(super) const fn is_document_flush(&self) -> bool {
        matches!(self, Self::Writer { .. } | Self::Append { .. } | Self::SaveFile { .. })
    }
}

/// The feed that document changes are written to, and a counter that changes whenever the set of
/// effective entries does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Writer {
    /// The feed that local entries are appended to.
    pub(crate) feed: FeedId,
    /// Number of times collections were rebuilt.
    pub(crate) rebuilt: u64,
}

/// The state that a space's handles need for reading.
#[derive(Clone, Debug)]
pub(crate) struct SpaceShared {
    pub(crate) genesis: Genesis,
    /// Whether this is the control space of a partitioned map.
    pub(crate) is_map: bool,
    pub(crate) storage: SpaceStore,
    pub(crate) feeds: FeedTable,
    pub(crate) events: EventSource<SpaceEvent>,
    pub(crate) documents: TaskSet<Collection>,
    pub(crate) names: Arc<Mutex<DocumentNames>>,
    /// The last survey that a user has asked for, of a space too small to have others.
    pub(crate) small_survey: Arc<Mutex<Option<Survey>>>,
    /// See [`Space::epoch`](super::Space::epoch).
    pub(crate) epoch: Arc<AtomicU64>,
}

/// The result of a write: its last entry, or `None` if nothing had to be written.
pub(crate) type Written = Option<EntryId>;

/// An error writing to a space.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WriteFailed {
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed,
    /// The space was closed or deleted on this node.
    #[error("the space was closed on this node: reopen or rejoin it")]
    Left,
    /// The space refused the write.
    #[error(transparent)]
    Refused(#[from] WriteError),
    /// The disk is full, or nearly. Nothing was written.
    #[error("the disk is nearly full: free some space and retry the write")]
    DiskFull,
    /// This node's disk turned out to be an old copy, so the node writes to a new feed from now on.
    /// The refused change depends on entries that other nodes don't have.
    #[error(
        "this node's disk is missing some of its own earlier writes, which peers have (restored \
         from a backup?); retry the write"
    )]
    Outrun,
}

/// An event for the readers of a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpaceEvent {
    /// Everything up to this position is synced and readable.
    Synced(Position),
    /// Collections were rebuilt because an author forked.
    Rebuilt,
    /// The space was closed or deleted, and can no longer be read.
    Left,
}

/// The reply channel of a write.
pub(super) type Reply = oneshot::Sender<Result<Written, WriteFailed>>;
