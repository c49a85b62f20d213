//! Anti-entropy: how two replicas of a space find and send each other's missing entries.
//!
//! A [`Row`] summarizes one feed by its retained tips and its evidence. Rows cover only data synced
//! to disk, so a row is also an acknowledgement. A [`digest`] covers all rows.
//!
//! | flight | opener | acceptor |
//! |---|---|---|
//! | 1 | Hello with its digest | |
//! | 2 | | Hello with its own; all its Rows, if the digests differ |
//! | 3 | its Rows that differ, and the Evidence that the other is missing | |
//! | 4 | | the Evidence that the other is missing |
//!
//! A replica that lacks entries then [asks](Notice::Want) for them, at a time that it chooses.
//!
//! 1. **Equal replicas** need two messages, 120 bytes in total. Others complete the comparison in
//!    one round trip.
//! 2. **Order.** A replica sends in its ingestion order ([`Position`](crate::proto::id::Position)).
//!    It ingests an entry only after its dependencies, so that order respects causality, and the
//!    receiver never has to wait. Local entries written later are sent next; other authors' later
//!    entries wait for the next request or comparison. As the only exception,
//!    [discarded](crate::proto::entry::AccessOp::Discard) entries are sent after the entries that
//!    discard them.
//! 3. **Flow control.** At most [`MAX_UNACKED`] entries or [`MAX_UNACKED_BYTES`] are in flight,
//!    though a single entry may be larger. An [`Ack`](Message::Ack) reports each as synced, or as
//!    rejected without a protocol violation. So the receiver's disk sets the pace.
//! 4. **Trust.** A peer's rows and acknowledgements affect only what that peer is sent. At worst,
//!    false ones make it miss entries.
//! 5. **Version.** Each hello states the sender's [`VERSION`]. A lower one ends the session.
//!
//! This module has the building blocks of a session. The caller decides which entries to accept and
//! when to send a hello.

mod message;
mod notice;
mod rows;
mod session;

pub use self::{
    message::{MAX_MESSAGE, MAX_NOT, MAX_ROWS, Message, WireEntryId},
    notice::{Notice, Reason},
    rows::{Row, digest, read_rows, write_rows},
    session::{ReceiveWindow, RowBuffer},
};
pub(crate) use self::{
    notice::MAX_PROOF,
    rows::{read_tops, write_tops},
};

/// The version of the protocol.
pub const VERSION: u8 = 4;

/// Maximum number of unacknowledged entries per session.
pub const MAX_UNACKED: usize = 256;

/// Maximum number of unacknowledged bytes per session, unless they are a single entry.
pub const MAX_UNACKED_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests;
