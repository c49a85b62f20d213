//! The overlay: which peers a node stays connected to.
//!
//! Beside its neighbours, a node connects to any member for a call, a blob, a store or a group. The
//! first call to such a member takes a handshake longer. Founding a store, or starting a node that
//! has a store or a group, asks many members once, and so opens many connections for half a minute.
//! An open dashboard stays connected to the nodes that it shows. The edges of a site stay connected
//! to each other, and so do the nodes with a NATS listener. A cluster's founders stay connected to
//! all its nodes.
//!
//! A node probes only the members that it is connected to, and tells the others of a failure. So a
//! node that reaches nobody takes minutes to remove its members. To heal a split, it remembers up
//! to 1,024 former members, for 30 days and across restarts, and prefers those that it saw last.

pub mod proto;

#[cfg(feature = "net")]
mod handle;

#[cfg(feature = "net")]
pub use self::handle::Interests;
#[cfg(feature = "net")]
pub(crate) use self::handle::{InterestMap, Request};
