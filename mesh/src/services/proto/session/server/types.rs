//! Configuration, inputs and outputs of a server.

use std::time::Duration;

use aether_core::Time;
use bytes::Bytes;

use crate::services::proto::{
    frame::{CallError, Frame, FrameError, Request},
    session::Fault,
};

#[cfg(doc)]
use super::{
    super::{FREE_CREDIT, MAX_ITEM},
    Server,
};
#[cfg(doc)]
use crate::services::proto::frame::Code;

/// Limits and memory quotas of a server.
///
/// A session uses at most `max_calls` x [`FREE_CREDIT`] + `request_room` bytes for data from the
/// caller, and `send_room` for data to the caller.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum calls in progress, including those still sending a reply. More are refused.
    pub max_calls: usize,
    /// Maximum request body size, in bytes. Larger requests are refused.
    pub max_request: usize,
    /// The total memory quota for request bodies, in bytes; at least `max_request`. The first
    /// [`FREE_CREDIT`] bytes of each body don't count. The rest counts until the body's handler is
    /// done. A higher quota allows more large bodies at once.
    pub request_room: usize,
    /// The byte quota for unsent replies. A streamed reply reserves 128 KiB from the start. A
    /// single reply reserves its length once it is ready, and is dropped if that isn't available.
    pub send_room: usize,
    /// Maximum duration of a call, regardless of the caller's deadline.
    pub max_deadline: Duration,
    /// The retry delay sent when a call is refused for lack of capacity.
    pub retry_after: Duration,
    /// Sending of replies pauses while the driver has this many unwritten bytes; at least 32 KiB. A
    /// higher limit saves wake-ups. A lower one lets a small call overtake a large one sooner.
    pub max_unsent: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_calls: 1024,
            max_request: 4 * 1024 * 1024,
            request_room: 16 * 1024 * 1024,
            send_room: 32 * 1024 * 1024,
            max_deadline: Duration::from_secs(24 * 60 * 60),
            retry_after: Duration::from_millis(100),
            max_unsent: 256 * 1024,
        }
    }
}

/// An input to a server. Inputs for a call that has ended are ignored.
#[derive(Clone, Debug)]
pub enum Input {
    /// Admits a call, in response to [`Output::Arrived`].
    Admit {
        /// The call number.
        call: u64,
    },
    /// The call failed: it wasn't admitted, or its handler returned an error or panicked.
    Fail {
        /// The call number.
        call: u64,
        /// The error.
        error: CallError,
    },
    /// The handler's single reply. A caller that expects a stream receives it as the only item.
    Reply {
        /// The call number.
        call: u64,
        /// The reply.
        reply: Bytes,
    },
    /// An item from the handler: at most [`MAX_ITEM`] bytes, and only while [`Server::has_room`].
    /// Otherwise the call ends with [`Code::Dropped`].
    Item {
        /// The call number.
        call: u64,
        /// The item.
        item: Bytes,
    },
    /// The handler has no more items.
    End {
        /// The call number.
        call: u64,
    },
    /// A frame arrived.
    Received(Frame),
    /// Undecodable bytes arrived.
    Broken(FrameError),
    /// Stop accepting new calls.
    Drain,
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

/// An action for the driver of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Write this frame to the stream, in order.
    Send(Frame),
    /// A call arrived, possibly without its body yet. Respond with [`Input::Admit`], or with
    /// [`Input::Fail`] if the service is unknown, the caller not allowed or the node too busy.
    Arrived {
        /// The call number.
        call: u64,
        /// The request head.
        request: Request,
        /// The deadline by the local clock. It also bounds the handler's own calls.
        deadline: Time,
    },
    /// Start the handler with this body.
    Start {
        /// The call number.
        call: u64,
        /// The whole body.
        body: Bytes,
    },
    /// The handler may send items again: see [`Server::has_room`].
    Room {
        /// The call number.
        call: u64,
    },
    /// The call has ended. Drop its handler if it is still running.
    Ended {
        /// The call number.
        call: u64,
        /// The call's outcome.
        ending: Ending,
    },
    /// The last call has ended after [`Input::Drain`]: close the stream.
    Drained,
    /// Reset the stream and penalize the caller. This is the last output.
    Close {
        /// The violation.
        fault: Fault,
    },
}

/// The outcome of a call at the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The reply, or the end of the item stream, was handed to the driver.
    Replied,
    /// An error was handed to the driver: the handler failed, or the reply was dropped.
    Failed,
    /// The caller cancelled the call.
    Cancelled,
    /// The deadline passed.
    DeadlineExceeded,
    /// The session has ended.
    Lost,
}
