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

use std::{convert::Infallible, fmt, future::pending, io::Cursor, net::SocketAddr, sync::Arc};

use aether_listener::{Accepted, Listener, Tls};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::{
    io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::rustls::ServerConfig;

use crate::store::Store;

/// The maximum concurrent calls on one connection, which includes each waiting lock.
const MAX_STREAMS: u32 = 16_384;
/// The length of the preface with which an HTTP/2 client begins.
const PREFACE_LEN: usize = 24;

type Lookup = dyn Fn() -> Result<Store, String> + Send + Sync;

/// A server through which programs that were written for etcd use a store.
///
/// It keeps no state, so any member's door answers alike. It has no users or passwords: whoever can
/// connect can do everything, unless [TLS](Self::tls) asks for client certificates. Requests from
/// web pages are refused.
#[derive(Clone)]
pub struct Door {
    store: Arc<Lookup>,
    tls: Option<Tls>,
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
    pub fn tls(self, config: ServerConfig) -> Self {
        self.reloading_tls(tokio::sync::watch::channel(Arc::new(config)).1)
    }

    /// Makes the door speak TLS by a configuration that can be replaced while it runs.
    #[must_use]
    pub fn reloading_tls(self, tls: Tls) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn run(self, listener: TcpListener) -> Infallible {
        self.run_until(listener, pending()).await;
        pending().await
    }

    /// Serves until `stop` completes. Streams and waits for locks then end as unavailable, so that
    /// clients move on, and other calls get five seconds to finish.
    pub async fn run_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        let mut listener = Listener::new("etcd", listener);
        if self.tls.is_none() {
            let text = "too many connections";
            let body = json!({"error": text, "message": text, "code": 14}).to_string();
            listener = listener.refusal(aether_listener::http::refusal("application/json", &body));
        }
        listener.serve(stop, |stream, accepted| self.clone().accept(stream, accepted)).await;
    }

    async fn accept(self, stream: TcpStream, accepted: Accepted) -> Option<()> {
        let local = stream.local_addr().ok()?;
        let Some(tls) = &self.tls else {
            return Box::pin(self.serve(stream, local, &accepted)).await;
        };
        let mut config = ServerConfig::clone(&tls.borrow());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let stream = accepted.handshake(stream, Arc::new(config)).await?;
        Box::pin(self.serve(stream, local, &accepted)).await
    }

    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        local: SocketAddr,
        accepted: &Accepted,
    ) -> Option<()> {
        let mut builder = aether_listener::http::builder();
        let mut http2 = builder.http2();
        http2.max_concurrent_streams(MAX_STREAMS);
        // Clients cancel many calls at once when they shut down or time out.
        http2.max_pending_accept_reset_streams(MAX_STREAMS as usize);
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let service = service_fn(|request| {
            accepted.set_established();
            let answer = routes::route((self.store)(), (scheme, local), accepted.clone(), request);
            async move { Ok::<_, Infallible>(answer.await) }
        });
        let (reader, writer) = io::split(stream);
        let reader = await_preface(reader, accepted).await.ok()?;
        // gRPC clients leave a member only if they can't connect. Others are told the reason.
        let store = (self.store)().ok().filter(|store| store.0.group.status().is_ok());
        if store.is_none() {
            builder = builder.http1_only();
        }
        let stream = TokioIo::new(io::join(authority::Mended::new(reader), writer));
        let stop = async {
            tokio::select! {
                () = accepted.stopping() => {}
                Some(_) = async { store?.stopped().await; Some(()) } => {}
            }
        };
        let connection = builder.serve_connection(stream, service);
        let served =
            aether_listener::http::drive(connection, stop, |open| open.graceful_shutdown());
        served.await.inspect_err(|error| tracing::debug!(%error, "a client of the door left")).ok()
    }
}

/// Counts HTTP/2's preface as a greeting, since gRPC clients connect long before their first call.
/// Returns the whole input.
async fn await_preface<R: AsyncRead + Unpin>(
    mut reader: R,
    accepted: &Accepted,
) -> io::Result<io::Chain<Cursor<Vec<u8>>, R>> {
    let mut start = vec![0; 4];
    reader.read_exact(&mut start).await?;
    if start == b"PRI " {
        start.resize(PREFACE_LEN, 0);
        reader.read_exact(&mut start[4..]).await?;
        accepted.set_established();
    }
    Ok(Cursor::new(start).chain(reader))
}
