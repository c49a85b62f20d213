//! The driver of one connection, to a client or to another door.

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

/// The room for one read: for a quiet connection, and for one whose last read filled that.
const READ: (usize, usize) = (1 << 10, 64 << 10);
/// The capacity beyond which an emptied buffer is freed.
const KEPT: usize = 256 << 10;
/// The longest wait of a publisher for a congested receiver, for each read. Brief bursts are thus
/// smoothed, and a receiver that has stopped holds nobody up for long. The second value is for the
/// broker, which takes all in the end.
const STALL: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));
/// The time after which a connection that hasn't taken `KEPT` bytes is cut off.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which the rest of the input is discarded. Closing before would reset the
/// connection, and the client could miss the reason.
const LINGER: Duration = Duration::from_secs(1);
/// When the door stops, the silence after which a client's requests count as answered, and the time
/// after which a client that is never silent is disconnected.
const STOP_SILENCE: Duration = Duration::from_millis(500);
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves a connection until it ends. A route has no listener, and so no `client`.
pub(super) async fn serve(
    stream: impl AsyncRead + AsyncWrite,
    mut session: Session,
    client: Option<&Accepted>,
) {
    let (mut reader, writer) = io::split(stream);
    let (outbox, is_route) = (Arc::clone(&session.connection.outbox), session.is_route());
    let mut writing = pin!(write(writer, &outbox));
    let ended = tokio::select! {
        ended = read(&mut reader, &mut session, client) => ended,
        () = after_stop(client, STOP_TIMEOUT) => Ok(()),
        written = &mut writing => {
            if written.is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
                tracing::warn!(is_route, "a slow consumer of NATS messages is cut off");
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

/// Waits until a client's door stops, and then for `delay`.
async fn after_stop(client: Option<&Accepted>, delay: Duration) {
    let Some(client) = client else { return std::future::pending().await };
    client.stopping().await;
    sleep(delay).await;
}

/// Hands the input to the session, until it ends or is refused.
async fn read(
    mut reader: impl AsyncRead + Unpin,
    session: &mut Session,
    client: Option<&Accepted>,
) -> Result<(), Refusal> {
    let (mut buffer, mut room, is_route) = (BytesMut::new(), READ.0, session.is_route());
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
                room = if len < READ.0 { READ.0 } else { READ.1 };
                let done = session.on_bytes(&buffer)?;
                buffer.advance(done);
                if let Some(client) = client.filter(|_| done > 0) {
                    client.set_established();
                }
            }
        }
        // A message that is still arriving counts, with its copy when the buffer grows.
        if !is_route && let Err(error) = memory.resize(buffer.len() / READ.1 * READ.1 * 2) {
            tracing::warn!(%error, "a client of NATS is cut off");
            return Err(Refusal::NoMemory);
        }
        if buffer.is_empty() && buffer.try_reclaim(KEPT) {
            buffer = BytesMut::new();
        }
        // A route carries the messages of all clients, so it waits for none.
        if let Some(receiver) = session.congested.take().filter(|_| !is_route) {
            let is_broker = matches!(receiver.kind, Kind::Internal | Kind::Private);
            let patience = if is_broker { STALL.1 } else { STALL.0 };
            let _ = timeout(patience, receiver.outbox.relieved()).await;
        }
    }
}

/// Writes an outbox until it is closed. Fails with `TimedOut` if the other side doesn't keep up.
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
