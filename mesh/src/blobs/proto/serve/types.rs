//! Configuration, inputs and outputs of the serving protocol.

use std::{ops::Range, time::Duration};

use aether_core::{BlobId, PublicKey};

use crate::blobs::proto::{
    Ranges,
    frame::{Frame, FrameError},
};

/// Limits on serving blobs.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum number of streams. Each holds up to [`MAX_ASKS`](super::super::frame::MAX_ASKS)
    /// requests of 1 KiB and `max_unsent` pieces of 260 KiB.
    pub max_streams: usize,
    /// Maximum number of streams per peer.
    pub max_peer_streams: usize,
    /// Maximum number of requests queued or in progress.
    pub max_asks: usize,
    /// Maximum number of requests queued or in progress per peer.
    pub max_peer_asks: usize,
    /// Maximum number of concurrent store reads.
    pub max_reads: usize,
    /// Maximum unwritten pieces per stream. With two, a stream can write one piece while the next
    /// is read from the store.
    pub max_unsent: usize,
    /// Bytes per second sent to one peer, with a burst of one second. Unlimited if `None`.
    pub rate: Option<u64>,
    /// The retry delay sent with a refusal.
    pub retry_after: Duration,
    /// Minimum interval between advertisements of a partial blob's new groups.
    pub tell_interval: Duration,
    /// Timeout for a stream that accepts none of its pending data.
    pub stall_timeout: Duration,
    /// Timeout for a stream without requests.
    pub idle_timeout: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_streams: 128,
            max_peer_streams: 16,
            max_asks: 512,
            max_peer_asks: 64,
            max_reads: 4,
            max_unsent: 3,
            rate: None,
            retry_after: Duration::from_secs(1),
            tell_interval: Duration::from_secs(1),
            stall_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(120),
        }
    }
}

/// A stream number, assigned by the driver and never reused.
pub type StreamId = u64;

/// An input to the serving protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// A peer opened a stream.
    Opened {
        /// The stream.
        stream: StreamId,
        /// The requester.
        peer: PublicKey,
    },
    /// A frame arrived on a stream.
    Frame {
        /// The stream.
        stream: StreamId,
        /// The frame.
        frame: Frame,
    },
    /// Undecodable bytes arrived on a stream.
    Malformed {
        /// The stream.
        stream: StreamId,
        /// The decoding error.
        error: FrameError,
    },
    /// A stream has closed without this protocol requesting it.
    Closed {
        /// The stream.
        stream: StreamId,
    },
    /// The availability of a watched blob: reported in response to [`Output::Watch`], and then on
    /// every change.
    Holding {
        /// The blob.
        id: BlobId,
        /// The blob's verified size and stored chunk groups. `None` if nothing is stored or the
        /// size isn't verified.
        held: Option<(u64, Ranges)>,
    },
    /// A read finished. Reported once per [`Output::Read`], even if the stream has closed.
    Read {
        /// The stream.
        stream: StreamId,
        /// The size of the frame to be written, or `None` if the read failed.
        bytes: Option<u64>,
    },
    /// A piece or other frame was fully written to the stream.
    Written {
        /// The stream.
        stream: StreamId,
    },
    /// The requested timeout has elapsed.
    Timeout,
}

/// An action for the driver of the serving protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Report this blob's availability now and on every change.
    Watch {
        /// The blob.
        id: BlobId,
    },
    /// Stop watching this blob, which is no longer requested.
    Unwatch {
        /// The blob.
        id: BlobId,
    },
    /// Write this frame to the stream, after any already queued.
    Send {
        /// The stream.
        stream: StreamId,
        /// The frame.
        frame: Frame,
    },
    /// Read the encoding of these groups, write it to the stream as a [`Frame::Piece`] of this
    /// request, and report [`Input::Read`].
    Read {
        /// The stream.
        stream: StreamId,
        /// The request number.
        ask: u32,
        /// The blob.
        id: BlobId,
        /// The blob's size, which the encoding of the groups depends on.
        size: u64,
        /// The groups of one piece, all of them held.
        groups: Range<u64>,
    },
    /// Close the stream after flushing it, or at once if there is a fault. Report no further input
    /// for it, except the completion of a read in progress.
    End {
        /// The stream.
        stream: StreamId,
        /// The requester.
        peer: PublicKey,
        /// The violation to penalize the peer for, if any.
        fault: Option<Fault>,
    },
}

/// A protocol violation by a requester.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// Sent undecodable bytes.
    #[error("malformed frame")]
    Malformed(#[from] FrameError),
    /// Sent a frame that only a provider may send.
    #[error("unexpected frame: only a provider may send it")]
    Direction,
    /// Sent a request before `Get`, or sent a second `Get`.
    #[error("unexpected frame: a request before the blob id, or a second blob id")]
    Sequence,
    /// Sent a request number that isn't greater than all earlier ones.
    #[error("duplicate or out-of-order request number")]
    Number,
    /// Exceeded the limit on outstanding requests.
    #[error("too many concurrent requests")]
    TooMany,
    /// Kept sending requests without reading the responses.
    #[error("peer keeps sending requests without reading the responses")]
    Flood,
}

/// Cumulative serving statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Pieces read.
    pub pieces: u64,
    /// Bytes of the pieces served, as written to streams.
    pub bytes: u64,
    /// Requests and streams refused for lack of capacity.
    pub refused: u64,
    /// Streams closed because of a fault.
    pub faults: u64,
}
