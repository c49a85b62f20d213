//! Partitioned maps: maps that are sharded across members, with one space per partition.

#[cfg(feature = "net")]
mod error;
#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod members;
#[cfg(feature = "net")]
mod open_map;
#[cfg(feature = "net")]
mod owner_key;
pub mod proto;
#[cfg(feature = "net")]
mod registry;
#[cfg(feature = "net")]
mod scan;
#[cfg(feature = "net")]
mod service;
#[cfg(feature = "net")]
mod task;

#[cfg(feature = "net")]
pub use self::{
    error::PartitionError,
    handle::PartitionedMap,
    members::{CopyState, PartitionCopy, PartitionMember, PartitionStatus},
    scan::{ParseCursorError, ScanCursor, ScanPage},
};
#[cfg(feature = "net")]
pub(crate) use self::{
    owner_key::share_owner_key,
    registry::{Maps, configure},
};
