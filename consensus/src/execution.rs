//! The path of a command: from the pool, through deduplication, to the state machine.

#[cfg(feature = "net")]
mod batch;
#[cfg(feature = "net")]
pub(crate) mod changes;
#[cfg(feature = "net")]
pub(crate) mod erased;
#[cfg(feature = "net")]
pub(crate) mod executor;
#[cfg(feature = "net")]
pub(crate) mod machine;
#[cfg(feature = "net")]
pub(crate) mod offence;
pub(crate) mod parts;
#[cfg(feature = "net")]
pub(crate) mod pool;
pub mod proto;
pub(crate) mod quorum_rules;
#[cfg(feature = "net")]
pub(crate) mod read_rows;
#[cfg(feature = "net")]
pub(crate) mod reader;
#[cfg(feature = "net")]
pub(crate) mod replies;
#[cfg(feature = "net")]
pub(crate) mod subscriber;
