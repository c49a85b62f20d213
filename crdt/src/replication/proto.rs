//! The replica of a space, and its anti-entropy protocol.

pub(crate) mod partition;
pub mod replica;
pub mod sync;
