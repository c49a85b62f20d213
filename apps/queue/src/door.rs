//! Helpers shared by the NATS, Faktory and beanstalkd listeners.

use std::time::Duration;

use aether_listener::Accepted;
use aether_mesh::memory::Reservation;
use tokio::{
    io::{self, AsyncBufReadExt as _, AsyncRead, BufReader},
    net::TcpStream,
};

/// Timeout for a client's greeting. It is long because a person may be typing it.
pub(crate) const GREETING_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns why a client is refused, if the listener has `advice` for other accounts and the client
/// is one.
pub(crate) async fn refusal_of_stranger(
    stream: &TcpStream,
    accepted: &Accepted,
    advice: Option<&str>,
) -> Option<String> {
    accepted.refusal_of_stranger(stream, advice?).await
}

/// Reads a command like [`read_line`], but fails if the listener stops before the first byte
/// arrives.
pub(crate) async fn read_command(
    reader: &mut BufReader<impl AsyncRead + Unpin>,
    max: usize,
    accepted: &Accepted,
) -> io::Result<Option<Vec<u8>>> {
    tokio::select! {
        biased;
        () = accepted.stopping() => return Err(io::ErrorKind::ConnectionAborted.into()),
        begun = reader.fill_buf() => begun?,
    };
    read_line(reader, max).await
}

/// Reads a line and strips its line ending. If the line exceeds `max` bytes or the node's memory
/// budget, discards all of it and returns `None`.
pub(crate) async fn read_line(
    reader: &mut BufReader<impl AsyncRead + Unpin>,
    max: usize,
) -> io::Result<Option<Vec<u8>>> {
    let mut line = Some(Vec::new());
    let mut memory = Reservation::default();
    loop {
        let available = reader.fill_buf().await?;
        if available.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let end = available.iter().position(|byte| *byte == b'\n');
        let piece = &available[..end.map_or(available.len(), |end| end + 1)];
        // A line that arrives in one read is no larger than the reader's buffer, so reserve no
        // memory for it.
        let needed = if end.is_some() { 0 } else { 2 * piece.len() };
        // The 2 extra bytes are for the line ending.
        line.take_if(|line| line.len() + piece.len() > max + 2 || memory.grow(needed).is_err());
        match &mut line {
            Some(line) => line.extend_from_slice(piece),
            None => memory.shrink_to(0),
        }
        let len = piece.len();
        reader.consume(len);
        if end.is_some() {
            line.iter_mut().for_each(|line| line.truncate(line.trim_ascii_end().len()));
            return Ok(line);
        }
    }
}

/// Waits until the client closes the connection. Never returns if the client sends more data.
pub(crate) async fn hangup(reader: &mut BufReader<impl AsyncRead + Unpin>) {
    if reader.fill_buf().await.is_ok_and(|more| !more.is_empty()) {
        std::future::pending().await
    }
}

/// Returns a random, practically unique name of 16 hex digits.
pub(crate) fn random_name() -> String {
    #[expect(clippy::disallowed_methods, reason = "listeners and workers are I/O drivers")]
    let number = rand::random::<u64>();
    format!("{number:016x}")
}

/// Formats a Unix time in milliseconds as RFC 3339.
pub(crate) fn format_time(millis: u64) -> String {
    let time = i64::try_from(millis)
        .ok()
        .and_then(|millis| jiff::Timestamp::from_millisecond(millis).ok());
    time.unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// Parses an RFC 3339 time into Unix milliseconds. Times before 1970 become 0.
pub(crate) fn parse_time(text: &str) -> Result<u64, String> {
    let invalid =
        |_| format!("invalid time {text:?}: expected RFC 3339, like 2030-01-31T12:00:00Z");
    Ok(text.parse::<jiff::Timestamp>().map_err(invalid)?.as_millisecond().max(0).unsigned_abs())
}
