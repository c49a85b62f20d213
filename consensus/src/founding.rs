//! Founding and joining groups by ticket, and the node's persistent list of its groups.
//!
//! The rules are in [`proto`]. Nodes exchange their transcripts of signed messages over a service,
//! which a node starts once it takes part in founding a group.

pub mod proto;

#[cfg(feature = "net")]
pub(crate) mod charter;
#[cfg(feature = "net")]
pub(crate) mod error;
#[cfg(feature = "net")]
pub(crate) mod handle;
#[cfg(feature = "net")]
pub(crate) mod membership;
#[cfg(feature = "net")]
mod table;
#[cfg(feature = "net")]
mod task;
#[cfg(feature = "net")]
pub(crate) mod ticket;
