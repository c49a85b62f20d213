//! The pubsub protocols and their wire formats.

pub mod context;
pub mod envelope;
pub mod inbox;
pub mod outbox;
pub mod reference;
