//! Caps on the rates at which a node sends and receives, over all its connections.
//!
//! A stream moves a slice of bytes at once, and then waits until the cap has paid for it and for
//! all earlier slices. So busy streams take turns, and a message on a quiet stream doesn't wait.

use std::{
    io,
    num::NonZeroU64,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll, ready},
    time::Duration,
};

use aether_core::Time;
use futures::{AsyncRead, AsyncWrite};
use libp2p::{
    PeerId, Transport as _,
    core::{
        StreamMuxer,
        muxing::{StreamMuxerBox, StreamMuxerEvent, SubstreamBox},
        transport::Boxed,
    },
};
use tokio::{
    runtime::Handle,
    time::{Sleep, sleep_until},
};

use crate::{common::clock::Clock, config::Config};

/// How far back a cap's unused allowance can still be spent.
const BURST: Duration = Duration::from_millis(50);
/// The number of slices into which a second's allowance is divided.
const SLICES: u64 = 100;
const MIN_SLICE: usize = 1024;

type Connections = Boxed<(PeerId, StreamMuxerBox)>;

/// Applies the configured caps to a transport.
pub(super) fn wrap(transport: Connections, config: &Config) -> Connections {
    let upload = config.max_upload.map(Cap::new);
    let download = config.max_download.map(Cap::new);
    if upload.is_none() && download.is_none() {
        return transport;
    }
    let throttled = transport.map(move |(peer, inner), point| match point.is_relayed() {
        // Its bytes are counted on the connection to the relay.
        true => (peer, inner),
        false => (peer, StreamMuxerBox::new(Muxer { inner, upload, download })),
    });
    throttled.boxed()
}

/// The cap of one direction.
struct Cap {
    bytes_per_second: NonZeroU64,
    /// The time at which all bytes so far are paid for.
    paid_at: Mutex<Time>,
    clock: Clock,
    /// The runtime for the timers. A stream may be used on any thread.
    runtime: Handle,
}

impl Cap {
    fn new(bytes_per_second: NonZeroU64) -> Arc<Self> {
        let runtime = Handle::current();
        Arc::new(Self {
            bytes_per_second,
            paid_at: Mutex::default(),
            clock: Clock::start(),
            runtime,
        })
    }

    fn slice(&self) -> usize {
        usize::try_from(self.bytes_per_second.get() / SLICES).unwrap_or(usize::MAX).max(MIN_SLICE)
    }

    /// Counts bytes, and returns the time at which their stream may go on.
    fn charge(&self, now: Time, len: usize) -> Time {
        let cost = (len as u64 * 1_000_000).div_ceil(self.bytes_per_second.get());
        let earliest = Time::ZERO + now.since(Time::ZERO).saturating_sub(BURST);
        let mut paid_at = self.paid_at.lock().unwrap_or_else(PoisonError::into_inner);
        *paid_at = earliest.max(*paid_at) + Duration::from_micros(cost);
        *paid_at
    }
}

/// One direction of one stream.
struct Flow {
    cap: Option<Arc<Cap>>,
    /// The bytes of the current slice that have been moved.
    moved: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Flow {
    const fn new(cap: Option<Arc<Cap>>) -> Self {
        Self { cap, moved: 0, pause: None }
    }

    /// Waits for the stream's turn, and returns how many of `wanted` bytes it may move.
    fn poll_turn(&mut self, cx: &mut Context<'_>, wanted: usize) -> Poll<usize> {
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        Poll::Ready(self.cap.as_ref().map_or(wanted, |cap| wanted.min(cap.slice())))
    }

    fn on_moved(&mut self, len: usize) {
        let Some(cap) = &self.cap else { return };
        let now = cap.clock.now();
        let paid_at = cap.charge(now, len);
        self.moved += len;
        if self.moved >= cap.slice() {
            self.moved = 0;
            let _entered = cap.runtime.enter();
            let pause = || Box::pin(sleep_until(cap.clock.instant(paid_at).into()));
            self.pause = (paid_at > now).then(pause);
        }
    }
}

struct Muxer {
    inner: StreamMuxerBox,
    upload: Option<Arc<Cap>>,
    download: Option<Arc<Cap>>,
}

impl Muxer {
    fn stream(&self, inner: SubstreamBox) -> Stream {
        let writes = Flow::new(self.upload.clone());
        Stream { inner, writes, reads: Flow::new(self.download.clone()) }
    }
}

impl StreamMuxer for Muxer {
    type Substream = Stream;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        Pin::new(&mut self.inner).poll_inbound(cx).map_ok(|stream| self.stream(stream))
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        Pin::new(&mut self.inner).poll_outbound(cx).map_ok(|stream| self.stream(stream))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        Pin::new(&mut self.inner).poll(cx)
    }
}

struct Stream {
    inner: SubstreamBox,
    writes: Flow,
    reads: Flow,
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let allowed = ready!(self.reads.poll_turn(cx, buffer.len()));
        let len = ready!(Pin::new(&mut self.inner).poll_read(cx, &mut buffer[..allowed]))?;
        self.reads.on_moved(len);
        Poll::Ready(Ok(len))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let allowed = ready!(self.writes.poll_turn(cx, bytes.len()));
        let len = ready!(Pin::new(&mut self.inner).poll_write(cx, &bytes[..allowed]))?;
        self.writes.on_moved(len);
        Poll::Ready(Ok(len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[tokio::test]
    async fn any_number_of_streams_share_the_rate_and_idle_time_is_not_saved_up() {
        for streams in [1, 2, 7, 50] {
            let cap = Cap::new(NonZeroU64::new(1_000_000).unwrap());
            let start = Time::from_millis(3_600_000);
            let mut turns = vec![(start, 0_usize); streams];
            while let Some((at, moved)) = turns.iter_mut().min()
                && at.since(start) < Duration::from_secs(100)
            {
                *at = cap.charge(*at, cap.slice()).max(*at);
                *moved += cap.slice();
            }
            for (_, moved) in turns {
                assert!(
                    (moved * streams).abs_diff(100_000_000) <= 1_000_000,
                    "{moved} of {streams}"
                );
            }
        }
    }

    #[tokio::test]
    async fn a_busy_stream_waits_and_a_quiet_one_does_not() {
        let cap = Cap::new(NonZeroU64::MIN);
        let mut busy = Flow::new(Some(Arc::clone(&cap)));
        let mut quiet = Flow::new(Some(cap));
        let cx = &mut Context::from_waker(Waker::noop());
        assert_eq!(busy.poll_turn(cx, 1 << 20), Poll::Ready(MIN_SLICE));
        busy.on_moved(MIN_SLICE);
        quiet.on_moved(100);
        assert_eq!(busy.poll_turn(cx, 1), Poll::Pending);
        assert_eq!(quiet.poll_turn(cx, 100), Poll::Ready(100));
    }
}
