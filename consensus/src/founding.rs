//! Founding and joining groups by ticket, and the node's persistent list of its groups.
//!
//! The rules are in [`proto`]. Nodes exchange their transcripts of signed messages over a stream
//! that only holders of the draft can open.

pub mod proto;

#[cfg(feature = "net")]
pub(crate) mod charter;
#[cfg(feature = "net")]
pub(crate) mod error;
#[cfg(feature = "net")]
mod exchange;
#[cfg(feature = "net")]
pub(crate) mod handle;
#[cfg(feature = "net")]
pub(crate) mod membership;
#[cfg(feature = "net")]
mod service;
#[cfg(feature = "net")]
mod table;
#[cfg(feature = "net")]
mod task;
#[cfg(feature = "net")]
pub(crate) mod ticket;
