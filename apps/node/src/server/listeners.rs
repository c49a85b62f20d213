//! The node's listeners: their tasks, and the certificates and logs that they reload.

use std::convert::Infallible;

use aether_listener::Accepted;
use axum::{extract::Request, response::Response};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::watch,
    task::JoinSet,
};

use super::Shutdown;
use crate::tls::Certificates;

/// The listeners of the stores, the broker, the sites and the API. Dropping this closes all their
/// connections.
pub(crate) struct Listeners {
    tasks: JoinSet<()>,
    shutdown: Shutdown,
    pub(crate) certificates: Certificates,
    /// Tells access logs to reopen their files.
    pub(crate) reopen_logs: watch::Sender<()>,
}

impl Listeners {
    pub(crate) fn new(shutdown: Shutdown) -> Self {
        Self {
            tasks: JoinSet::new(),
            shutdown,
            certificates: Certificates::default(),
            reopen_logs: watch::Sender::new(()),
        }
    }

    /// Returns a future that completes when the node is told to stop.
    pub(crate) fn stop(&self) -> impl Future<Output = ()> + use<> {
        let mut shutdown = self.shutdown.clone();
        async move { shutdown.wait().await }
    }

    /// Runs a listener, which must drain and end once [`stop`](Self::stop) completes.
    pub(crate) fn spawn(&mut self, listener: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(listener);
    }

    /// Waits until all listeners have ended.
    pub(crate) async fn drained(mut self) {
        while self.tasks.join_next().await.is_some() {}
    }
}

/// Serves HTTP/1.1 on a connection, until the connection closes or its listener stops.
pub(crate) async fn serve_http<F>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    accepted: &Accepted,
    answer: impl Fn(Request<Incoming>) -> F,
) where
    F: Future<Output = Result<Response, Infallible>> + Send + 'static,
{
    let service = service_fn(|request| {
        accepted.set_established();
        answer(request)
    });
    let builder = aether_listener::http::builder().http1_only();
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    let stop = accepted.stopping();
    let served = aether_listener::http::drive(connection, stop, |open| open.graceful_shutdown());
    if let Err(error) = served.await {
        tracing::debug!(peer = %accepted.peer(), %error, "connection failed");
    }
}
