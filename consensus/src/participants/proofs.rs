//! The one stream that is open to outsiders, for all of a node's groups and foundings.
//!
//! The opener sends 32 bytes: a hash of a [`Channel`] and of both ids, its own first. A node that
//! has the channel answers in the same way, and the stream is then the channel's. Any other node
//! closes the stream, and has learnt neither an id nor a name.
//!
//! A group's id has no secret part but the time of its genesis. So a node checks at most ten wrong
//! proofs of outsiders a second, apart from those by which a known participant comes back.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use aether_core::{Domain, Hash};
use aether_mesh::{
    AcceptError, Incoming, Node, OpenError, PeerId, Stream, overlay::proto::Subject,
};
use aether_task::Spawn as _;
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::{self, OnceCell, mpsc},
    time::{sleep, timeout},
};

use super::Channel;

pub(super) const NAME: &str = "group-shared/1";
const PROOF: Domain = Domain::new("aether 2027-01 group stream proof v1");

/// The time for each step of an exchange.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a wrong proof holds up the next unknown outsider.
pub(super) const PENALTY: Duration = Duration::from_millis(100);
/// The maximum number of streams that wait for one listener.
const MAX_WAITING: usize = 64;

fn proof(channel: &Channel, from: &PeerId, to: &PeerId) -> Hash {
    let mut hasher = PROOF.hasher();
    hasher.update(channel.id.as_bytes());
    for part in [channel.name.as_bytes(), &from.to_bytes(), &to.to_bytes()] {
        hasher.update(&(part.len() as u64).to_be_bytes()).update(part);
    }
    hasher.finish()
}

async fn send(stream: &mut Stream, proof: Hash) -> Option<()> {
    stream.write_all(proof.as_bytes()).await.ok()?;
    stream.flush().await.ok()
}

async fn receive(stream: &mut Stream) -> Option<Hash> {
    let mut proof = [0; 32];
    stream.read_exact(&mut proof).await.ok()?;
    Some(Hash::from_bytes(proof))
}

/// Opens a channel's stream. Returns `None` if the peer doesn't prove that it has the channel.
pub(super) async fn open(
    node: &Node,
    peer: PeerId,
    channel: &Channel,
) -> Result<Option<Stream>, OpenError> {
    let mut stream = node.open_shared_stream(peer, NAME).await?;
    let exchange = async {
        send(&mut stream, proof(channel, &node.id(), &peer)).await?;
        receive(&mut stream).await
    };
    let silent = |_| OpenError::Unreachable { peer, reason: "timed out: no response".to_owned() };
    let answer = timeout(TIMEOUT, exchange).await.map_err(silent)?;
    Ok((answer == Some(proof(channel, &peer, &node.id()))).then_some(stream))
}

/// Returns a channel's incoming streams. Their peers are accepted for the subject.
pub(super) async fn listen(
    node: &Node,
    subject: Subject,
    channel: &Channel,
) -> Result<mpsc::Receiver<Stream>, AcceptError> {
    // The metrics registry serves as per-node storage, with one value per type.
    let router = node.metrics().shared(|_| Router::default());
    let (streams, incoming) = mpsc::channel(MAX_WAITING);
    router.routes().insert(channel.clone(), Route { subject, streams });
    let start = || async {
        let node = node.beside();
        let incoming = node.accept_shared_streams(NAME).await?;
        node.runtime().clone().spawn_task(router.clone().run(node, incoming));
        Ok::<_, AcceptError>(())
    };
    router.started.get_or_try_init(start).await?;
    Ok(incoming)
}

#[derive(Clone)]
struct Route {
    subject: Subject,
    streams: mpsc::Sender<Stream>,
}

/// Hands a node's incoming streams to the listeners of their channels.
#[derive(Default)]
struct Router {
    routes: Mutex<BTreeMap<Channel, Route>>,
    started: OnceCell<()>,
    /// Held while an unknown outsider's proof is judged.
    turn: sync::Mutex<()>,
    /// Each peer has one place in the queue for the turn, so that none can crowd the others out.
    places: Mutex<BTreeMap<PeerId, Weak<sync::Mutex<()>>>>,
}

impl Router {
    fn routes(&self) -> MutexGuard<'_, BTreeMap<Channel, Route>> {
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        routes.retain(|_, route| !route.streams.is_closed());
        routes
    }

    fn place(&self, peer: PeerId) -> Arc<sync::Mutex<()>> {
        let mut places = self.places.lock().unwrap_or_else(PoisonError::into_inner);
        places.retain(|_, place| place.strong_count() > 0);
        let place = places.get(&peer).and_then(Weak::upgrade).unwrap_or_default();
        places.insert(peer, Arc::downgrade(&place));
        place
    }

    /// Runs until the node stops. The mesh's limits on connections and streams bound the work.
    async fn run(self: Arc<Self>, node: Node, mut incoming: Incoming) {
        let mut routing = FuturesUnordered::new();
        loop {
            tokio::select! {
                () = node.stopping() => return,
                Some(stream) = incoming.next() => routing.push(self.route(&node, stream)),
                Some(_) = routing.next() => {}
            }
        }
    }

    async fn route(&self, node: &Node, mut stream: Stream) -> Option<()> {
        let peer = stream.peer();
        let shown = timeout(TIMEOUT, receive(&mut stream)).await.ok()??;
        let found = self.find(&shown, &peer, &node.id());
        let found = found.map(|(answer, route)| (answer, node.share(route.subject), route.streams));
        let is_known = found.as_ref().is_some_and(|(_, share, _)| share.peers().contains(&peer));
        if !is_known && node.is_outsider(&peer) {
            // A right proof waits too, or else the wait would tell that a guess is wrong.
            let place = self.place(peer);
            let waiting = async { (place.lock().await, self.turn.lock().await) };
            let _turn = timeout(TIMEOUT, waiting).await.ok()?;
            if found.is_none() {
                drop(stream);
                sleep(PENALTY).await;
                return None;
            }
        }
        let (answer, share, streams) = found?;
        share.accept(peer);
        timeout(TIMEOUT, send(&mut stream, answer)).await.ok()??;
        // The peer dials again if there is no room.
        streams.try_send(stream).ok()
    }

    /// Returns the route that a proof is for, with this node's proof.
    fn find(&self, shown: &Hash, peer: &PeerId, local: &PeerId) -> Option<(Hash, Route)> {
        let routes = self.routes();
        let (channel, route) =
            routes.iter().find(|(channel, _)| proof(channel, peer, local) == *shown)?;
        Some((proof(channel, local, peer), route.clone()))
    }
}
