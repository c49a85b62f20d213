//! A NATS-compatible server: subjects with wildcards, queue groups, requests and headers. With a
//! broker it also serves JetStream, including its key-value and object stores.
//!
//! ```no_run
//! use aether_mesh::{Node, Preset};
//! use aether_queue::{Broker, nats};
//! use tokio::net::TcpListener;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::spawn(Preset::Lan).await?;
//! let mut options = nats::Options::default();
//! options.broker = Broker::create(&node, "shop", 3, Default::default()).await?.into();
//! let server = nats::Door::open(&node, options).await?;
//! match server.run(TcpListener::bind("127.0.0.1:4222").await?).await {}
//! # }
//! ```
//!
//! The NATS servers of a mesh form one cluster. Each pair of servers shares a *route*, over which
//! both announce their clients' subscriptions and forward matching messages. In a closed mesh, each
//! server checks the role of the node at the other end of a route: a node with the reader role can
//! subscribe and read streams, but not change anything.
//!
//! In reading order: `protocol` parses and encodes; a `session` executes one connection's
//! operations; the `router` finds each message's receivers and appends it to their `outbox`;
//! `connection` does the I/O of a client socket or a route; `routes` keeps the routes open; and
//! `brokers` tracks which broker each server uses. `jetstream`, `services` and `catch_up` are
//! `internal` clients of the router.

mod brokers;
mod catch_up;
mod connection;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod internal;
mod jetstream;
mod metrics;
mod outbox;
mod protocol;
mod router;
mod routes;
mod services;
mod session;

use std::{convert::Infallible, fmt, future::pending, sync::Arc};

use aether_listener::{Accepted, Listener, Stop, Tls};
use aether_mesh::{AcceptError, Node, ServeError};
use aether_task::JoinSet;
use futures::future::BoxFuture;
use serde_json::json;
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpListener, TcpStream},
    sync::watch,
};
use tokio_rustls::rustls::ServerConfig;

pub use self::session::{Credentials, is_address};
use self::{
    protocol::Refusal,
    router::{Kind, Router},
    routes::Routes,
    session::Session,
};
pub use crate::limits::MAX_PAYLOAD;
use crate::{
    broker::BrokerSlot,
    door::{GREETING_TIMEOUT, refusal_of_stranger},
};

/// The nats-server version reported to clients, which use it to enable newer features.
const VERSION: &str = "2.10.9";

/// Options of a NATS server. Credentials and TLS apply only to its clients. The permissions of
/// other servers depend on their nodes' roles in the mesh.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The credentials that clients must present. Default: none.
    pub credentials: Option<Credentials>,
    /// Requires clients to upgrade to TLS after the server's `INFO` greeting. Default: no TLS.
    pub tls: Option<Arc<ServerConfig>>,
    /// The broker that holds the streams. Without one, the server forwards JetStream requests to a
    /// server that has one. Servers of different brokers share only core NATS messages, not
    /// streams.
    pub broker: BrokerSlot,
    /// The `host:port` of this server that is advertised to the clients of all servers, for
    /// reconnecting. Default: none. If it is unset, this server also doesn't tell its clients the
    /// addresses of other servers, since the clients would send their credentials to those servers.
    pub advertise: Option<String>,
}

/// The NATS server failed to start: the node already runs one, or has stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Failed to accept routes from other servers.
    #[error("failed to accept routes from the NATS listeners of other nodes")]
    Accept(#[from] AcceptError),
    /// Failed to announce the server to the mesh.
    #[error("failed to announce the NATS listener to the mesh")]
    Announce(#[from] ServeError),
}

/// A NATS-compatible server that lets unmodified NATS clients exchange messages over the mesh.
///
/// **Consistency.** Outside streams, delivery is at most once and ordered per publisher. A
/// subscription is active on its own server once a later `PING` is answered, and on the other
/// servers one network delay later. JetStream requests have the guarantees of the
/// [`Broker`](crate::Broker).
pub struct Door {
    router: Arc<Router>,
    routes: Routes,
    options: Options,
    tls: Option<Tls>,
    /// What other accounts are told, if they are refused.
    stranger_advice: Option<&'static str>,
    node: Node,
}

impl fmt::Debug for Door {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Door").field("is_tls", &self.tls.is_some()).finish_non_exhaustive()
    }
}

impl Door {
    /// Creates the node's NATS server and announces it to the other nodes.
    ///
    /// # Errors
    /// The node already runs a NATS server, or has stopped.
    pub async fn open(node: &Node, options: Options) -> Result<Self, OpenError> {
        let router = Arc::new(Router::new(node, options.advertise.clone()));
        let routes = Routes::open(node).await?;
        let tls = options.tls.clone().map(|config| watch::channel(config).1);
        Ok(Self { router, routes, options, tls, stranger_advice: None, node: node.clone() })
    }

    /// Sets [`Options::tls`] to a configuration that can be replaced while the server runs.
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

    /// Serves until `stop` completes. Each client is then served until it goes idle, for at most
    /// two seconds, and its pending output is flushed.
    pub async fn run_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        aether_listener::run_until(stop, |stop| self.run_boxed(listener, stop)).await;
    }

    /// Boxed, so that the server is compiled in this crate.
    fn run_boxed(self, listener: TcpListener, stop: Stop) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Self { router, routes, options, tls, stranger_advice, node } = self;
            // The first client may be served before JetStream's task has run.
            jetstream::set_member(&router, options.broker.get().as_ref());
            let mut parts = JoinSet::new();
            parts.spawn(catch_up::run(Arc::clone(&router)));
            parts.spawn(routes.run(Arc::clone(&router), options.broker.clone()));
            parts.spawn(jetstream::run(
                Arc::clone(&router),
                options.broker.clone(),
                Kind::Internal,
            ));
            let server = Arc::new((node.id().to_string(), options));
            parts.spawn(services::run(Arc::clone(&router), node));
            let mut listener = Listener::new("nats", listener).greeting_timeout(GREETING_TIMEOUT);
            // A client that expects TLS couldn't read a plaintext error.
            if tls.is_none() {
                let info = json!({"version": VERSION, "proto": 1, "max_payload": MAX_PAYLOAD});
                let refusal = format!("INFO {info}\r\n-ERR 'maximum connections exceeded'\r\n");
                listener = listener.refusal(refusal);
            }
            let serve = |stream, accepted| {
                let tls = tls.as_ref().map(|tls| Arc::clone(&tls.borrow()));
                greet(
                    stream,
                    accepted,
                    tls,
                    stranger_advice,
                    Arc::clone(&router),
                    Arc::clone(&server),
                )
            };
            listener.serve(stop.requested(), serve).await;
        })
    }
}

/// Sends the `INFO` greeting, which is never encrypted, and then serves the client.
async fn greet(
    mut stream: TcpStream,
    accepted: Accepted,
    tls: Option<Arc<ServerConfig>>,
    stranger_advice: Option<&str>,
    router: Arc<Router>,
    server: Arc<(String, Options)>,
) -> Option<()> {
    let (name, Options { credentials, .. }) = &*server;
    let refusal = refusal_of_stranger(&stream, &accepted, stranger_advice).await;
    let local = stream.local_addr().ok()?;
    let info = json!({
        "server_id": name, "server_name": name, "version": VERSION, "proto": 1, "go": "",
        "host": local.ip(), "port": local.port(), "client_ip": stream.peer_addr().ok()?.ip(),
        "headers": true, "jetstream": true, "max_payload": MAX_PAYLOAD,
        "auth_required": credentials.is_some(), "tls_required": tls.is_some(),
    });
    if let Some(why) = refusal {
        stream.write_all(format!("INFO {info}\r\n").as_bytes()).await.ok()?;
        let error = format!("-ERR '{}: {why}'\r\n", Refusal::Unauthorized);
        match tls {
            None => accepted.reject(stream, error.as_bytes()).await,
            Some(tls) => {
                let stream = accepted.handshake(stream, tls).await?;
                Box::pin(accepted.reject(stream, error.as_bytes())).await;
            }
        }
        return None;
    }
    let mut session = Session::client(router, credentials.clone(), info);
    stream.write_all(session.info().as_bytes()).await.ok()?;
    match tls {
        None => connection::serve(stream, session, Some(&accepted)).await,
        Some(tls) => {
            let stream = accepted.handshake(stream, tls).await?;
            Box::pin(connection::serve(stream, session, Some(&accepted))).await;
        }
    }
    Some(())
}
