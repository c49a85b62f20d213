//! A client's connection: accepting it, its handshakes, and closing it when it is idle.

use std::{
    convert::Infallible,
    net::IpAddr,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use aether_listener::{Accepted, Listener, budget::Files};
use aether_task::JoinSet;
use futures::{FutureExt as _, StreamExt as _, future::OptionFuture};
use http::{Response, header};
use http_body::Body as _;
use http_body_util::{BodyStream, StreamBody};
use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::sleep,
};

use super::{
    Server, proxy_protocol,
    turns::{Turns, limit_unsent},
    write_timeout::WriteTimeout,
};
use crate::{
    body::{Body, Failure},
    interim::InterimQueue,
    origin::Origin,
    windows,
};

/// Timeout for a client to send a request head.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// After this long without a new request, a connection stops accepting requests, and closes once
/// the pending ones finish.
const IDLE_TIMEOUT: Duration = Duration::from_secs(25);
/// Maximum size of a request head, in bytes.
const MAX_HEAD: usize = 64 << 10;
/// Maximum concurrent requests on an HTTP/2 connection.
const MAX_STREAMS: u32 = 128;

type Builder = auto::Builder<TokioExecutor>;

/// The state that the requests of a connection share.
pub(super) struct Connection {
    pub(super) peer: IpAddr,
    pub(super) interim: InterimQueue,
    accepted: Accepted,
    /// The one file descriptor reserved for the connection besides its socket.
    spare_file: Arc<Semaphore>,
    /// Whether a request has come since the last check for idleness.
    is_used: AtomicBool,
    tunnels: Mutex<JoinSet<()>>,
}

/// A permit to open one file descriptor for a request: a stored body, or a connection to the
/// origin.
pub(super) enum FilePermit {
    Spare { _permit: OwnedSemaphorePermit },
    Extra { _file: Files },
}

impl Connection {
    /// Returns a request's permit, unless the process is low on file descriptors.
    pub(super) fn reserve_file(&self) -> Option<FilePermit> {
        match Arc::clone(&self.spare_file).try_acquire_owned() {
            Ok(permit) => Some(FilePermit::Spare { _permit: permit }),
            Err(_) => self.accepted.reserve_file().map(|file| FilePermit::Extra { _file: file }),
        }
    }

    /// Runs a tunnel until the server stops. The connection counts as open while the tunnel runs.
    pub(super) fn spawn(
        &self,
        tunnel: impl Future<Output = ()> + Send + 'static,
        file: Option<FilePermit>,
    ) {
        let accepted = self.accepted.clone();
        let mut tunnels = self.tunnels.lock().unwrap_or_else(PoisonError::into_inner);
        while tunnels.try_join_next().is_some() {}
        tunnels.spawn(async move {
            let _file = file;
            tokio::select! {
                () = tunnel => {}
                () = accepted.stopping() => {}
            }
        });
    }

    /// Keeps a response's file descriptor permit until the response is sent, and ends an event
    /// stream on shutdown.
    pub(super) fn attach(
        &self,
        response: Response<Body>,
        file: Option<FilePermit>,
    ) -> Response<Body> {
        let kind = response.headers().get(header::CONTENT_TYPE);
        let is_endless = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream"))
            && response.body().size_hint().exact().is_none();
        let response = response.map(|body| body.guard(file));
        if !is_endless {
            return response;
        }
        let accepted = self.accepted.clone();
        let stopping = async move { accepted.stopping().await };
        response.map(|body| Body::new(StreamBody::new(BodyStream::new(body).take_until(stopping))))
    }

    /// Waits until no request has come for a while.
    async fn idle(&self) {
        sleep(HEAD_TIMEOUT).await;
        while self.is_used.swap(false, Ordering::Relaxed) {
            sleep(IDLE_TIMEOUT).await;
        }
    }
}

pub(super) async fn accept_all<O: Origin>(
    server: Arc<Server<O>>,
    listener: TcpListener,
    stop: impl Future<Output = ()>,
) {
    let mut listener =
        Listener::new("edge", listener).files_per_connection(2).greeting_timeout(HEAD_TIMEOUT);
    listener = listener.drain_timeout(server.drain_timeout);
    if server.tls.is_none() {
        let words = aether_listener::http::refusal("text/plain", "too many connections\n");
        listener = listener.refusal(words);
    }
    let builder = Arc::new(protocols());
    let serve = |stream, accepted: Accepted| {
        let server = server.clone();
        let builder = builder.clone();
        async move {
            let peer = accepted.peer();
            if let Err(error) = shake_hands(server, &builder, stream, accepted).await {
                tracing::debug!(%peer, %error, "connection closed with an error");
            }
        }
    };
    listener.serve(stop, serve).await;
}

fn protocols() -> Builder {
    let mut builder = aether_listener::http::builder();
    let mut first = builder.http1();
    // hyper allows 100 headers. Setting that limit here would cost two allocations per request.
    first.header_read_timeout(HEAD_TIMEOUT).max_buf_size(MAX_HEAD);
    let mut second = builder.http2();
    second.max_concurrent_streams(MAX_STREAMS).enable_connect_protocol();
    second.max_header_list_size(u32::try_from(MAX_HEAD).unwrap_or(u32::MAX));
    second.initial_stream_window_size(windows::CLIENT.stream);
    second.initial_connection_window_size(windows::CLIENT.connection);
    builder
}

/// Handles the PROXY header and the TLS handshake, and then serves the connection.
async fn shake_hands<O: Origin>(
    server: Arc<Server<O>>,
    builder: &Builder,
    mut stream: TcpStream,
    accepted: Accepted,
) -> Result<(), Failure> {
    let mut peer = accepted.peer().ip().to_canonical();
    if server.has_proxy_protocol && server.forwarding.is_proxy(peer) {
        peer = proxy_protocol::read(&mut stream).await?.unwrap_or(peer).to_canonical();
    }
    let limiter = server.connections.clone().filter(|_| !server.forwarding.is_proxy(peer));
    let slot =
        limiter.map(|limiter| limiter.admit(peer).ok_or("too many connections from this client"));
    let _slot = slot.transpose()?;
    limit_unsent(&stream);
    let stream = Turns::new(WriteTimeout::new(stream, server.write_timeout));
    let tls = server.tls.as_ref().map(|tls| tls.borrow().clone());
    match tls {
        None => Box::pin(serve(server, builder, stream, accepted, peer)).await,
        Some(tls) => {
            let hook = server.before_handshake.as_ref();
            let handshake = accepted.handshake_after(stream, tls, |hello| {
                OptionFuture::from(hook.and_then(|hook| hook.prepare(&hello))).map(drop)
            });
            let stream = handshake.await.ok_or("the TLS handshake failed")?;
            Box::pin(serve(server, builder, stream, accepted, peer)).await
        }
    }
}

async fn serve<O: Origin>(
    server: Arc<Server<O>>,
    builder: &Builder,
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    accepted: Accepted,
    peer: IpAddr,
) -> Result<(), Failure> {
    let (interim, is_used, tunnels) = Default::default();
    let spare_file = Arc::new(Semaphore::new(1));
    let connection = Arc::new(Connection { peer, interim, accepted, spare_file, is_used, tunnels });
    let stream = TokioIo::new(connection.interim.wrap(stream));
    let shared = connection.clone();
    let service = service_fn(move |request| {
        shared.accepted.set_established();
        shared.is_used.store(true, Ordering::Relaxed);
        let server = server.clone();
        let connection = shared.clone();
        async move { Ok::<_, Infallible>(server.answer(request, &connection).await) }
    });
    let http = builder.serve_connection_with_upgrades(stream, service);
    let stop = async {
        tokio::select! {
            () = connection.idle() => {}
            () = connection.accepted.stopping() => {}
        }
    };
    let served = aether_listener::http::drive(http, stop, |open| open.graceful_shutdown()).await;
    let tunnels =
        std::mem::take(&mut *connection.tunnels.lock().unwrap_or_else(PoisonError::into_inner));
    tunnels.join_all().await;
    served
}
