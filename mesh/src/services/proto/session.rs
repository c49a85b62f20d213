//! Sessions: many calls multiplexed on one stream.
//!
//! The side that opened the stream is the [`Caller`], the other the [`Server`]. Two nodes that call
//! each other have two sessions. Neither side trusts the other.
//!
//! Rules:
//!
//! 1. **Numbers**: call numbers ascend from 1. A frame for a finished call is ignored, because it
//!    may have raced with a cancellation or a deadline. A frame for a call that was never made, or
//!    a second header for a call, is a protocol violation.
//! 2. **Termination**: each call ends exactly once on each side, with [`caller::Output::Finished`]
//!    and [`server::Output::Ended`], even if the session is lost. Nothing is delivered or sent for
//!    a call after it ends. A single reply is delivered completely or not at all.
//! 3. **Deadline**: a deadline is sent as the remaining time. The server measures it on its own
//!    clock from the arrival of the request header, capped at `max_deadline`, and the handler's
//!    nested calls inherit it. Each side ends the call on its own when its deadline passes.
//! 4. **Fairness**: bodies, replies and items are sent in chunks of at most [`MAX_CHUNK`],
//!    round-robin across calls, one chunk per turn. Headers, cancellations, errors and credit
//!    grants bypass the queue. Chunks are emitted only while the driver has fewer than `max_unsent`
//!    bytes left to write, so a later call never waits behind a large body.
//! 5. **Bodies and single replies**: the first [`FREE_CREDIT`] bytes can be sent without waiting
//!    for credit. The receiver grants credit for all the remaining bytes at once, in call order,
//!    when it has capacity for them, so two half-sent bodies can't deadlock.
//! 6. **Items**: a streamed reply may have [`STREAM_CREDIT`] bytes in flight or unread, or more if
//!    the caller grants more credit. Credit is returned as the reader consumes items. Each frame
//!    costs the length of its data plus [`ITEM_OVERHEAD`]. An item has at most [`MAX_ITEM`] bytes,
//!    so it always fits in the window.
//! 7. **Bounds**: each side's memory is bounded by its configuration, whatever the peer does. A
//!    call that exceeds the capacity is refused before its handler starts (`Overloaded`), or isn't
//!    sent at all ([`caller::Unsent`]). A reply that exceeds it is dropped, and the caller is
//!    notified.
//! 8. **Draining**: a draining server notifies the caller, refuses new calls as `Overloaded`, and
//!    finishes the calls that it has accepted. Once notified, the caller makes no new calls.
//! 9. **Faults**: a protocol violation ends the session and all its calls with a [`Fault`].
//!
//! Unlike HTTP/2 (RFC 9113, section 5.2), there is no credit shared by all calls of a session: one
//! slow reader could hold all of it, and half-received replies could deadlock. Instead, a session
//! is bounded because each call's credit is reserved from the session's quota.
//!
//! The driver follows the contract of [`Protocol`](aether_core::Protocol). It also reports written
//! frames ([`caller::Input::Sent`], [`server::Input::Sent`]) as the sum of their
//! [`Frame::weight`](super::frame::Frame::weight). A caller's driver always reads from the stream.
//! A server's driver reads only while [`Server::is_reading`] is true.

pub use caller::Caller;
pub use server::Server;

use super::frame::{CallError, Code, FrameError};

pub mod caller;
mod outgoing;
mod quota;
pub mod server;

#[cfg(doc)]
use super::frame::MAX_CHUNK;

/// Bytes of a body or single reply that may be sent before the receiver grants credit for the rest.
pub const FREE_CREDIT: usize = 32 * 1024;

/// Initial flow-control credit of a streamed reply. Large enough for a maximum-size item, even
/// while the caller holds back consumed credit to return it in a batch.
pub const STREAM_CREDIT: usize = 96 * 1024;

/// Maximum size of an item in a streamed reply, in bytes.
pub const MAX_ITEM: usize = 64 * 1024;

/// Credit charged for each frame of a streamed reply in addition to its data. Roughly the memory
/// overhead of a frame.
pub const ITEM_OVERHEAD: usize = 64;

/// A protocol violation by the peer, which ends the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// Sent undecodable bytes.
    #[error("malformed frame")]
    Malformed(#[from] FrameError),
    /// The peer sent a frame that only the opposite role (caller or server) may send.
    #[error("unexpected frame: only the other side of the session may send it")]
    Direction,
    /// Sent a call number that isn't greater than all earlier ones.
    #[error("duplicate or out-of-order call number")]
    Number,
    /// Referred to a call that was never made.
    #[error("unexpected frame for an unknown call")]
    NoCall,
    /// The peer sent a frame that isn't allowed in the call's current state or for its reply type.
    #[error("unexpected frame for the call's state or type")]
    Sequence,
    /// Sent more than the announced length, or an oversized item.
    #[error("received more bytes than announced, or an oversized item")]
    Length,
    /// Exceeded its credit, or granted an impossible amount.
    #[error("flow control violation: credit exceeded or invalid")]
    Credit,
}

fn deadline_exceeded() -> CallError {
    CallError::new(Code::DeadlineExceeded, "the call timed out")
}

#[cfg(test)]
mod tests;
