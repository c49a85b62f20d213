//! [`ballots`] choose the next validator set, and [`epochs`] decide when it takes over.

pub mod ballots;
pub mod epochs;
#[cfg(feature = "net")]
pub(crate) mod recovery;
