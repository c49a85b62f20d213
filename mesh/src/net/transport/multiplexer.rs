//! Yamux, with larger frames than libp2p's wrapper of it can be set to send.
//!
//! Each frame costs a system call, and wakes a task on each side. Every Yamux accepts frames up to
//! its stream's window, which starts at 256 KiB.

use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::future::{Ready, ok};
use libp2p::core::{
    StreamMuxer,
    muxing::StreamMuxerEvent,
    upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo},
};
use yamux::{Config, Connection, ConnectionError, Mode, Stream};

use super::{MAX_STREAMS, security::Socket};

/// The largest frame that is sent, with its header: four full records of TLS.
pub(super) const MAX_FRAME: usize = 64 * 1024;
const HEADER: usize = 12;

/// The upgrade of a secured connection to a [`Multiplexer`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Yamux;

impl UpgradeInfo for Yamux {
    type Info = &'static str;
    type InfoIter = [&'static str; 1];

    fn protocol_info(&self) -> Self::InfoIter {
        ["/yamux/1.0.0"]
    }
}

impl<S: Socket> InboundConnectionUpgrade<S> for Yamux {
    type Output = Multiplexer;
    type Error = io::Error;
    type Future = Ready<io::Result<Multiplexer>>;

    fn upgrade_inbound(self, socket: S, _: &'static str) -> Self::Future {
        ok(Multiplexer::new(Box::new(socket), Mode::Server))
    }
}

impl<S: Socket> OutboundConnectionUpgrade<S> for Yamux {
    type Output = Multiplexer;
    type Error = io::Error;
    type Future = Ready<io::Result<Multiplexer>>;

    fn upgrade_outbound(self, socket: S, _: &'static str) -> Self::Future {
        ok(Multiplexer::new(Box::new(socket), Mode::Client))
    }
}

/// The streams of one connection.
pub(super) struct Multiplexer {
    /// The socket is boxed, so that the program has one copy of Yamux for all transports.
    connection: Connection<Box<dyn Socket>>,
    /// Streams that the peer opened while the connection was only being driven.
    unaccepted: VecDeque<Stream>,
}

impl Multiplexer {
    fn new(socket: Box<dyn Socket>, mode: Mode) -> Self {
        let mut config = Config::default();
        config.set_max_num_streams(MAX_STREAMS).set_split_send_size(MAX_FRAME - HEADER);
        Self { connection: Connection::new(socket, config, mode), unaccepted: VecDeque::new() }
    }

    /// Reads and writes the socket, until the peer opens a stream.
    fn drive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        let opened = ready!(self.connection.poll_next_inbound(cx));
        Poll::Ready(opened.unwrap_or(Err(ConnectionError::Closed)).map_err(io::Error::other))
    }
}

impl StreamMuxer for Multiplexer {
    type Substream = Stream;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        match self.unaccepted.pop_front() {
            Some(stream) => Poll::Ready(Ok(stream)),
            None => self.drive(cx),
        }
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        self.connection.poll_new_outbound(cx).map_err(io::Error::other)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.connection.poll_close(cx).map_err(io::Error::other)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        let stream = ready!(self.drive(cx))?;
        // Dropping a stream resets it.
        if self.unaccepted.len() < MAX_STREAMS {
            self.unaccepted.push_back(stream);
        }
        // One task makes all calls. It must now accept the stream, and drive the connection on.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
