//! The side of the node whose apps are visited.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use aether_crdt::serve_streams;
use aether_mesh::{Multiaddr, Node, PeerId, Share, Stream};
use aether_node_frame::server::{Listeners, listeners::serve_http_until};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    MAX_PATTERN, REGISTER, TUNNELS, share,
    tunnels::{self, Duplex},
};
use crate::apps::{AppHost, origin::Origins, run_until_stop, urls::Pattern};

const RETRY_DELAY: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_VISITS: usize = 128;

/// A node's connection to its edge.
pub(in crate::apps) struct EdgeLink {
    peer: PeerId,
    address: Option<Multiaddr>,
    /// The origins that the edge gives this node, or why it gives none.
    state: watch::Sender<Result<Pattern, String>>,
}

fn unreachable(edge: PeerId) -> String {
    format!(
        "the edge {edge} doesn't answer: check that it runs in this mesh, with apps.edge_listen"
    )
}

impl EdgeLink {
    pub(in crate::apps) fn new((peer, address): (PeerId, Option<Multiaddr>)) -> Self {
        Self { peer, address, state: watch::Sender::new(Err(unreachable(peer))) }
    }

    pub(in crate::apps) fn pattern(&self) -> Result<Pattern, String> {
        self.state.borrow().clone()
    }

    /// Stays registered until the stream ends, and returns why it isn't any more.
    async fn register(&self, node: &Node, share: &Share) -> Result<Infallible, String> {
        let away = || unreachable(self.peer);
        share.dial(self.address.iter().cloned().collect()).await.map_err(|_| away())?;
        let stream = node.open_shared_stream(self.peer, REGISTER).await.map_err(|_| away())?;
        let (_writer, mut reader) = stream.into_frames(MAX_PATTERN);
        let Ok(Ok(Some(answer))) = timeout(ANSWER_TIMEOUT, reader.next()).await else {
            return Err(away());
        };
        let pattern = str::from_utf8(&answer).ok().and_then(Pattern::parse).ok_or_else(|| {
            let entry = format!("{}=https://*.HOST", node.id());
            format!("the edge doesn't allow this node: have {entry} added to its apps.edge_for")
        })?;
        share.accept(self.peer);
        self.state.send_modify(|state| *state = Ok(pattern));
        while let Ok(Some(_)) = reader.next().await {}
        Err(away())
    }
}

/// Serves the visitors that the node's edge passes on, if it has one.
pub(in crate::apps) async fn take_visitors(
    host: &Arc<AppHost>,
    origins: &Arc<Origins>,
    listeners: &mut Listeners,
) -> anyhow::Result<()> {
    if host.urls.edge.is_none() {
        return Ok(());
    }
    let incoming = host.node.accept_shared_streams(TUNNELS).await?;
    let origins = Arc::clone(origins);
    let visit = move |stream| take(Arc::clone(&origins), stream);
    run_until_stop(listeners, serve_streams(host.node.clone(), incoming, MAX_VISITS, visit));
    let host = Arc::clone(host);
    run_until_stop(listeners, async move {
        let Some(edge) = &host.urls.edge else { return };
        let share = share(&host.node, edge.peer, host.node.id());
        loop {
            let Err(why) = edge.register(&host.node, &share).await;
            edge.state.send_modify(|state| *state = Err(why));
            sleep(RETRY_DELAY).await;
        }
    });
    Ok(())
}

async fn take(origins: Arc<Origins>, stream: Stream) -> Option<()> {
    origins.host.urls.edge.as_ref().filter(|edge| edge.peer == stream.peer())?;
    tunnels::accept(stream, move |tunnel| serve(Arc::clone(&origins), tunnel)).await;
    Some(())
}

async fn serve(origins: Arc<Origins>, stream: impl Duplex + 'static) -> Option<()> {
    let edge = origins.host.urls.edge.as_ref()?;
    let service = TowerToHyperService::new(origins.edge_router(edge.pattern().ok()?));
    serve_http_until(stream, edge.peer, pending(), |request| service.call(request)).await;
    Some(())
}
