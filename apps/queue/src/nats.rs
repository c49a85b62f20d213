//! The door for clients of core NATS: subjects with wildcards, queue groups, requests and headers.
//!
//! The doors of a mesh form one cluster. Each pair has a *route*, on which both say what their
//! clients subscribe to, and send the messages that match.
//!
//! In reading order: `protocol` parses and encodes; a `session` decides what one connection's
//! operations do; the `router` finds their receivers in the tree of `subjects`, and fills each
//! one's `outbox`; `connection` drives a socket or a route; `routes` keeps those open.

mod connection;
mod metrics;
mod outbox;
mod protocol;
mod router;
mod routes;
mod session;
mod subjects;

use std::{convert::Infallible, fmt, sync::Arc, time::Duration};

use aether_mesh::{AcceptError, Node, ServeError};
use serde_json::json;
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, rustls::ServerConfig};

pub use self::{protocol::MAX_PAYLOAD, session::Credentials};
use self::{router::Router, routes::Routes, session::Session};

/// The release of nats-server that the door claims to be. Clients use newer features by it.
const VERSION: &str = "2.10.9";
/// The maximum number of clients. Further ones wait to be accepted.
const MAX_CLIENTS: usize = 16_384;
/// The time limit for a TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);

/// What a door asks of its own clients. The other doors of the mesh are trusted.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// What clients must present. Default: nothing.
    pub credentials: Option<Credentials>,
    /// Makes clients switch to TLS after the door's greeting. Default: none.
    pub tls: Option<Arc<ServerConfig>>,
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
/// **Consistency.** At most once, in the order of each publisher. Nothing is stored. A subscription
/// holds at its own door once a later `PING` is answered, and at the others a message delay later.
pub struct Door {
    router: Arc<Router>,
    routes: Routes,
    options: Options,
    name: String,
}

impl fmt::Debug for Door {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Door").field("is_tls", &self.options.tls.is_some()).finish_non_exhaustive()
    }
}

impl Door {
    /// Opens a node's door, and announces it to the others.
    ///
    /// # Errors
    /// The node has a door already, or has stopped.
    pub async fn open(node: &Node, options: Options) -> Result<Self, OpenError> {
        let (router, routes) = (Arc::new(Router::new(node)), Routes::open(node).await?);
        Ok(Self { router, routes, options, name: node.id().to_string() })
    }

    /// Serves until the future is dropped, which closes all connections.
    pub async fn run(self, listener: TcpListener) -> Infallible {
        let mut routes = Box::pin(self.routes.run(Arc::clone(&self.router)));
        let (mut clients, door) = (JoinSet::new(), Arc::new((self.name, self.options)));
        loop {
            tokio::select! {
                never = &mut routes => return never,
                Some(_) = clients.join_next() => {}
                accepted = listener.accept(), if clients.len() < MAX_CLIENTS => match accepted {
                    Ok((stream, _)) => {
                        clients.spawn(greet(stream, Arc::clone(&self.router), Arc::clone(&door)));
                    }
                    Err(error) => {
                        tracing::warn!(%error, "the NATS door can't accept a connection");
                        tokio::time::sleep(Duration::from_millis(100)).await;
                    }
                }
            }
        }
    }
}

/// Sends a client the door's `INFO`, which is never encrypted, and serves it.
async fn greet(
    mut stream: TcpStream,
    router: Arc<Router>,
    door: Arc<(String, Options)>,
) -> Option<()> {
    let (name, Options { credentials, tls }) = &*door;
    let (local, session) =
        (stream.local_addr().ok()?, Session::client(router, credentials.clone()));
    let info = json!({
        "server_id": name, "server_name": name, "version": VERSION, "proto": 1, "go": "",
        "host": local.ip(), "port": local.port(), "client_id": session.id(),
        "client_ip": stream.peer_addr().ok()?.ip(),
        "headers": true, "max_payload": MAX_PAYLOAD,
        "auth_required": credentials.is_some(), "tls_required": tls.is_some(),
    });
    stream.set_nodelay(true).ok()?;
    stream.write_all(format!("INFO {info}\r\n").as_bytes()).await.ok()?;
    match tls.clone().map(TlsAcceptor::from) {
        None => connection::serve(stream, session).await,
        Some(tls) => {
            let stream = timeout(HANDSHAKE, Box::pin(tls.accept(stream))).await.ok()?.ok()?;
            Box::pin(connection::serve(stream, session)).await;
        }
    }
    Some(())
}
