//! etcd's door: its v3 API by gRPC and by JSON, on one port.

mod authority;
mod cluster;
mod election;
mod exchange;
mod health;
mod kv;
mod requests;
mod responses;
mod routes;
mod status;
mod watch;

use std::{convert::Infallible, fmt, net::SocketAddr, sync::Arc, time::Duration};

use hyper::service::service_fn;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_rustls::{TlsAcceptor, rustls::ServerConfig};

use crate::store::Store;

/// The maximum number of connections. Further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 16_384;
/// The maximum concurrent calls on one connection, which includes each waiting lock.
const MAX_STREAMS: u32 = 16_384;
/// The time limit for a TLS handshake, a request's head, and the answer to a ping.
const PATIENCE: Duration = Duration::from_secs(20);
/// The interval at which idle HTTP/2 clients are pinged, so that a dead one's watches end.
const PING: Duration = Duration::from_secs(60);

type Lookup = dyn Fn() -> Result<Store, String> + Send + Sync;

/// A server through which programs that were written for etcd use a store.
///
/// It keeps no state, so any member's door answers alike. It has no users or passwords: whoever can
/// connect can do everything, unless [TLS](Self::tls) asks for client certificates. Requests from
/// web pages are refused.
#[derive(Clone)]
pub struct Door {
    store: Arc<Lookup>,
    tls: Option<TlsAcceptor>,
}

impl fmt::Debug for Door {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Door").field("is_tls", &self.tls.is_some()).finish_non_exhaustive()
    }
}

impl Door {
    /// Creates a door to a store.
    pub fn new(store: Store) -> Self {
        Self::to(move || Ok(store.clone()))
    }

    /// Creates a door that looks up its store for each call. While that fails, gRPC clients
    /// can't connect, and JSON calls are refused with the error's text.
    pub fn to(store: impl Fn() -> Result<Store, String> + Send + Sync + 'static) -> Self {
        Self { store: Arc::new(store), tls: None }
    }

    /// Makes the door speak TLS.
    #[must_use]
    pub fn tls(self, mut config: ServerConfig) -> Self {
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Self { tls: Some(Arc::new(config).into()), ..self }
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn run(self, listener: TcpListener) -> Infallible {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                Some(_) = connections.join_next() => {}
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => {
                    match accepted {
                        Ok((stream, _)) => drop(connections.spawn(self.clone().accept(stream))),
                        Err(error) => {
                            tracing::warn!(%error, "the door can't accept a connection");
                            tokio::time::sleep(Duration::from_millis(100)).await;
                        }
                    }
                }
            }
        }
    }

    async fn accept(self, stream: TcpStream) -> Option<()> {
        stream.set_nodelay(true).ok()?;
        let local = stream.local_addr().ok()?;
        match &self.tls {
            None => Box::pin(self.serve(stream, local)).await,
            Some(tls) => {
                let stream = tokio::time::timeout(PATIENCE, tls.accept(stream)).await.ok()?.ok()?;
                Box::pin(self.serve(stream, local)).await
            }
        }
    }

    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        local: SocketAddr,
    ) -> Option<()> {
        let mut builder = auto::Builder::new(TokioExecutor::new());
        builder.http1().timer(TokioTimer::new()).header_read_timeout(PATIENCE);
        let mut http2 = builder.http2();
        http2.timer(TokioTimer::new()).keep_alive_interval(PING).keep_alive_timeout(PATIENCE);
        http2.max_concurrent_streams(MAX_STREAMS);
        // Clients cancel many calls at once when they shut down or time out.
        http2.max_pending_accept_reset_streams(MAX_STREAMS as usize);
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let service = service_fn(|request| {
            let store = (self.store)();
            async move { Ok::<_, Infallible>(routes::route(store, (scheme, local), request).await) }
        });
        // gRPC clients leave a member only if they can't connect. Others are told the reason.
        let store = (self.store)().ok().filter(|store| store.0.group.status().is_ok());
        if store.is_none() {
            builder = builder.http1_only();
        }
        let (reader, writer) = tokio::io::split(stream);
        let stream = TokioIo::new(tokio::io::join(authority::Mended::new(reader), writer));
        let mut connection = std::pin::pin!(builder.serve_connection(stream, service));
        let served = tokio::select! {
            served = connection.as_mut() => served,
            Some(_) = async { store?.stopped().await; Some(()) } => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        served.inspect_err(|error| tracing::debug!(%error, "a client of the door left")).ok()
    }
}
