//! Routes: one stream between each pair of servers, opened by the one with the lower peer id.
//!
//! A node that has gone silent is left out of queue groups within 6 seconds.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use aether_mesh::{Clock, Incoming, Node, PeerId, Service, ServiceHandle, Stream};
use aether_task::JoinSet;
use tokio::{
    task::AbortHandle,
    time::{MissedTickBehavior, interval, sleep},
};

use super::{
    OpenError, connection, jetstream,
    router::{Kind, Router, rank},
    session::Session,
};
use crate::broker::BrokerSlot;

/// The protocol name of route streams.
const STREAM: &str = "nats/1";
/// The mesh service through which servers discover each other. It has no endpoints.
const SERVICE: &str = "aether.nats";
/// The maximum number of routes.
const MAX_ROUTES: usize = 256;
/// The interval between checks for servers without a route, and for changed roles.
const ROUND: Duration = Duration::from_millis(200);
/// The delay before redialing an unreachable server.
const RETRY: Duration = Duration::from_secs(1);

pub(super) struct Routes {
    node: Node,
    incoming: Incoming,
    _announcement: ServiceHandle,
}

/// State shared by all routes.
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
        let mut tasks = JoinSet::new();
        let mut open = BTreeMap::<PeerId, AbortHandle>::new();
        let me = self.node.id();
        let servers = self.node.client(SERVICE);
        let mut rounds = interval(ROUND);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                Some(_) = tasks.join_next() => open.retain(|_, task| !task.is_finished()),
                Some(stream) = self.incoming.next() => {
                    let peer = stream.peer();
                    // The peer has dropped its previous route, even if this side hasn't noticed.
                    open.remove(&peer).inspect(AbortHandle::abort);
                    if open.len() < MAX_ROUTES {
                        open.insert(peer, tasks.spawn(shared.clone().serve(stream)));
                    }
                }
                _ = rounds.tick() => {
                    shared.router.with_brokers(|brokers| brokers.on_tick(clock.now()));
                    let instances = servers.instances().await;
                    for peer in instances.into_iter().flatten().map(|server| server.peer) {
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
                tracing::debug!(%peer, %error, "failed to open a NATS route to another node");
                sleep(RETRY).await;
            }
        }
    }

    /// Serves a route with the permissions of its peer. If the peer's role changes, the route is
    /// closed so that it is reopened with the new permissions.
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
            // Poll JetStream first, so that it subscribes before the first request from a read-only
            // peer is read.
            biased;
            _ = Box::pin(reads), if !may_write => {}
            () = role_changed => {}
            () = Box::pin(connection::serve(stream, session, None)) => {}
        }
    }
}
