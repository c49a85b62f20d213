//! Membership: the nodes of the mesh, and detection of their failure.

pub mod proto;

#[cfg(feature = "net")]
mod handle;
#[cfg(feature = "net")]
mod task;

#[cfg(feature = "net")]
pub use self::handle::{Member, MemberEvent, MemberEvents};
#[cfg(feature = "net")]
pub(crate) use self::{
    handle::MAX_UNREAD,
    task::{ADMIN_ROLE, Request, RosterDriver, RosterEvent},
};
