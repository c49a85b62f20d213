//! The overlay: which peers a node stays connected to.

pub mod proto;

#[cfg(feature = "net")]
mod handle;

#[cfg(feature = "net")]
pub use self::handle::Interests;
#[cfg(feature = "net")]
pub(crate) use self::handle::{InterestMap, Request};
