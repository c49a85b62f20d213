//! The limit on a TCP socket's unsent bytes, which follows the socket's rate.
//!
//! Streams take turns in the multiplexer, but what a socket holds is sent in order. So the limit
//! starts low. On a long and fast link, however, such a socket keeps running dry. BBR then never
//! learns the link's rate, and overfills its queue for the whole transfer.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use aether_core::Time;
use futures::{AsyncRead, AsyncWrite};
use libp2p::tcp::tokio::TcpStream;

use super::tcp_options::{limit_unsent, poll_write_apart};
use crate::common::clock::Clock;

const MIN_UNSENT: usize = 16 * 1024;
/// A socket that takes this much within a [`PERIOD`] may hold three quarters of what it took.
const FAST: usize = 256 * 1024;
/// A write of this size is bulk data. The limit holds only if it isn't added to earlier writes.
const BULK_WRITE: usize = 2048;
const PERIOD: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct Meter {
    period_end: Time,
    written: usize,
    is_raised: bool,
}

impl Meter {
    /// Returns the new limit, if it changes.
    fn on_written(&mut self, now: Time, len: usize) -> Option<usize> {
        self.written += len;
        if now < self.period_end {
            return None;
        }
        self.period_end = now + PERIOD;
        let written = std::mem::take(&mut self.written);
        let was_raised = std::mem::replace(&mut self.is_raised, written >= FAST);
        if self.is_raised { Some(written / 4 * 3) } else { was_raised.then_some(MIN_UNSENT) }
    }
}

pub(super) struct LimitedSocket {
    socket: TcpStream,
    is_remote: bool,
    meter: Option<(Clock, Meter)>,
}

impl LimitedSocket {
    /// Within one machine there is no limit. It stays low unless the socket is `for_bulk`, since
    /// votes and small writes would otherwise wait in it.
    pub(super) fn new(socket: TcpStream, for_bulk: bool) -> Self {
        let is_remote = socket.0.peer_addr().is_ok_and(|address| !address.ip().is_loopback());
        if is_remote {
            limit_unsent(&socket, MIN_UNSENT);
        }
        let meter = (is_remote && for_bulk).then(|| (Clock::start(), Meter::default()));
        Self { socket, is_remote, meter }
    }

    fn on_written(&mut self, len: usize) -> Poll<io::Result<usize>> {
        if let Some((clock, meter)) = &mut self.meter
            && let Some(limit) = meter.on_written(clock.now(), len)
        {
            limit_unsent(&self.socket, limit);
        }
        Poll::Ready(Ok(len))
    }
}

impl AsyncRead for LimitedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl AsyncWrite for LimitedSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let is_bulk = slices.iter().map(|slice| slice.len()).sum::<usize>() >= BULK_WRITE;
        let len = ready!(match self.is_remote && is_bulk {
            true => poll_write_apart(&mut self.socket, cx, slices),
            false => Pin::new(&mut self.socket).poll_write_vectored(cx, slices),
        })?;
        self.on_written(len)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_high_only_while_the_socket_is_fast() {
        let mut meter = Meter::default();
        let mut millis = 0..;
        for (megabits, expected) in [(10, None), (200, Some(1_875_000)), (2, Some(MIN_UNSENT))] {
            let write = |now| meter.on_written(Time::from_millis(now), megabits * 125);
            assert_eq!(millis.by_ref().take(1000).filter_map(write).last(), expected);
        }
    }
}
