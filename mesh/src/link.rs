//! The link: one-shot frames between neighbours, multiplexing the messages of all features.

pub mod proto;

#[cfg(feature = "net")]
pub(crate) mod codec;
