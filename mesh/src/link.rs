//! The link protocol: single frames sent directly between connected peers. It carries the messages
//! of all features.

pub mod proto;

#[cfg(feature = "net")]
pub(crate) mod codec;
#[cfg(feature = "net")]
pub(crate) mod stream;
