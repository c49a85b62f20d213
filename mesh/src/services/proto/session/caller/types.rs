//! Configuration, inputs and outputs of a caller.

use std::sync::Arc;

use aether_core::Time;
use bytes::Bytes;

use crate::services::proto::{
    frame::{CallError, Frame, FrameError, Trace},
    session::Fault,
};

#[cfg(doc)]
use super::super::{FREE_CREDIT, STREAM_CREDIT};

/// Limits and memory quotas of a caller.
///
/// A session uses at most `max_calls` x [`FREE_CREDIT`] + `reply_room` + `stream_room` bytes for
/// data from the server.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum number of calls in progress. Further calls aren't sent.
    pub max_calls: usize,
    /// Maximum request body size, in bytes. Larger bodies aren't sent; use a blob instead.
    pub max_request: usize,
    /// Maximum size of a single reply, in bytes. Larger replies are rejected.
    pub max_reply: usize,
    /// The total memory quota for single replies, in bytes; at least `max_reply`. The first
    /// [`FREE_CREDIT`] bytes of each reply don't count. A higher quota allows more large replies at
    /// once.
    pub reply_room: usize,
    /// Maximum bytes of one streamed reply that are in flight or unread; at least
    /// [`STREAM_CREDIT`]. With long round trips, throughput is proportional to this window.
    pub stream_window: usize,
    /// The byte quota for streamed replies. Each streaming call reserves `stream_window`, and isn't
    /// sent if that much isn't available.
    pub stream_room: usize,
    /// Sending of request bodies pauses while the driver has this many unwritten bytes; at least 32
    /// KiB. A higher limit saves wake-ups. A lower one lets a small call overtake a large one
    /// sooner.
    pub max_unsent: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_calls: 1024,
            max_request: 4 * 1024 * 1024,
            max_reply: 4 * 1024 * 1024,
            reply_room: 16 * 1024 * 1024,
            stream_window: 256 * 1024,
            stream_room: 16 * 1024 * 1024,
            max_unsent: 256 * 1024,
        }
    }
}

/// A call to make.
#[derive(Clone, Debug)]
pub struct Call {
    /// Name of the service, 1 to 64 bytes.
    pub service: Arc<str>,
    /// Name of the endpoint, 1 to 64 bytes.
    pub endpoint: Arc<str>,
    /// The time by which the call ends.
    pub deadline: Time,
    /// Whether the call is safe to execute twice.
    pub idempotent: bool,
    /// Whether the reply is a stream of items.
    pub streaming: bool,
    /// The span that the call belongs to.
    pub trace: Option<Trace>,
    /// The body.
    pub body: Bytes,
}

/// An input to a caller.
#[derive(Clone, Debug)]
pub enum Input {
    /// Make a call. The driver numbers the calls of a session, ascending from 1.
    Call {
        /// The call number.
        number: u64,
        /// The call to make.
        call: Call,
    },
    /// The call's reply, or the rest of its items, is no longer wanted.
    Cancel {
        /// The call number.
        call: u64,
    },
    /// The reader consumed an item. Required for every item, even after the call has finished,
    /// unless the call is cancelled instead.
    Consumed {
        /// The call number.
        call: u64,
        /// The item's [`Output::Item::credit`].
        credit: usize,
    },
    /// A frame arrived.
    Received(Frame),
    /// Undecodable bytes arrived.
    Broken(FrameError),
    /// The stream has ended or failed.
    Closed,
    /// The driver has written frames to the stream. `weight` is their total size.
    Sent {
        /// The sum of [`Frame::weight`].
        weight: usize,
    },
    /// The requested timeout has elapsed.
    Timeout,
}

/// An action for the driver of a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Write this frame to the stream, in order.
    Send(Frame),
    /// Deliver this item to the call's reader, and report [`Input::Consumed`] once it is read.
    Item {
        /// The call number.
        call: u64,
        /// The item.
        item: Bytes,
        /// The item's cost in credit.
        credit: usize,
    },
    /// Report the outcome to the call's owner. This is the call's last output.
    Finished {
        /// The call number.
        call: u64,
        /// The call's outcome.
        outcome: Outcome,
    },
    /// The server is draining: make new calls elsewhere, and close the stream once it is idle.
    GoingAway,
    /// Reset the stream and penalize the server. The only further outputs are [`Output::Finished`]
    /// for calls made later.
    Close {
        /// The violation.
        fault: Fault,
    },
}

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// A single reply arrived.
    Reply(Bytes),
    /// The item stream ended normally.
    Ended,
    /// The server returned an error, or the call timed out or was cancelled locally.
    Failed(CallError),
    /// The session was lost. The handler may have run.
    Lost,
    /// The call was never sent.
    Unsent(Unsent),
}

impl Outcome {
    /// Whether the handler may have run, so that a retry may repeat its effect.
    pub const fn may_have_started(&self) -> bool {
        match self {
            Self::Unsent(_) => false,
            Self::Failed(error) => !error.code.is_unstarted(),
            Self::Reply(_) | Self::Ended | Self::Lost => true,
        }
    }
}

/// The reason a call wasn't sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unsent {
    /// Too many calls are in progress, or too much data is unsent or unread.
    #[error("the session is full: too many calls or too much buffered data")]
    Full,
    /// The server is draining.
    #[error("the server is shutting down")]
    GoingAway,
    /// The session has ended.
    #[error("the session has ended")]
    Closed,
    /// The body is too large.
    #[error("the request body is too large")]
    TooLarge,
    /// A name is empty or too long.
    #[error("the service or endpoint name is empty or too long")]
    Name,
}
