//! The flow control windows of all HTTP/2 connections.
//!
//! A sender whose receiver pauses must be stopped by its stream's window, and not disconnected. But
//! `h2` counts each unread frame as at least 256 bytes, and closes a connection when what that adds
//! exceeds half of the connection's window. gRPC, WebSockets and event streams send a frame for
//! each message, however small. So a connection's window is large enough for a stream's window full
//! of one-byte frames, or for many streams of usual messages. It is the streams' windows that bound
//! the unread bytes, and a paused stream never blocks another.
//!
//! Over HTTP/2, a client may be 256 KiB ahead on each stream. Tiny frames cost memory, so the
//! connection is closed if more than 36 streams are that far ahead with frames of 32 bytes, or more
//! than 5 streams with frames of 5 bytes.

/// The largest window that HTTP/2 allows.
const MAX_WINDOW: u32 = (1 << 31) - 1;

/// What a peer may send before it is read, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Windows {
    pub(crate) stream: u32,
    pub(crate) connection: u32,
}

/// For requests from clients. They aren't trusted, so their frames get the least memory.
pub(crate) const CLIENT: Windows = Windows { stream: 256 << 10, connection: 128 << 20 };
/// For responses from an origin server.
pub(crate) const ORIGIN: Windows = Windows { stream: 1 << 20, connection: MAX_WINDOW };
/// For responses from a gRPC server, where the calls of all clients share one connection.
pub(crate) const GRPC: Windows = Windows { stream: 256 << 10, connection: MAX_WINDOW };
/// For responses from another edge.
#[cfg(feature = "mesh")]
pub(crate) const EDGE: Windows = Windows { stream: 4 << 20, connection: MAX_WINDOW };

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many streams of a connection can fill their windows with frames of this size.
    fn paused_streams(windows: Windows, frame: u32) -> u32 {
        windows.connection / 2 / (windows.stream / frame * (256 - frame))
    }

    #[test]
    fn paused_streams_can_fill_their_windows_with_small_frames() {
        let all = [
            (CLIENT, [1, 5, 36]),
            (ORIGIN, [4, 20, 146]),
            (GRPC, [16, 81, 585]),
            #[cfg(feature = "mesh")]
            (EDGE, [1, 5, 36]),
        ];
        for (windows, streams) in all {
            assert_eq!([1, 5, 32].map(|frame| paused_streams(windows, frame)), streams);
        }
    }
}
