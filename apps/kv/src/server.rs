//! The server for the etcd-compatible API: etcd v3 over gRPC and JSON, on one port.
//!
//! It differs from etcd in these corner cases:
//!
//! - For a request with two errors, it may report a different one.
//! - With `sort_target` and `limit`, the whole range is always sorted first. With
//!   `Idempotency-Key`, a descending sort in a transaction that writes has equal keys in descending
//!   order.
//! - A negative revision counts as 0.
//! - A second `Lock` or `Campaign` with the same lease keeps its place, but makes a revision.
//! - In JSON, base64 may lack its padding, so `"foo"` is two bytes. Field names may be in any case.
//!   The body `null`, and bytes after the object, are refused with 400.

mod authority;
mod batching;
mod cluster;
mod election;
mod exchange;
#[cfg(all(fuzzing, feature = "door"))]
pub(crate) mod fuzz;
mod health;
mod kv;
mod observation;
mod requests;
mod responses;
mod routes;
mod status;
mod watch;

use std::{convert::Infallible, fmt, future::pending, io::Cursor, net::SocketAddr, sync::Arc};

use aether_listener::{Accepted, Listener, Stop, Tls, http::Connection};
use futures::future::BoxFuture;
use serde_json::json;
use tokio::{
    io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::rustls::ServerConfig;

use self::batching::Batching;
use crate::store::Store;

/// The maximum number of concurrent calls on one connection. Each waiting lock counts as a call.
const MAX_STREAMS: u32 = 16_384;
/// The length of the HTTP/2 client connection preface.
const PREFACE_LEN: usize = 24;

type Lookup = dyn Fn() -> Result<Store, String> + Send + Sync;

/// A server that exposes a store through an etcd-compatible API.
///
/// The server is stateless, so clients can use the server of any member. It has no users or
/// passwords: anyone who can connect has full access, unless [TLS](Self::tls) requires client
/// certificates, or the server is for its [own account only](Self::own_account_only). Requests from
/// web pages are rejected.
#[derive(Clone)]
pub struct Door {
    store: Arc<Lookup>,
    tls: Option<Tls>,
    /// What other accounts are told, if they are refused.
    stranger_advice: Option<&'static str>,
}

impl fmt::Debug for Door {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Door").field("is_tls", &self.tls.is_some()).finish_non_exhaustive()
    }
}

impl Door {
    /// Creates a server for a store.
    pub fn new(store: Store) -> Self {
        Self::to(move || Ok(store.clone()))
    }

    /// Creates a server that looks up its store for each call. While the lookup fails, gRPC clients
    /// can't connect, and JSON calls fail with the lookup's error message.
    pub fn to(store: impl Fn() -> Result<Store, String> + Send + Sync + 'static) -> Self {
        Self { store: Arc::new(store), tls: None, stranger_advice: None }
    }

    /// Enables TLS.
    #[must_use]
    pub fn tls(self, config: ServerConfig) -> Self {
        self.reloading_tls(tokio::sync::watch::channel(Arc::new(config)).1)
    }

    /// Enables TLS with a configuration that can be replaced while the server runs.
    #[must_use]
    pub fn reloading_tls(self, tls: Tls) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Serves only the [account](aether_listener::account) that runs this process. Any other client
    /// is refused with `advice`, which is one line without quotes.
    #[must_use]
    pub fn own_account_only(self, advice: &'static str) -> Self {
        Self { stranger_advice: Some(advice), ..self }
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn run(self, listener: TcpListener) -> Infallible {
        self.run_until(listener, pending()).await;
        pending().await
    }

    /// Serves until `stop` completes. Streams and pending lock requests then fail as unavailable,
    /// so that clients switch to another member. Other calls get five seconds to finish.
    pub async fn run_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        aether_listener::run_until(stop, |stop| self.run_boxed(listener, stop)).await;
    }

    /// Boxed, so that the server is compiled in this crate.
    fn run_boxed(self, listener: TcpListener, stop: Stop) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut listener = Listener::new("etcd", listener);
            if self.tls.is_none() {
                let text = "too many connections";
                let body = json!({"error": text, "message": text, "code": 14}).to_string();
                listener =
                    listener.refusal(aether_listener::http::refusal("application/json", &body));
            }
            listener
                .serve(stop.requested(), |stream, accepted| self.clone().accept(stream, accepted))
                .await;
        })
    }

    async fn accept(self, stream: TcpStream, accepted: Accepted) -> Option<()> {
        let local = stream.local_addr().ok()?;
        let refusal = match self.stranger_advice {
            Some(advice) => accepted.refusal_of_stranger(&stream, advice).await,
            None => None,
        };
        let Some(tls) = &self.tls else {
            return Box::pin(self.serve(stream, local, refusal, &accepted)).await;
        };
        let mut config = ServerConfig::clone(&tls.borrow());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let stream = accepted.handshake(stream, Arc::new(config)).await?;
        Box::pin(self.serve(stream, local, refusal, &accepted)).await
    }

    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        local: SocketAddr,
        refusal: Option<String>,
        accepted: &Accepted,
    ) -> Option<()> {
        let mut builder = aether_listener::http::builder();
        let mut http2 = builder.http2();
        http2.max_concurrent_streams(MAX_STREAMS);
        // Clients cancel many calls at once when they shut down or time out.
        http2.max_pending_accept_reset_streams(MAX_STREAMS as usize);
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let (reader, writer) = io::split(stream);
        let reader = await_preface(reader, accepted).await.ok()?;
        let is_http2 = reader.get_ref().0.get_ref().len() == PREFACE_LEN;
        // gRPC clients fail over only if they can't connect, so HTTP/2 is disabled while there is
        // no running store. HTTP/1 clients get an error message.
        let store = (self.store)().ok().filter(|store| store.0.group.status().is_ok());
        let has_store = store.is_some();
        let writer = if is_http2 { Batching::on(writer) } else { Batching::off(writer) };
        let stream = io::join(authority::FixAuthority::new(reader), writer);
        let stop = async {
            tokio::select! {
                () = accepted.stopping() => {}
                Some(_) = async { store?.stopped().await; Some(()) } => {}
            }
        };
        let connection = Connection::new(stream, stop, |request| {
            accepted.set_established();
            routes::route((self.store)(), scheme, local, refusal.clone(), accepted.clone(), request)
        });
        let served = if has_store { connection.serve(builder) } else { connection.serve_http1() };
        served
            .await
            .inspect_err(|error| tracing::debug!(%error, "etcd client connection failed"))
            .ok()
    }
}

/// Marks the connection as established once the HTTP/2 preface arrives, because gRPC clients
/// connect long before their first call. Returns a reader that replays the consumed bytes.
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
