//! Snapshots of the state, from which late joiners start.

pub(crate) mod proto;
#[cfg(feature = "net")]
mod task;

#[cfg(feature = "net")]
pub(crate) use self::task::{
    Offer, SnapshotEvent, Snapshots, build, encode_preimage, install, rewind,
};
