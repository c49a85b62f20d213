//! The access log: a file with a line for each request.

use std::{
    fs::File,
    io::{self, Write},
    path::PathBuf,
    time::{Duration, Instant},
};

use http::HeaderValue;
use serde_json::json;
use tokio::sync::watch;
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};

use super::{AccessLogFormat, AccessLogOptions, HostError};
use crate::{clock::instant, server::Access};

/// Maximum lines queued for writing. Further lines are dropped, so that logging never blocks a
/// client.
const MAX_LINES: usize = 32 << 10;

/// Interval at which the file is reopened, so that log rotation takes effect quickly.
const REOPEN_AFTER: Duration = Duration::from_secs(1);

/// Opens a log. Dropping the guard flushes the remaining lines.
pub(super) fn open(
    options: AccessLogOptions,
) -> Result<(impl Fn(&Access), WorkerGuard), HostError> {
    let AccessLogOptions { path, format, reopen } = options;
    let file = LogFile::open(path.clone(), reopen.unwrap_or_else(|| watch::channel(()).1));
    let file = file.map_err(|source| HostError::AccessLog { path, source })?;
    let (writer, guard) =
        NonBlockingBuilder::default().buffered_lines_limit(MAX_LINES).finish(file);
    let log = move |access: &Access| {
        let line = match format {
            AccessLogFormat::Combined => combined(access),
            AccessLogFormat::Json => json(access),
        };
        // This only queues the line, so it doesn't block.
        let _ = writer.clone().write_all(line.as_bytes());
    };
    Ok((log, guard))
}

/// Returns the response status, or 499 as in nginx if the client disconnected before the response.
fn status(access: &Access) -> u16 {
    access.status.map_or(499, |status| status.as_u16())
}

/// Formats Apache's combined format, followed by `Cache-Status`, the host and the seconds taken.
fn combined(access: &Access) -> String {
    let Access { client, method, version, bytes, .. } = access;
    let date = httpdate::fmt_http_date(access.time);
    let time =
        format!("{}/{}/{}:{} +0000", &date[5..7], &date[8..11], &date[12..16], &date[17..25]);
    let [referer, agent, cache] = [&access.referer, &access.user_agent, &access.cache_status]
        .map(|value| value.as_ref().map_or(&b"-"[..], HeaderValue::as_bytes).escape_ascii());
    let path = access.path.as_bytes().escape_ascii();
    let host = access.host.as_deref().unwrap_or("-");
    format!(
        "{client} - - [{time}] \"{method} {path} {version:?}\" {} {bytes} \"{referer}\" \
         \"{agent}\" \"{cache}\" {host} {:.3}\n",
        status(access),
        access.duration.as_secs_f64()
    )
}

fn json(access: &Access) -> String {
    let [referer, agent, cache] = [&access.referer, &access.user_agent, &access.cache_status]
        .map(|value| value.as_ref().map(|value| String::from_utf8_lossy(value.as_bytes())));
    let line = json!({
        "time": humantime::format_rfc3339_millis(access.time).to_string(),
        "client": access.client,
        "host": access.host,
        "method": access.method.as_str(),
        "path": access.path,
        "protocol": format!("{:?}", access.version),
        "status": status(access),
        "bytes": access.bytes,
        "seconds": access.duration.as_secs_f64(),
        "referer": referer,
        "user_agent": agent,
        "cache_status": cache,
    });
    format!("{line}\n")
}

/// An append-only file that is periodically reopened by path.
struct LogFile {
    path: PathBuf,
    file: File,
    opened: Instant,
    reopen: watch::Receiver<()>,
}

impl LogFile {
    fn open(path: PathBuf, mut reopen: watch::Receiver<()>) -> io::Result<Self> {
        reopen.mark_unchanged();
        let file = aether_store::files::private_options().create(true).append(true).open(&path)?;
        Ok(Self { path, file, opened: instant(), reopen })
    }
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if (self.opened.elapsed() > REOPEN_AFTER || self.reopen.has_changed().unwrap_or(false))
            && let Ok(again) = Self::open(self.path.clone(), self.reopen.clone())
        {
            *self = again;
        }
        self.file.write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
