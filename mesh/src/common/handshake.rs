//! Support for exchanges that run on a connection's first stream, before the swarm sees it.

use std::{io, pin::pin, task::Poll};

use futures::{
    FutureExt as _,
    future::{Either, poll_fn, select},
};
use libp2p::core::{
    ConnectedPoint, Endpoint,
    muxing::{StreamMuxerBox, StreamMuxerExt as _, SubstreamBox},
};

/// Whether this end opens the first stream. In a simultaneous open for hole punching, one of the
/// dialers acts as the listener.
pub(crate) fn is_dialer(point: &ConnectedPoint) -> bool {
    matches!(point, ConnectedPoint::Dialer { role_override: Endpoint::Dialer, .. })
}

/// Opens or accepts the first stream.
pub(crate) async fn first_stream(
    muxer: &mut StreamMuxerBox,
    is_dialer: bool,
) -> io::Result<SubstreamBox> {
    let stream = poll_fn(|cx| match is_dialer {
        true => {
            // Opening a stream doesn't drive the connection, so poll it here.
            if let Poll::Ready(Err(error)) = muxer.poll_unpin(cx) {
                return Poll::Ready(Err(error));
            }
            muxer.poll_outbound_unpin(cx)
        }
        false => muxer.poll_inbound_unpin(cx),
    });
    stream.await
}

/// Polls a future together with the connection that it uses. Inbound streams opened meanwhile stay
/// queued in the connection; address changes are ignored.
pub(crate) async fn drive<T, E: From<io::Error>>(
    muxer: &mut StreamMuxerBox,
    handshake: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let background = poll_fn(|cx| {
        loop {
            match muxer.poll_unpin(cx) {
                Poll::Ready(Ok(_)) => {}
                Poll::Ready(Err(error)) => return Poll::Ready(error),
                Poll::Pending => return Poll::Pending,
            }
        }
    });
    // Process received data before reporting the connection as lost.
    match select(pin!(handshake), pin!(background)).await {
        Either::Left((result, _)) => result,
        Either::Right((error, handshake)) => {
            handshake.now_or_never().unwrap_or_else(|| Err(error.into()))
        }
    }
}
