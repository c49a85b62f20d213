//! Presence: ephemeral state that the online peers of a space publish.

#[cfg(feature = "net")]
mod cursor;
#[cfg(feature = "net")]
mod handle;
pub mod proto;
#[cfg(feature = "net")]
mod task;

#[cfg(feature = "net")]
pub use self::{
    cursor::{Cursor, CursorPosition},
    handle::{Presence, PresenceChanges, PresenceError, PresenceEvent, Present},
};
