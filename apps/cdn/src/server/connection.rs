//! A client's connection: accepting it, its handshakes, and closing it when it is idle.

use std::{
    convert::Infallible,
    io,
    net::{IpAddr, SocketAddr},
    pin::pin,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    task::JoinSet,
    time::timeout,
};
use tokio_io_timeout::TimeoutStream;
use tokio_rustls::TlsAcceptor;

use super::{Server, proxy_protocol};
use crate::{body::Failure, interim::InterimQueue, origin::Origin};

/// Timeout for a client to finish a handshake, or to send a request head.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection without a new request for this long takes no more, and closes after its last.
const IDLE_TIMEOUT: Duration = Duration::from_secs(25);
/// Interval between HTTP/2 pings, and the silence after which TCP probes a connection.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum size of a request head, in bytes.
const MAX_HEAD: usize = 64 << 10;
/// Maximum number of headers in a request.
const MAX_FIELDS: usize = 100;
/// Maximum concurrent requests on an HTTP/2 connection.
const MAX_STREAMS: u32 = 128;
/// The bytes that an HTTP/2 client may send ahead, on one stream and on all. A WebSocket or upload
/// whose origin doesn't read must not block the others.
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 4 << 20;
/// Maximum unsent bytes in the kernel for a slow client: enough to keep it busy. More would cost
/// memory per connection, and let some clients starve the others.
#[cfg(target_os = "linux")]
const MAX_UNSENT: u32 = 256 << 10;
/// Maximum concurrent connections. Further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 16 << 10;

type Builder = auto::Builder<TokioExecutor>;

/// The state that the requests of a connection share.
pub(super) struct Connection {
    pub(super) peer: IpAddr,
    pub(super) interim: InterimQueue,
    /// Whether a request has come since the last check for idleness.
    is_used: AtomicBool,
    tunnels: Mutex<JoinSet<()>>,
}

impl Connection {
    /// Runs a tunnel, for which the connection goes on counting as open.
    pub(super) fn spawn(&self, tunnel: impl Future<Output = ()> + Send + 'static) {
        let mut tunnels = self.tunnels.lock().unwrap_or_else(PoisonError::into_inner);
        while tunnels.try_join_next().is_some() {}
        tunnels.spawn(tunnel);
    }
}

pub(super) async fn accept_all<O: Origin>(
    server: Arc<Server<O>>,
    listener: TcpListener,
) -> io::Result<()> {
    // Connections inherit this. It ends the tunnels and event streams of clients that vanished.
    let _ =
        SockRef::from(&listener).set_tcp_keepalive(&TcpKeepalive::new().with_time(PING_INTERVAL));
    let (permits, builder) = (Arc::new(Semaphore::new(MAX_CONNECTIONS)), Arc::new(protocols()));
    let mut connections = JoinSet::new();
    loop {
        let permit = permits.clone().acquire_owned().await.map_err(io::Error::other)?;
        let (stream, peer) = accept(&listener).await?;
        while connections.try_join_next().is_some() {}
        let (server, builder) = (server.clone(), builder.clone());
        connections.spawn(async move {
            let _permit = permit;
            if let Err(error) = shake_hands(server, &builder, stream, peer.ip()).await {
                tracing::debug!(%peer, %error, "a connection ended early");
            }
        });
    }
}

/// The errors for too many open sockets: `WSAEMFILE` and `WSAENOBUFS`, or `ENFILE` and `EMFILE`.
const EXHAUSTED: [i32; 2] = if cfg!(windows) { [10024, 10055] } else { [23, 24] };

/// Accepts the next connection. A connection aborted in the backlog isn't fatal.
async fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    loop {
        match listener.accept().await {
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) if error.raw_os_error().is_some_and(|code| EXHAUSTED.contains(&code)) => {
                tracing::warn!(%error, "no connection is taken until others have ended");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            taken => return taken,
        }
    }
}

fn protocols() -> Builder {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    let mut first = builder.http1();
    first.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).max_headers(MAX_FIELDS);
    first.max_buf_size(MAX_HEAD);
    let mut second = builder.http2();
    second.timer(TokioTimer::new()).max_concurrent_streams(MAX_STREAMS);
    second.max_header_list_size(u32::try_from(MAX_HEAD).unwrap_or(u32::MAX));
    second.initial_stream_window_size(STREAM_WINDOW);
    second.initial_connection_window_size(CONNECTION_WINDOW);
    second.keep_alive_interval(PING_INTERVAL).enable_connect_protocol();
    builder
}

/// Reads what precedes HTTP, and then serves the connection.
async fn shake_hands<O: Origin>(
    server: Arc<Server<O>>,
    builder: &Builder,
    mut stream: TcpStream,
    peer: IpAddr,
) -> Result<(), Failure> {
    // Send small responses immediately. If this fails, they are only delayed.
    let _ = stream.set_nodelay(true);
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(&stream).set_tcp_notsent_lowat(MAX_UNSENT);
    let mut peer = peer.to_canonical();
    if server.has_proxy_protocol && server.forwarding.is_proxy(peer) {
        let client = timeout(HEAD_TIMEOUT, proxy_protocol::read(&mut stream)).await??;
        peer = client.unwrap_or(peer).to_canonical();
    }
    let limiter = server.connections.clone().filter(|_| !server.forwarding.is_proxy(peer));
    let slot = limiter.map(|limiter| limiter.admit(peer).ok_or("the client has too many"));
    let _slot = slot.transpose()?;
    let mut stream = TimeoutStream::new(stream);
    stream.set_write_timeout(Some(server.write_timeout));
    let stream = Box::pin(stream);
    let tls = server.tls.as_ref().map(|tls| TlsAcceptor::from(tls.borrow().clone()));
    match tls {
        None => Box::pin(serve(server, builder, stream, peer)).await,
        Some(tls) => {
            let stream = timeout(HEAD_TIMEOUT, Box::pin(tls.accept(stream))).await??;
            Box::pin(serve(server, builder, stream, peer)).await
        }
    }
}

async fn serve<O: Origin>(
    server: Arc<Server<O>>,
    builder: &Builder,
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    peer: IpAddr,
) -> Result<(), Failure> {
    let (interim, is_used, tunnels) = Default::default();
    let connection = Arc::new(Connection { peer, interim, is_used, tunnels });
    let (stream, shared) = (TokioIo::new(connection.interim.wrap(stream)), connection.clone());
    let service = service_fn(move |request| {
        shared.is_used.store(true, Ordering::Relaxed);
        let (server, connection) = (server.clone(), shared.clone());
        async move { Ok::<_, Infallible>(server.answer(request, &connection).await) }
    });
    let mut http = pin!(builder.serve_connection_with_upgrades(stream, service));
    let mut patience = HEAD_TIMEOUT;
    let served = loop {
        if let Ok(served) = timeout(patience, &mut http).await {
            break served;
        }
        if connection.is_used.swap(false, Ordering::Relaxed) {
            patience = IDLE_TIMEOUT;
        } else if patience == HEAD_TIMEOUT {
            return Err("the client has sent no request".into());
        } else {
            http.as_mut().graceful_shutdown();
            break (&mut http).await;
        }
    };
    let tunnels =
        std::mem::take(&mut *connection.tunnels.lock().unwrap_or_else(PoisonError::into_inner));
    tunnels.join_all().await;
    served
}
