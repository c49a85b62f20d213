//! The replica of a space, and its anti-entropy protocol.

#[cfg(any(feature = "net", test))]
pub(crate) mod lineage;
#[cfg(any(feature = "net", test))]
pub(crate) mod listeners;
#[cfg(feature = "net")]
pub(crate) mod offers;
pub(crate) mod partition;
pub mod replica;
pub mod sync;
