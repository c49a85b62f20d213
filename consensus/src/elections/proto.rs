//! [`ballots`] choose the next validator set, and [`epochs`] decide when it takes over.

pub mod ballots;
pub mod epochs;
#[cfg_attr(not(feature = "net"), allow(dead_code, reason = "only the driver makes recoveries"))]
pub(crate) mod recovery;
