//! Yamux, with larger frames and fewer hand-overs between tasks than libp2p's wrapper of it has.
//!
//! Each frame costs a system call, and wakes a task on each side. Every Yamux accepts frames up to
//! its stream's window, which starts at 256 KiB.
//!
//! The swarm's task for a connection polls the handlers of all protocols whenever it wakes, so it
//! carries no frames here. A stream's writer sends its frame itself, on its own thread. All else,
//! including what the socket couldn't take at once, is done by one task for each connection.

mod frame_size;
#[cfg(test)]
mod tests;
mod yielding;

use std::{
    collections::VecDeque,
    future::poll_fn,
    io,
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker, ready},
};

use aether_task::JoinSet;
use futures::{
    AsyncRead, AsyncWrite,
    future::{Ready, ok},
    task::AtomicWaker,
};
use libp2p::core::{
    StreamMuxer,
    muxing::StreamMuxerEvent,
    upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo},
};
use tokio::task::coop::has_budget_remaining;
use yamux::{Config, Connection, ConnectionError, Mode};

use self::{
    frame_size::{FrameSize, NARROW_BODY},
    yielding::Yielding,
};
use super::{MAX_STREAMS, security::Socket};
use crate::common::clock::Clock;

/// The bound on a frame that is sent, with its header: four full records of TLS.
pub(super) const MAX_FRAME: usize = 64 * 1024;
pub(super) const HEADER: usize = 12;
/// The largest body. With 12 bytes less than a frame, the next body would start just before the end
/// of a page, from where it is [slow to copy](aether_core::copy).
const MAX_BODY: usize = MAX_FRAME - 64;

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

/// The waker with which Yamux is polled, whoever polls it.
#[derive(Default)]
struct Alarm {
    task: AtomicWaker,
    /// Whether Yamux has asked to be polled again.
    is_due: AtomicBool,
    /// Whether a writer is at work, and will check `is_due` when it is done.
    has_writer: AtomicBool,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_due.store(true, SeqCst);
        if !self.has_writer.load(SeqCst) {
            self.task.wake();
        }
    }
}

/// What the swarm, the connection's task and the writers share.
struct State {
    /// The socket is boxed, so that the program has one copy of Yamux for all transports.
    connection: Connection<Yielding<Box<dyn Socket>>>,
    alarm: Arc<Alarm>,
    /// Streams that the peer has opened.
    unaccepted: VecDeque<yamux::Stream>,
    has_ended: bool,
    /// Why the connection ended, until the swarm is told.
    failure: Option<ConnectionError>,
    /// Wakes the swarm for a new stream, and at the end.
    swarm: AtomicWaker,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl State {
    /// Reads and writes the socket, until both would block.
    fn drive(&mut self) {
        self.alarm.is_due.store(false, SeqCst);
        let waker = Waker::from(Arc::clone(&self.alarm));
        let mut cx = Context::from_waker(&waker);
        while !self.has_ended
            && let Poll::Ready(opened) = self.connection.poll_next_inbound(&mut cx)
        {
            match opened {
                // Dropping a stream resets it.
                Some(Ok(_)) if self.unaccepted.len() >= MAX_STREAMS => {}
                Some(Ok(stream)) => self.unaccepted.push_back(stream),
                Some(Err(error)) => (self.has_ended, self.failure) = (true, Some(error)),
                None => self.has_ended = true,
            }
            self.swarm.wake();
        }
    }

    /// Waits for the connection's end.
    fn poll_end(&mut self, cx: &Context<'_>) -> Poll<io::Error> {
        if !self.has_ended {
            self.swarm.register(cx.waker());
            return Poll::Pending;
        }
        Poll::Ready(io::Error::other(self.failure.take().unwrap_or(ConnectionError::Closed)))
    }
}

/// The streams of one connection. Dropping it closes the socket.
pub(super) struct Multiplexer {
    state: Arc<Mutex<State>>,
    _task: JoinSet<()>,
}

impl Multiplexer {
    fn new(socket: Box<dyn Socket>, mode: Mode) -> Self {
        let mut config = Config::default();
        config.set_max_num_streams(MAX_STREAMS).set_split_send_size(MAX_BODY);
        let alarm = Arc::new(Alarm::default());
        let state = Arc::new(Mutex::new(State {
            connection: Connection::new(Yielding::new(socket), config, mode),
            alarm: Arc::clone(&alarm),
            unaccepted: VecDeque::new(),
            has_ended: false,
            failure: None,
            swarm: AtomicWaker::new(),
        }));
        let shared = Arc::downgrade(&state);
        let mut task = JoinSet::new();
        task.spawn(poll_fn(move |cx| {
            alarm.task.register(cx.waker());
            let Some(state) = shared.upgrade() else { return Poll::Ready(()) };
            lock(&state).drive();
            Poll::Pending
        }));
        Self { state, _task: task }
    }

    fn stream(&self, inner: yamux::Stream) -> Stream {
        let state = Arc::downgrade(&self.state);
        Stream { inner, state, clock: Clock::start(), frame_size: FrameSize::default() }
    }
}

impl StreamMuxer for Multiplexer {
    type Substream = Stream;
    type Error = io::Error;

    fn poll_inbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        let mut state = lock(&self.state);
        match state.unaccepted.pop_front() {
            Some(stream) => Poll::Ready(Ok(self.stream(stream))),
            None => state.poll_end(cx).map(Err),
        }
    }

    fn poll_outbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        let mut state = lock(&self.state);
        let opened = ready!(state.connection.poll_new_outbound(cx));
        // Yamux hears a new stream only once it has been polled again.
        state.drive();
        Poll::Ready(opened.map(|stream| self.stream(stream)).map_err(io::Error::other))
    }

    fn poll_close(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = lock(&self.state);
        // The connection's task may be the one that finishes closing.
        state.swarm.register(cx.waker());
        state.connection.poll_close(cx).map_err(io::Error::other)
    }

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        lock(&self.state).poll_end(cx).map(Err)
    }
}

/// A stream whose writes go straight to the socket, unless another thread is using it.
pub(super) struct Stream {
    inner: yamux::Stream,
    state: Weak<Mutex<State>>,
    clock: Clock,
    frame_size: FrameSize,
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_read(cx, buffer)
    }
}

impl Stream {
    fn poll_frame(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let shared = self.state.upgrade();
        let Some(mut state) = shared.as_ref().and_then(|state| state.try_lock().ok()) else {
            return Pin::new(&mut self.inner).poll_write(cx, bytes);
        };
        state.alarm.has_writer.store(true, SeqCst);
        let written = Pin::new(&mut self.inner).poll_write(cx, bytes);
        state.drive();
        state.alarm.has_writer.store(false, SeqCst);
        // A task that has used up its budget gets no answer from the socket.
        if state.alarm.is_due.load(SeqCst) || !has_budget_remaining() {
            state.alarm.task.wake();
        }
        written
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if bytes.len() <= NARROW_BODY {
            return self.poll_frame(cx, bytes);
        }
        let now = self.clock.now();
        let len = bytes.len().min(self.frame_size.max_body(now));
        let Poll::Ready(written) = self.poll_frame(cx, &bytes[..len])? else {
            self.frame_size.on_blocked();
            return Poll::Pending;
        };
        self.frame_size.on_written(now, written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}
