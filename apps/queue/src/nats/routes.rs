//! Routes: one stream between each two doors, which the one with the lower id opens.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use aether_mesh::{Clock, Incoming, Node, PeerId, Service, ServiceHandle, Stream};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{MissedTickBehavior, interval, sleep},
};

use super::{
    OpenError, connection, jetstream,
    router::{Kind, Router, rank},
    session::Session,
};
use crate::BrokerSlot;

/// The name of the streams.
const STREAM: &str = "nats/1";
/// The service by which doors find each other. It has no endpoints.
const SERVICE: &str = "aether.nats";
/// The maximum number of routes.
const MAX_ROUTES: usize = 256;
/// The interval at which the known doors are compared with the routes, and their roles too.
const ROUND: Duration = Duration::from_millis(200);
/// The delay before a door that couldn't be reached is tried again.
const RETRY: Duration = Duration::from_secs(1);

pub(super) struct Routes {
    node: Node,
    incoming: Incoming,
    _announcement: ServiceHandle,
}

/// What each route needs.
#[derive(Clone)]
struct Shared {
    node: Node,
    router: Arc<Router>,
    broker: BrokerSlot,
}

impl Routes {
    pub(super) async fn open(node: &Node) -> Result<Self, OpenError> {
        let incoming = node.accept_streams_when_free(STREAM).await?;
        let _announcement = node.serve(SERVICE, Service::new()).await?;
        Ok(Self { node: node.clone(), incoming, _announcement })
    }

    pub(super) async fn run(mut self, router: Arc<Router>, broker: BrokerSlot) -> Infallible {
        let shared = Shared { node: self.node.clone(), router, broker };
        let clock = Clock::start();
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
                        open.insert(peer, tasks.spawn(shared.clone().serve(stream)));
                    }
                }
                _ = rounds.tick() => {
                    shared.router.with_brokers(|brokers| brokers.on_tick(clock.now()));
                    for peer in doors.instances().await.into_iter().flatten().map(|it| it.peer) {
                        if peer > me && !open.contains_key(&peer) && open.len() < MAX_ROUTES {
                            open.insert(peer, tasks.spawn(shared.clone().dial(peer)));
                        }
                    }
                }
            }
        }
    }
}

impl Shared {
    async fn dial(self, peer: PeerId) {
        match Box::pin(self.node.open_stream(peer, STREAM)).await {
            Ok(stream) => self.serve(stream).await,
            Err(error) => {
                tracing::debug!(%peer, %error, "another NATS door can't be reached");
                sleep(RETRY).await;
            }
        }
    }

    /// Serves a route with the rights of its peer. If those change, it ends, and is opened anew.
    async fn serve(self, stream: Stream) {
        let peer = stream.peer();
        let may_write = self.node.may_write(&peer);
        let kind = if may_write { Kind::Route(rank(peer)) } else { Kind::ReaderRoute };
        let session = Session::route(Arc::clone(&self.router), kind);
        let reads = jetstream::run(self.router, self.broker, Kind::ReadOnly(session.connection.id));
        let role_changed = async {
            while self.node.may_write(&peer) == may_write {
                sleep(ROUND).await;
            }
        };
        tokio::select! {
            // The part that answers a reader subscribes before the first call is read.
            biased;
            _ = Box::pin(reads), if !may_write => {}
            () = role_changed => {}
            () = Box::pin(connection::serve(stream, session, None)) => {}
        }
    }
}
