//! What servers of HTTP/1.1 and HTTP/2 share.

use std::{
    pin::{Pin, pin},
    time::Duration,
};

use hyper_util::{
    rt::{TokioExecutor, TokioTimer},
    server::conn::auto::Builder,
};

/// The time limit for a request's head by HTTP/1.1, which includes idling before it.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a request's head by HTTP/1.1: twice that of the longest URL.
const MAX_HEAD: usize = 128 << 10;
/// The interval at which a silent HTTP/2 client is pinged, and the time limit for its answer.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// The bytes that an HTTP/2 client may send ahead on one stream.
const STREAM_WINDOW: u32 = 256 << 10;
/// The same on all streams. `h2` counts each unread frame as 256 bytes, and closes the connection
/// when they exceed half of this. So that flow control holds a client back first, that half has
/// room for a stream's window full of the smallest gRPC messages, which have 5 bytes.
const CONNECTION_WINDOW: u32 = 128 * STREAM_WINDOW;

/// Returns a builder of connections, with timeouts, HTTP/2's windows and its keepalive set.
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

/// Drives a connection to its end. When `stop` completes, calls `shut_down`, which is the
/// connection's `graceful_shutdown`: it then takes no new requests.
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

/// Returns a response of status 503, for [`Listener::refusal`](crate::Listener::refusal).
pub fn refusal(content_type: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: {content_type}\r\n\
         Content-Length: {}\r\nRetry-After: 1\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )
}
