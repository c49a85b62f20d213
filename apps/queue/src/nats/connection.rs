//! Reads and writes one connection, to a client or to another server.

use std::{pin::pin, sync::Arc, time::Duration};

use aether_listener::Accepted;
use aether_mesh::memory::Reservation;
use bytes::{Buf as _, BytesMut};
use tokio::{
    io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::{MissedTickBehavior, interval, sleep, timeout},
};

use super::{
    outbox::{Outbox, State},
    protocol::Refusal,
    router::Kind,
    session::Session,
};

/// The buffer space reserved for a read on a quiet connection.
const SMALL_READ: usize = 1 << 10;
/// The buffer space reserved once a read has returned at least [`SMALL_READ`] bytes.
const LARGE_READ: usize = 64 << 10;
/// The buffer capacity to keep. A larger buffer is freed once it is empty.
const KEPT: usize = 256 << 10;
/// The longest a publisher waits for a congested receiver after each read. This smooths short
/// bursts, without letting a stuck receiver block publishers for long.
const MAX_STALL: Duration = Duration::from_millis(10);
/// [`MAX_STALL`] when the receiver is the broker, which always catches up eventually.
const MAX_BROKER_STALL: Duration = Duration::from_secs(1);
/// A connection is closed if writing `KEPT` bytes to it takes longer than this.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long remaining input is discarded before closing. Closing with unread input resets the
/// connection, and the client could miss the error message.
const LINGER: Duration = Duration::from_secs(1);
/// During shutdown, a client that has been idle for this long is assumed to have all its replies.
const STOP_SILENCE: Duration = Duration::from_millis(500);
/// During shutdown, a client that never goes idle is disconnected after this time.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves a connection until it ends. `client` is `None` for a route to another server.
pub(super) async fn serve(
    stream: impl AsyncRead + AsyncWrite,
    mut session: Session,
    client: Option<&Accepted>,
) {
    let (mut reader, writer) = io::split(stream);
    let outbox = Arc::clone(&session.connection.outbox);
    let is_route = session.is_route();
    let mut writing = pin!(write(writer, &outbox));
    let ended = tokio::select! {
        ended = read(&mut reader, &mut session, client) => ended,
        () = after_stop(client, STOP_TIMEOUT) => Ok(()),
        written = &mut writing => {
            if written.is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
                tracing::warn!(is_route, "disconnecting a slow NATS consumer");
                session.router.metrics.slow_consumers.inc();
            }
            return;
        }
    };
    ended.unwrap_or_else(|refusal| session.refuse(refusal));
    drop(session);
    if is_route {
        return;
    }
    outbox.close();
    let _ = writing.await;
    let _ = timeout(LINGER, io::copy(&mut reader, &mut io::sink())).await;
}

/// Waits until `delay` after the client's listener starts to shut down. Never returns for a route.
async fn after_stop(client: Option<&Accepted>, delay: Duration) {
    let Some(client) = client else { return std::future::pending().await };
    client.stopping().await;
    sleep(delay).await;
}

/// Feeds input to the session until the connection ends or the session returns an error.
async fn read(
    mut reader: impl AsyncRead + Unpin,
    session: &mut Session,
    client: Option<&Accepted>,
) -> Result<(), Refusal> {
    let mut buffer = BytesMut::new();
    let mut room = SMALL_READ;
    let is_route = session.is_route();
    let mut login = pin!(sleep(session.login_limit().unwrap_or_default()));
    let mut pings = interval(session.ping_interval());
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    pings.reset();
    let mut memory = Reservation::default();
    loop {
        buffer.reserve(room);
        let takes_info = session.takes_info();
        let read = tokio::select! {
            biased;
            () = &mut login, if session.login_limit().is_some() => {
                return Err(Refusal::LateCredentials);
            }
            _ = session.urls.changed(), if takes_info => {
                session.send_info();
                continue;
            }
            _ = pings.tick() => None,
            read = reader.read_buf(&mut buffer) => Some(read),
            () = after_stop(client, STOP_SILENCE) => return Ok(()),
        };
        match read {
            None => session.ping()?,
            Some(Err(_) | Ok(0)) => return Ok(()),
            Some(Ok(len)) => {
                room = if len < SMALL_READ { SMALL_READ } else { LARGE_READ };
                let done = session.on_bytes(&buffer).await?;
                buffer.advance(done);
                if let Some(client) = client.filter(|_| done > 0) {
                    client.set_established();
                }
            }
        }
        // Reserve memory for a partly received message. Reserve twice its size, because growing the
        // buffer copies it.
        if !is_route && let Err(error) = memory.resize(buffer.len() / LARGE_READ * LARGE_READ * 2) {
            tracing::warn!(%error, "disconnecting a NATS client: no memory for its message");
            return Err(Refusal::NoMemory);
        }
        if buffer.is_empty() && buffer.try_reclaim(KEPT) {
            buffer = BytesMut::new();
        }
        // A route carries many clients' messages, so it never waits for one congested receiver.
        if let Some(receiver) = session.congested.take().filter(|_| !is_route) {
            let is_broker = matches!(receiver.kind, Kind::Internal | Kind::Private);
            let max_stall = if is_broker { MAX_BROKER_STALL } else { MAX_STALL };
            let _ = timeout(max_stall, receiver.outbox.relieved()).await;
        }
    }
}

/// Writes out an outbox until it is closed. Fails with `TimedOut` if the peer reads too slowly.
async fn write(mut writer: impl AsyncWrite + Unpin, outbox: &Outbox) -> io::Result<()> {
    let mut buffer = Vec::new();
    loop {
        let state = outbox.take(&mut buffer).await;
        for piece in buffer.chunks(KEPT).take_while(|_| !outbox.has_overflowed()) {
            timeout(WRITE_TIMEOUT, writer.write_all(piece)).await??;
        }
        match state {
            State::Open => timeout(WRITE_TIMEOUT, writer.flush()).await??,
            State::Closed => return timeout(WRITE_TIMEOUT, writer.shutdown()).await?,
            State::Overflowed => return Err(io::ErrorKind::TimedOut.into()),
        }
        buffer.clear();
        buffer.shrink_to(KEPT);
    }
}
