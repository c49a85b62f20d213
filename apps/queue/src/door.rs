//! What the doors have in common.

use std::time::Duration;

use aether_listener::Accepted;
use aether_mesh::memory::Reservation;
use tokio::io::{self, AsyncBufReadExt as _, AsyncRead, BufReader};

/// The time limit for a client's greeting, which a person may be typing.
pub(crate) const GREETING_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads a command as [`read_line`] does, but fails if the door stops before one begins.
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

/// Reads a line without its ending. Returns `None` for one that exceeds `max` bytes or the node's
/// memory, after reading all of it.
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
        // A line that comes in one piece needs no more than the reader has anyway.
        let needed = if end.is_some() { 0 } else { 2 * piece.len() };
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
