//! Many tunnels on one stream of the mesh.

use std::convert::Infallible;

use aether_mesh::{Node, PeerId, Stream};
use aether_task::JoinSet;
use axum::{
    body::Body,
    http::{Request, Response},
};
use hyper::{
    client::conn::http2 as client,
    server::conn::http2 as server,
    service::service_fn,
    upgrade::{self, Upgraded},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Mutex, mpsc},
};

use super::TUNNELS;

pub(super) const MAX_TUNNELS: u32 = 4608;
/// The bytes that one tunnel may have in flight.
const WINDOW: u32 = 256 << 10;
/// The same for all together. A visitor who reads nothing must not hold up the others.
const SHARED_WINDOW: u32 = MAX_TUNNELS * WINDOW;

/// A tunnel, or a stream of the mesh.
pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// The edge's end.
#[derive(Default)]
pub(super) struct Tunnels(Mutex<Option<Shared>>);

struct Shared {
    sender: client::SendRequest<Body>,
    _connection: JoinSet<hyper::Result<()>>,
}

impl Tunnels {
    /// Returns what opens tunnels to a node, unless the node is away.
    pub(super) async fn to(&self, node: &Node, home: PeerId) -> Option<Opener> {
        let mut shared = self.0.lock().await;
        if shared.as_ref().is_none_or(|shared| shared.sender.is_closed()) {
            let stream = node.open_shared_stream(home, TUNNELS).await.ok()?;
            let mut builder = client::Builder::new(TokioExecutor::new());
            builder
                .initial_stream_window_size(WINDOW)
                .initial_connection_window_size(SHARED_WINDOW);
            let (sender, connection) = builder.handshake(TokioIo::new(stream)).await.ok()?;
            let mut task = JoinSet::new();
            task.spawn(connection);
            *shared = Some(Shared { sender, _connection: task });
        }
        shared.as_ref().map(|shared| Opener(shared.sender.clone()))
    }

    /// Lets go of the stream to a node that registers again, since it may have restarted.
    pub(super) async fn reset(&self) {
        self.0.lock().await.take();
    }
}

pub(super) struct Opener(client::SendRequest<Body>);

impl Opener {
    pub(super) async fn open(mut self) -> Option<TokioIo<Upgraded>> {
        let request = Request::connect("app:80").body(Body::empty()).ok()?;
        let response = self.0.send_request(request).await.ok()?;
        upgrade::on(response).await.ok().map(TokioIo::new)
    }
}

/// Serves each tunnel of a stream, until that ends.
pub(super) async fn accept<F>(
    stream: Stream,
    serve: impl Fn(TokioIo<Upgraded>) -> F + Clone + Send + Sync + 'static,
) where
    F: Future<Output = Option<()>> + Send,
{
    // HTTP/2 bounds the number of tunnels.
    let (opened, mut pending) = mpsc::channel(MAX_TUNNELS as usize);
    let service = service_fn(move |request| {
        let _ = opened.try_send(upgrade::on(request));
        async { Ok::<_, Infallible>(Response::new(Body::empty())) }
    });
    let mut builder = server::Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(WINDOW).initial_connection_window_size(SHARED_WINDOW);
    builder
        .max_concurrent_streams(MAX_TUNNELS)
        .max_pending_accept_reset_streams(MAX_TUNNELS as usize);
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    let serve_all = async {
        let mut tasks = JoinSet::new();
        while let Some(tunnel) = pending.recv().await {
            while tasks.try_join_next().is_some() {}
            let serve = serve.clone();
            tasks.spawn(async move { serve(TokioIo::new(tunnel.await.ok()?)).await });
        }
    };
    tokio::select! {
        _ = connection => {}
        () = serve_all => {}
    }
}
