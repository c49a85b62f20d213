//! What the doors have in common.

use std::{convert::Infallible, time::Duration};

use tokio::{
    io::{self, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// The maximum number of a door's clients. Further ones wait to be accepted.
const MAX_CLIENTS: usize = 16_384;

/// Serves each client in a task of its own. Dropping the future closes all connections.
pub(crate) async fn accept<F>(listener: TcpListener, serve: impl Fn(TcpStream) -> F) -> Infallible
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut clients = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = clients.join_next() => {}
            accepted = listener.accept(), if clients.len() < MAX_CLIENTS => match accepted {
                Ok((stream, _)) => {
                    let _ = stream.set_nodelay(true);
                    clients.spawn(serve(stream));
                }
                Err(error) => {
                    tracing::warn!(%error, "a door can't accept a connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }
}

/// Reads a line without its ending. Returns `None` for one that exceeds `max` bytes, after reading
/// all of it.
pub(crate) async fn read_line(
    reader: &mut BufReader<impl AsyncRead + Unpin>,
    max: usize,
) -> io::Result<Option<Vec<u8>>> {
    let (mut line, mut fits) = (Vec::new(), true);
    loop {
        if (&mut *reader).take(max as u64 + 2).read_until(b'\n', &mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        } else if line.ends_with(b"\n") {
            line.truncate(line.trim_ascii_end().len());
            return Ok(fits.then_some(line));
        }
        (line, fits) = (Vec::new(), false);
    }
}

/// Waits until a client has closed its connection, or forever if it sends more.
pub(crate) async fn hangup(reader: &mut BufReader<impl AsyncRead + Unpin>) {
    if reader.fill_buf().await.is_ok_and(|more| !more.is_empty()) {
        std::future::pending().await
    }
}

/// Returns a name that no other has.
pub(crate) fn random_name() -> String {
    #[expect(clippy::disallowed_methods, reason = "doors and workers are drivers")]
    let number = rand::random::<u64>();
    format!("{number:016x}")
}

/// Formats milliseconds since 1970 as in RFC 3339.
pub(crate) fn format_time(millis: u64) -> String {
    let time = i64::try_from(millis).ok().and_then(|it| jiff::Timestamp::from_millisecond(it).ok());
    time.unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// Parses a time as in RFC 3339, to milliseconds since 1970. An earlier one counts as 0.
pub(crate) fn parse_time(text: &str) -> Result<u64, String> {
    let wrong = |_| format!("{text:?} is no time: write one like 2030-01-31T12:00:00Z");
    Ok(text.parse::<jiff::Timestamp>().map_err(wrong)?.as_millisecond().max(0).unsigned_abs())
}
