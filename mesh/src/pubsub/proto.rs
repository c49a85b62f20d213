//! The pubsub protocols and their wire formats.

#[cfg(feature = "net")]
pub(super) mod context;
pub mod envelope;
pub mod inbox;
pub mod outbox;
pub mod reference;
