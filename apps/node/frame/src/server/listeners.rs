//! The node's listeners: their tasks, and the certificates and logs that they reload.

use std::convert::Infallible;

use aether_listener::{Accepted, http::Connection, tls::Certificates};
use aether_task::JoinSet;
use axum::{extract::Request, response::Response};
use futures::future::{BoxFuture, FutureExt as _};
use hyper::body::Incoming;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{mpsc, watch},
};

use super::Shutdown;

/// The listeners of the stores, the broker, the sites and the API. Dropping this closes all their
/// connections.
pub struct Listeners {
    tasks: JoinSet<()>,
    shutdown: Shutdown,
    pub certificates: Certificates,
    /// Tells access logs to reopen their files.
    pub reopen_logs: watch::Sender<()>,
}

impl Listeners {
    pub fn new(shutdown: Shutdown) -> Self {
        Self {
            tasks: JoinSet::new(),
            shutdown,
            certificates: Certificates::default(),
            reopen_logs: watch::Sender::new(()),
        }
    }

    /// Returns a future that completes when the node is told to stop.
    pub fn stop(&self) -> impl Future<Output = ()> + use<> {
        let mut shutdown = self.shutdown.clone();
        async move { shutdown.wait().await }
    }

    /// Runs a listener, which must drain and end once [`stop`](Self::stop) completes.
    pub fn spawn(&mut self, listener: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(listener);
    }

    /// Waits until all listeners have ended.
    pub async fn drained(mut self) {
        while self.tasks.join_next().await.is_some() {}
    }
}

/// Hands an upgraded connection back to its task, so that it stays within its listener's limits.
#[derive(Clone)]
pub struct Upgrades(mpsc::Sender<BoxFuture<'static, ()>>);

impl Upgrades {
    pub fn of(request: &Request) -> Self {
        request.extensions().get().cloned().expect("`serve_http` has added it")
    }

    /// Runs a protocol once HTTP has ended, until the listener stops.
    pub fn run(self, protocol: impl Future<Output = ()> + Send + 'static) {
        // The connection may have failed.
        let _ = self.0.try_send(Box::pin(protocol));
    }
}

/// Serves HTTP/1.1 on a connection, until the connection closes or its listener stops.
pub async fn serve_http<F>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    accepted: &Accepted,
    answer: impl Fn(Request<Incoming>) -> F + Send,
) where
    F: Future<Output = Result<Response, Infallible>> + Send + 'static,
{
    let answer = move |request| {
        accepted.set_established();
        answer(request)
    };
    serve_http_until(stream, accepted.peer(), accepted.stopping(), answer).await;
}

/// Like [`serve_http`], for a stream that no listener has accepted.
pub async fn serve_http_until<F>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    peer: impl std::fmt::Display,
    stop: impl Future<Output = ()> + Send,
    answer: impl Fn(Request<Incoming>) -> F + Send,
) where
    F: Future<Output = Result<Response, Infallible>> + Send + 'static,
{
    let (upgrades, mut upgraded) = mpsc::channel(1);
    let stop = stop.shared();
    let connection = Connection::new(stream, stop.clone(), move |mut request| {
        request.extensions_mut().insert(Upgrades(upgrades.clone()));
        answer(request).map(|Ok(response)| response)
    });
    if let Err(error) = connection.serve_http1().await {
        tracing::debug!(%peer, %error, "connection failed");
    }
    tokio::select! {
        () = async { if let Some(protocol) = upgraded.recv().await { protocol.await } } => {}
        () = stop => {}
    }
}
