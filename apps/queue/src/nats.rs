//! The door for clients of NATS: subjects with wildcards, queue groups, requests and headers; and
//! with a broker, JetStream and its key-value and object stores.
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
//! let door = nats::Door::open(&node, options).await?;
//! match door.run(TcpListener::bind("127.0.0.1:4222").await?).await {}
//! # }
//! ```
//!
//! The doors of a mesh form one cluster. Each pair has a *route*, on which both say what their
//! clients subscribe to, and send the messages that match. In a closed mesh, each door holds the
//! others to their roles: a reader's door can subscribe and read streams, and change nothing.
//!
//! In reading order: `protocol` parses and encodes; a `session` decides what one connection's
//! operations do; the `router` finds their receivers, and fills each one's `outbox`; `connection`
//! drives a socket or a route; `routes` keeps those open, and `brokers` knows which broker each
//! door uses. `jetstream` and `services` are `internal` clients of the router.

mod brokers;
mod connection;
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

use aether_listener::{Accepted, Listener, Tls};
use aether_mesh::{AcceptError, Node, ServeError};
use serde_json::json;
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};
use tokio_rustls::rustls::ServerConfig;

pub use self::session::{Credentials, is_address};
use self::{
    router::{Kind, Router},
    routes::Routes,
    session::Session,
};
pub use crate::MAX_PAYLOAD;
use crate::{BrokerSlot, door::GREETING_TIMEOUT};

/// The release of nats-server that the door claims to be. Clients use newer features by it.
const VERSION: &str = "2.10.9";

/// A door's options. What it asks of its own clients isn't asked of other doors, which have
/// the rights of their nodes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// What clients must present. Default: nothing.
    pub credentials: Option<Credentials>,
    /// Makes clients switch to TLS after the door's greeting. Default: none.
    pub tls: Option<Arc<ServerConfig>>,
    /// The broker that holds the streams. Without one, the door passes JetStream's calls on to a
    /// door that has one. Doors of different brokers share only the messages outside streams.
    pub broker: BrokerSlot,
    /// The `host:port` under which the clients of all doors are told of this one, to reconnect to.
    /// Default: none; then its clients, which would present their credentials there, aren't told of
    /// other doors either.
    pub advertise: Option<String>,
}

/// A door that can't be opened: the node has one already, or has stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Routes can't be accepted.
    #[error("can't accept routes from other NATS doors")]
    Accept(#[from] AcceptError),
    /// The door can't be announced.
    #[error("can't announce the NATS door")]
    Announce(#[from] ServeError),
}

/// A server through which programs that were written for NATS exchange messages over the mesh.
///
/// **Consistency.** Outside streams: at most once, in the order of each publisher. A subscription
/// holds at its own door once a later `PING` is answered, and at the others a message delay later.
/// JetStream's calls are those of the [`Broker`](crate::Broker).
pub struct Door {
    router: Arc<Router>,
    routes: Routes,
    options: Options,
    tls: Option<Tls>,
    node: Node,
}

impl fmt::Debug for Door {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Door").field("is_tls", &self.tls.is_some()).finish_non_exhaustive()
    }
}

impl Door {
    /// Opens a node's door, and announces it to the others.
    ///
    /// # Errors
    /// The node has a door already, or has stopped.
    pub async fn open(node: &Node, options: Options) -> Result<Self, OpenError> {
        let (router, routes) =
            (Arc::new(Router::new(node, options.advertise.clone())), Routes::open(node).await?);
        let tls = options.tls.clone().map(|config| watch::channel(config).1);
        Ok(Self { router, routes, options, tls, node: node.clone() })
    }

    /// Sets [`Options::tls`] to a configuration that can be replaced while the door runs.
    #[must_use]
    pub fn reloading_tls(self, tls: Tls) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn run(self, listener: TcpListener) -> Infallible {
        self.run_until(listener, pending()).await;
        pending().await
    }

    /// Serves until `stop` completes. Each client is then served until it falls quiet, for two
    /// seconds at most, and is sent what waits for it.
    pub async fn run_until(self, listener: TcpListener, stop: impl Future<Output = ()>) {
        let (Self { router, routes, options, tls, node }, mut parts) = (self, JoinSet::new());
        parts.spawn(routes.run(Arc::clone(&router), options.broker.clone()));
        parts.spawn(jetstream::run(Arc::clone(&router), options.broker.clone(), Kind::Internal));
        let door = Arc::new((node.id().to_string(), options));
        parts.spawn(services::run(Arc::clone(&router), node));
        let mut listener = Listener::new("nats", listener).greeting_timeout(GREETING_TIMEOUT);
        if tls.is_none() {
            let info = json!({"version": VERSION, "proto": 1, "max_payload": MAX_PAYLOAD});
            let words = format!("INFO {info}\r\n-ERR 'maximum connections exceeded'\r\n");
            listener = listener.refusal(words);
        }
        let serve = |stream, accepted| {
            let tls = tls.as_ref().map(|tls| Arc::clone(&tls.borrow()));
            greet(stream, accepted, tls, Arc::clone(&router), Arc::clone(&door))
        };
        listener.serve(stop, serve).await;
    }
}

/// Sends a client the door's `INFO`, which is never encrypted, and serves it.
async fn greet(
    mut stream: TcpStream,
    accepted: Accepted,
    tls: Option<Arc<ServerConfig>>,
    router: Arc<Router>,
    door: Arc<(String, Options)>,
) -> Option<()> {
    let (name, Options { credentials, .. }) = &*door;
    let local = stream.local_addr().ok()?;
    let info = json!({
        "server_id": name, "server_name": name, "version": VERSION, "proto": 1, "go": "",
        "host": local.ip(), "port": local.port(), "client_ip": stream.peer_addr().ok()?.ip(),
        "headers": true, "jetstream": true, "max_payload": MAX_PAYLOAD,
        "auth_required": credentials.is_some(), "tls_required": tls.is_some(),
    });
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
