//! Shared code for HTTP/1.1 and HTTP/2 servers.

mod connection;
mod guard;
mod range;

use std::{
    pin::{Pin, pin},
    time::Duration,
};

use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioExecutor, TokioTimer},
    server::conn::auto::Builder,
};

pub use self::{connection::Connection, guard::Guard, range::byte_range};

/// Timeout for reading an HTTP/1.1 request head, including idle time before the request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of an HTTP/1.1 request head: twice the longest URL.
const MAX_HEAD: usize = 128 << 10;
/// Interval between pings to an idle HTTP/2 client, and the timeout for its reply.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// The HTTP/2 flow control window of one stream, in bytes.
const STREAM_WINDOW: u32 = 256 << 10;
/// The HTTP/2 flow control window of a whole connection. `h2` counts each unread frame as 256
/// bytes, and closes the connection when the total exceeds half of this window. So the window must
/// be large enough that a client sending the smallest gRPC messages (5 bytes) fills its stream
/// window, and is blocked by flow control, before it reaches that limit.
const CONNECTION_WINDOW: u32 = 128 * STREAM_WINDOW;

/// Returns a connection builder with timeouts, HTTP/2 windows and HTTP/2 keepalive configured.
pub fn builder() -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    let mut http1 = builder.http1();
    http1.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(MAX_HEAD);
    let mut http2 = builder.http2();
    http2.timer(TokioTimer::new());
    http2.keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_TIMEOUT);
    http2.initial_stream_window_size(STREAM_WINDOW);
    http2.initial_connection_window_size(CONNECTION_WINDOW);
    builder
}

/// Returns a builder for HTTP/1.1 alone, with the same limits. The other [`builder`] can't refuse
/// HTTP/2 on connections that may be upgraded.
pub fn http1_builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_buf_size(MAX_HEAD);
    builder
}

/// Drives a connection to its end. When `stop` completes, calls `shut_down`, which is the
/// connection's `graceful_shutdown`: the connection then accepts no new requests.
pub async fn drive<T, C: Future<Output = T>>(
    connection: C,
    stop: impl Future<Output = ()>,
    shut_down: impl FnOnce(Pin<&mut C>),
) -> T {
    let mut connection = pin!(connection);
    tokio::select! {
        served = &mut connection => return served,
        () = stop => shut_down(connection.as_mut()),
    }
    connection.await
}

/// Returns a 503 response, for [`Listener::refusal`](crate::Listener::refusal).
pub fn refusal(content_type: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: {content_type}\r\n\
         Content-Length: {}\r\nRetry-After: 1\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )
}
