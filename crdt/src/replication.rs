//! Replication: the replicas of a node's spaces, the driver that stores and syncs them, and the
//! `Space` handle through which collections access a replica.

#[cfg(feature = "net")]
mod changed;
#[cfg(feature = "net")]
mod deflate;
#[cfg(feature = "net")]
mod errand;
#[cfg(feature = "net")]
mod error;
#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod inbound;
#[cfg(feature = "net")]
mod link;
#[cfg(feature = "net")]
mod links;
#[cfg(feature = "net")]
mod names;
#[cfg(feature = "net")]
mod outbox;
#[cfg(feature = "net")]
mod pack;
pub(crate) mod proto;
#[cfg(feature = "net")]
mod request;
#[cfg(feature = "net")]
mod space;
#[cfg(feature = "net")]
mod standing;
#[cfg(feature = "net")]
mod status;
#[cfg(feature = "net")]
mod storage;
#[cfg(feature = "net")]
mod task;
#[cfg(feature = "net")]
mod task_set;
#[cfg(feature = "net")]
mod ticket;
#[cfg(feature = "net")]
mod unlisted;

#[cfg(feature = "net")]
pub(crate) use self::{
    changed::ChangedSpaces,
    errand::Errand,
    handle::{DriverHandle, LOAD_BUDGET_MIB},
    link::tag,
    request::{Request, SpaceEvent, SpaceShared, Writer, Written},
    storage::{FeedTable, SpaceSnapshot, SpaceStore},
    task::{PartitionRequest, PresenceRequest, owner_key, subject_of, wall},
    task_set::{EventSource, TaskSet},
    ticket::TicketInvite,
};
#[cfg(feature = "net")]
pub use self::{
    error::OpenError,
    inbound::serve_streams,
    proto::replica::{SyncError, SyncPeer},
    request::WriteFailed,
    space::{ChangeAccessError, Space},
    standing::{Problem, ProblemKind, Standing, StandingWatch},
    status::{FeedTip, Member, Status, SyncState},
    task::{REPAIRED, RepairError, RepairProgress, Repaired, StartError, repair_spaces},
    ticket::{Ticket, TicketError, TicketMesh},
};
