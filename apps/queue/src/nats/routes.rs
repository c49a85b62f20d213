//! Routes: one stream between each two doors, which the one with the lower id opens.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use aether_mesh::{Incoming, Node, PeerId, Service, ServiceHandle};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{MissedTickBehavior, interval, sleep},
};

use super::{OpenError, connection, router::Router, session::Session};

/// The name of the streams.
const STREAM: &str = "nats/1";
/// The service by which doors find each other. It has no endpoints.
const SERVICE: &str = "aether.nats";
/// The maximum number of routes.
const MAX_ROUTES: usize = 256;
/// The interval at which the known doors are compared with the routes.
const ROUND: Duration = Duration::from_millis(200);
/// The delay before a door that couldn't be reached is tried again.
const RETRY: Duration = Duration::from_secs(1);

pub(super) struct Routes {
    node: Node,
    incoming: Incoming,
    _announcement: ServiceHandle,
}

impl Routes {
    pub(super) async fn open(node: &Node) -> Result<Self, OpenError> {
        let incoming = node.accept_streams_when_free(STREAM).await?;
        let _announcement = node.serve(SERVICE, Service::new()).await?;
        Ok(Self { node: node.clone(), incoming, _announcement })
    }

    pub(super) async fn run(mut self, router: Arc<Router>) -> Infallible {
        let (mut tasks, mut open) = (JoinSet::new(), BTreeMap::<PeerId, AbortHandle>::new());
        let (me, doors, mut rounds) = (self.node.id(), self.node.client(SERVICE), interval(ROUND));
        rounds.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                Some(_) = tasks.join_next() => open.retain(|_, task| !task.is_finished()),
                Some(stream) = self.incoming.next() => {
                    let peer = stream.peer();
                    // The peer has given up on its earlier route, though this end may not know.
                    open.remove(&peer).inspect(AbortHandle::abort);
                    if open.len() < MAX_ROUTES {
                        let session = Session::route(Arc::clone(&router), peer);
                        open.insert(peer, tasks.spawn(connection::serve(stream, session)));
                    }
                }
                _ = rounds.tick() => {
                    for peer in doors.instances().await.into_iter().flatten().map(|it| it.peer) {
                        if peer > me && !open.contains_key(&peer) && open.len() < MAX_ROUTES {
                            let dialing = dial(self.node.clone(), peer, Arc::clone(&router));
                            open.insert(peer, tasks.spawn(dialing));
                        }
                    }
                }
            }
        }
    }
}

async fn dial(node: Node, peer: PeerId, router: Arc<Router>) {
    match Box::pin(node.open_stream(peer, STREAM)).await {
        Ok(stream) => connection::serve(stream, Session::route(router, peer)).await,
        Err(error) => {
            tracing::debug!(%peer, %error, "another NATS door can't be reached");
            sleep(RETRY).await;
        }
    }
}
