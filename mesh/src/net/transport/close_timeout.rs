//! A timeout for closing connections.
//!
//! Closing a connection waits until the close message is sent. If the peer has vanished and the
//! buffers are full, that blocks until TCP gives up after 15 minutes, or a relay after its own
//! timeout. Meanwhile the peer would count as connected and not be redialed.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use libp2p::core::{StreamMuxer, muxing::StreamMuxerEvent};
use tokio::time::Sleep;

/// Timeout for closing a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A muxer that closes within [`CLOSE_TIMEOUT`].
pub(super) struct CloseTimeout<M> {
    inner: M,
    /// The deadline, set once closing starts.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<M: Unpin> CloseTimeout<M> {
    pub(super) const fn new(inner: M) -> Self {
        Self { inner, deadline: None }
    }

    fn inner(self: Pin<&mut Self>) -> Pin<&mut M> {
        Pin::new(&mut self.get_mut().inner)
    }
}

impl<M: StreamMuxer<Error = io::Error> + Unpin> StreamMuxer for CloseTimeout<M> {
    type Substream = M::Substream;
    type Error = io::Error;

    fn poll_inbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<M::Substream>> {
        self.inner().poll_inbound(cx)
    }

    fn poll_outbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<M::Substream>> {
        self.inner().poll_outbound(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(closed) = self.as_mut().inner().poll_close(cx) {
            return Poll::Ready(closed);
        }
        let deadline =
            self.deadline.get_or_insert_with(|| Box::pin(tokio::time::sleep(CLOSE_TIMEOUT)));
        std::task::ready!(deadline.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "timed out closing the connection",
        )))
    }

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        self.inner().poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use libp2p::core::muxing::StreamMuxerExt as _;

    use super::*;

    /// A connection to a peer that has vanished.
    struct Stuck;

    impl StreamMuxer for Stuck {
        type Substream = futures::io::Cursor<Vec<u8>>;
        type Error = io::Error;

        fn poll_inbound(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<io::Result<Self::Substream>> {
            Poll::Pending
        }

        fn poll_outbound(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<io::Result<Self::Substream>> {
            Poll::Pending
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Pending
        }

        fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
            Poll::Pending
        }
    }

    #[tokio::test]
    async fn a_connection_to_one_who_vanished_is_closed_all_the_same() {
        let leave_message = CloseTimeout::new(Stuck);
        let closed = tokio::time::timeout(20 * CLOSE_TIMEOUT, leave_message.close()).await;
        assert_eq!(closed.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
