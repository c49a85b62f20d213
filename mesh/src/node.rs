//! The node handle that a program embeds.

mod builder;
mod closed_mesh;
mod credentials;
mod foreign;
mod join;
mod listen;
mod private_mesh;
mod shutdown;
mod start;
mod storage;
mod topics;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_core::{MeshId, SecretKey};
use aether_store::Store;
use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use tokio::sync::{broadcast, mpsc};

pub use self::{
    builder::{Builder, SpawnError},
    closed_mesh::AccessError,
    join::Joined,
    shutdown::Running,
};
use self::{
    closed_mesh::AccessHandle,
    private_mesh::PrivateMesh,
    shutdown::{Shutdown, ShutdownGuard, SubsystemGuard},
};
use crate::{
    blobs::{self, BlobStore, Blobs, Circle, PrivateBlobs},
    common::{
        clock::Clock,
        handle::{Closed, KeepAlive, request},
    },
    config::{Config, Preset},
    contacts::Contacts,
    discovery::relays::Reservation,
    driver::{Command, DriverContext},
    gate::Gate,
    identity::{peer_id, public_key},
    membership::{self, Member, MemberEvent, MemberEvents},
    metrics::MetricsRegistry,
    net::{CircuitLimits, Missing, NetworkStatus, Query},
    overlay::Interests,
    pubsub::{self, LargeMessages, MAX_TOPIC_NAME, OWN_TOPICS, Topic, TopicError},
    services::{self, Announced, Client, ServeError, Service, ServiceHandle},
    streams::{self, AcceptError, Audience, Incoming, OpenError, Stream, Traffic},
};

/// A member of a mesh.
///
/// Cloning is cheap. The node stops on [`shutdown`](Self::shutdown), or when its last clone, topic
/// and subscription are dropped. See that method for what happens to the data folder. The node
/// needs a tokio runtime, either current-thread or multi-threaded.
#[derive(Clone)]
pub struct Node {
    /// Shared by the program's handles. Dropped first, since the shutdown needs `inner` alive.
    guard: Option<Arc<ShutdownGuard>>,
    inner: Arc<Inner>,
    /// Set only on the handle given to a subsystem. Dropped last, since dropping it signals that
    /// the handle's resources are released.
    _subsystem: Option<SubsystemGuard>,
}

#[cfg(test)]
impl Node {
    pub(crate) async fn command(&self, command: Command) {
        self.inner.network.send(command).await.unwrap();
    }
}

struct Inner {
    key: SecretKey,
    store: Store,
    config: Config,
    metrics: MetricsRegistry,
    network: mpsc::Sender<Command>,
    status: mpsc::Sender<Query>,
    topics: mpsc::Sender<pubsub::Request>,
    members: mpsc::Sender<membership::Request>,
    services: mpsc::Sender<services::Request>,
    blobs: mpsc::Sender<blobs::Request>,
    blob_store: BlobStore,
    large: Arc<LargeMessages>,
    /// Used only to create more receivers. The membership driver has the only sender, so event
    /// streams end when it stops.
    member_events: broadcast::Receiver<MemberEvent>,
    /// The handle to access control, in a closed mesh.
    access: Option<AccessHandle>,
    /// Set only in a private mesh.
    private: Option<PrivateMesh>,
    gate: Gate,
    contacts: Contacts,
    clock: Clock,
    reception: crate::net::transport::Reception,
    unopened: Vec<(Multiaddr, String)>,
    shutdown: Shutdown,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({})", self.id())
    }
}

impl Node {
    /// Starts a node with the preset's settings and an ephemeral identity, in this account's
    /// [private mesh](crate::private_mesh).
    pub async fn spawn(preset: Preset) -> Result<Self, SpawnError> {
        Self::builder(preset).spawn().await
    }

    /// Returns a builder initialized from a preset.
    pub fn builder(preset: Preset) -> Builder {
        Builder::from_config(Config::new(preset))
    }

    /// Returns the node's libp2p peer id, derived from its key.
    pub fn id(&self) -> PeerId {
        peer_id(&self.inner.key.public())
    }

    /// Returns the id of the node's mesh.
    pub fn mesh(&self) -> MeshId {
        self.inner.config.genesis.mesh_id()
    }

    /// Returns the node's key, for higher layers that sign on its behalf.
    pub fn secret_key(&self) -> &SecretKey {
        &self.inner.key
    }

    /// Returns the node's store, for use by higher layers. The store is in the data folder, or is
    /// [temporary](Store::temporary) if there is none. All users share one namespace for keyspaces
    /// and logs.
    pub fn store(&self) -> &Store {
        &self.inner.store
    }

    /// Returns the configuration that the node started with.
    pub fn config(&self) -> &Config {
        &self.inner.config
    }

    /// Returns the listen addresses whose transport this system can't open, each with the system's
    /// error. The node runs on the others. A port that is taken prevents the start instead.
    pub fn unopened_addresses(&self) -> &[(Multiaddr, String)] {
        &self.inner.unopened
    }

    /// Joins a topic. Joining again returns another handle to the same topic. Agreeing on the
    /// message type is up to the application.
    pub async fn topic<T>(&self, name: &str) -> Result<Topic<T>, TopicError> {
        if name.is_empty() || name.len() > MAX_TOPIC_NAME {
            return Err(TopicError::Name { len: name.len() });
        }
        if name.starts_with(OWN_TOPICS) {
            return Err(TopicError::Reserved);
        }
        let max_unread = self.inner.config.limits.max_unread;
        let owner = (self.blobs(), self.inner.large.clone());
        Topic::open(self.inner.topics.clone(), name, max_unread, Some(owner)).await
    }

    /// Returns the names of the joined topics.
    pub async fn topics_joined(&self) -> Result<Vec<String>, Closed> {
        request(&self.inner.topics, |reply| pubsub::Request::Names { reply }).await
    }

    /// Accepts streams that members open with this protocol name, until the returned listener is
    /// dropped. The application defines what is sent on them.
    ///
    /// Each peer may have 128 streams open to this node, and 64 streams can wait to be accepted.
    /// Any more are closed immediately and counted in the metrics.
    pub async fn accept_streams(&self, name: &str) -> Result<Incoming, AcceptError> {
        self.accept(name, Audience::Members).await
    }

    async fn accept(&self, name: &str, audience: Audience) -> Result<Incoming, AcceptError> {
        let protocol = streams::protocol(&self.mesh(), name)
            .ok_or_else(|| AcceptError::Name { name: name.to_owned() })?;
        let incoming = streams::accept(&self.inner.network, protocol, name, audience).await?;
        Ok(Incoming::new(incoming, self.keep_alive()))
    }

    /// Like [`accept_streams`](Self::accept_streams), but waits up to three seconds for the name to
    /// become free: a subsystem whose last handle was just dropped may still be stopping.
    pub async fn accept_streams_when_free(&self, name: &str) -> Result<Incoming, AcceptError> {
        self.accept_when_free(name, Audience::Members).await
    }

    /// Like [`accept_streams_when_free`](Self::accept_streams_when_free), but also from the
    /// outsiders of a private mesh. That is anybody, so the caller must check each peer's right.
    /// The name isn't announced to outsiders.
    #[doc(hidden)]
    pub async fn accept_shared_streams(&self, name: &str) -> Result<Incoming, AcceptError> {
        self.accept_when_free(name, Audience::Anyone).await
    }

    async fn accept_when_free(
        &self,
        name: &str,
        audience: Audience,
    ) -> Result<Incoming, AcceptError> {
        for _ in 0..150 {
            match self.accept(name, audience).await {
                Err(AcceptError::Taken { .. }) => {}
                result => return result,
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        self.accept(name, audience).await
    }

    /// Opens a stream to a member that accepts this name. An unconnected one is dialed if the
    /// roster or discovery knows its addresses.
    ///
    /// Takes a round trip, or a dial of at most 10 seconds. Cancelling leaves nothing open.
    pub async fn open_stream(&self, peer: PeerId, name: &str) -> Result<Stream, OpenError> {
        self.open(peer, name, (Traffic::Messages, Audience::Members)).await
    }

    /// Like [`open_stream`](Self::open_stream), but also to an outsider, which learns the name.
    #[doc(hidden)]
    pub async fn open_shared_stream(&self, peer: PeerId, name: &str) -> Result<Stream, OpenError> {
        self.open(peer, name, (Traffic::Messages, Audience::Anyone)).await
    }

    /// Like [`open_stream`](Self::open_stream), for a transfer whose rate matters more than its
    /// delay. It takes TCP if the peer can be dialed there, even if other streams take QUIC. Making
    /// that connection delays the first such stream, by up to two seconds.
    pub async fn open_bulk_stream(&self, peer: PeerId, name: &str) -> Result<Stream, OpenError> {
        self.open(peer, name, (Traffic::Bulk, Audience::Members)).await
    }

    async fn open(
        &self,
        peer: PeerId,
        name: &str,
        way: (Traffic, Audience),
    ) -> Result<Stream, OpenError> {
        let protocol = streams::protocol(&self.mesh(), name)
            .ok_or_else(|| OpenError::Name { name: name.to_owned() })?;
        if peer == self.id() {
            let reason = "it is this node itself".to_owned();
            return Err(OpenError::Unreachable { peer, reason });
        }
        streams::open(&self.inner.network, peer, protocol, name, way).await
    }

    /// Offers a service under this name to every node of the mesh, including this one.
    ///
    /// Peers learn of it promptly by gossip; nodes that join later query their neighbours. Every
    /// node may run an instance of a service, and all instances are equal.
    pub async fn serve(&self, name: &str, service: Service) -> Result<ServiceHandle, ServeError> {
        let (requests, runtime) = (self.inner.services.clone(), self.runtime().clone());
        let handle = ServiceHandle::new(name.to_owned(), requests, runtime, self.keep_alive());
        let serve = |reply| services::Request::Serve { handle, service, reply };
        request(&self.inner.services, serve).await?
    }

    /// Returns a client for the named service, wherever it is served.
    pub fn client(&self, service: &str) -> Client {
        let max_request = self.inner.config.services.caller.max_request;
        Client::new(service, self.inner.services.clone(), max_request, self.keep_alive())
    }

    /// Returns the node's content-addressed blobs, stored locally and fetched from peers.
    pub fn blobs(&self) -> Blobs {
        Blobs::new(self.keep_alive(), self.inner.blob_store.clone(), self.inner.blobs.clone())
    }

    /// Starts the transfers of a further blob store, which only a circle of peers may know of.
    /// Downloads open streams named `name`. [Accept](Self::accept_streams) those, and pass the ones
    /// of admitted peers to [`PrivateBlobs::serve`]. Fails if the name is invalid.
    pub fn private_blobs(
        &self,
        store: BlobStore,
        name: &str,
        circle: Arc<dyn Circle>,
    ) -> Result<PrivateBlobs, OpenError> {
        let protocol = streams::protocol(&self.mesh(), name)
            .ok_or_else(|| OpenError::Name { name: name.to_owned() })?;
        let common = DriverContext {
            mesh: self.mesh(),
            key: self.inner.key.clone(),
            // Transfers don't use it.
            incarnation: 0,
            clock: self.inner.clock,
            network: self.inner.network.clone(),
        };
        let config = self.inner.config.blobs.clone();
        Ok(PrivateBlobs::spawn(self.runtime(), config, common, store, protocol, circle))
    }

    /// Returns all known instances of all services, regardless of health.
    pub async fn services(&self) -> Result<Vec<Announced>, Closed> {
        request(&self.inner.services, |reply| services::Request::List { reply }).await
    }

    /// Returns the other members that this node considers alive.
    pub async fn members(&self) -> Result<Vec<Member>, Closed> {
        request(&self.inner.members, |reply| membership::Request::List { reply }).await
    }

    /// Returns a new set of interests, by which a layer above the mesh gets its connections.
    #[doc(hidden)]
    pub async fn interests(&self) -> Result<Interests, Closed> {
        request(&self.inner.network, |reply| Command::Interests { reply }).await
    }

    /// Subscribes to future membership changes.
    pub fn member_events(&self) -> MemberEvents {
        MemberEvents(self.inner.member_events.resubscribe())
    }

    /// Returns this node's advertised addresses, with its peer id. Peers can use them as seeds.
    pub async fn addresses(&self) -> Result<Vec<Multiaddr>, Closed> {
        Ok(self.status().await?.addresses)
    }

    /// Returns the addresses to put in a ticket: the [advertised ones](Self::addresses), and the
    /// ways through configured relays that haven't accepted this node yet, or are down for now.
    pub async fn ticket_addresses(&self) -> Result<Vec<Multiaddr>, Closed> {
        let mut addresses = self.addresses().await?;
        for relay in &self.config().relays {
            let way = relay.clone().with(Protocol::P2pCircuit).with(Protocol::P2p(self.id()));
            let is_by_relay =
                |known: &Multiaddr| known.iter().any(|part| Some(part) == relay.iter().last());
            if !addresses.iter().any(is_by_relay) {
                addresses.push(way);
            }
        }
        Ok(addresses)
    }

    /// Returns the current addresses and connections.
    pub async fn status(&self) -> Result<NetworkStatus, Closed> {
        request(&self.inner.status, Query::Status).await
    }

    /// Returns the limits of each connected relay that this node listens through or has dialed
    /// through, by the relay's id.
    pub async fn circuit_limits(&self) -> Result<BTreeMap<PeerId, CircuitLimits>, Closed> {
        request(&self.inner.status, Query::CircuitLimits).await
    }

    /// Returns the state of this node's reservation at each relay that it wants to listen through.
    pub async fn reservations(&self) -> Result<BTreeMap<PeerId, Reservation>, Closed> {
        request(&self.inner.status, Query::Reservations).await
    }

    /// Returns the seeds and former members that aren't in this node's mesh. The node keeps dialing
    /// them, so a mesh that has split becomes one again.
    pub async fn missing(&self) -> Result<Missing, Closed> {
        request(&self.inner.status, Query::Missing).await
    }

    /// Adds a seed address, and dials it if the node needs more peers.
    pub async fn dial(&self, address: Multiaddr) -> Result<(), Closed> {
        self.dial_all(vec![address]).await
    }

    /// Like [`dial`](Self::dial), for several addresses. Those of one peer are tried together, so
    /// that the preferred transport is used, and a dead address delays no other.
    pub async fn dial_all(&self, addresses: Vec<Multiaddr>) -> Result<(), Closed> {
        self.inner.network.send(Command::Dial { addresses }).await.map_err(|_| Closed)
    }

    /// Blocks a peer: closes its connections and makes no new ones until it is
    /// [unblocked](Self::unblock) or the node stops. Its messages still arrive through other peers.
    /// Up to 4,096 peers can be blocked.
    ///
    /// # Errors
    /// The block list is full, or the node has stopped.
    pub async fn block(&self, peer: PeerId) -> Result<(), BlockError> {
        let fits = request(&self.inner.network, |reply| Command::Block { peer, reply }).await?;
        if fits { Ok(()) } else { Err(BlockError::TooMany) }
    }

    /// Unblocks a peer.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn unblock(&self, peer: PeerId) -> Result<(), Closed> {
        self.inner.network.send(Command::Unblock { peer }).await.map_err(|_| Closed)
    }

    /// Delays all that this node receives over TCP, to try a program on a slow network. Zero ends
    /// the delay. QUIC and WebSocket connections are not affected.
    pub fn simulate_latency(&self, delay: Duration) {
        self.inner.reception.delay.set(delay);
    }

    /// Stops hearing these peers while they still hear this node, to try a program on a network
    /// that loses packets in one direction. Connections stay open until their pings fail.
    ///
    /// Each call replaces the list. The connections to a peer that is no longer on it are closed,
    /// because protocols have given up on them.
    ///
    /// # Errors
    /// The node has stopped.
    pub async fn simulate_one_way_cut(&self, unheard: &[PeerId]) -> Result<(), Closed> {
        let restored = self.inner.reception.hearing.cut(unheard.iter().copied().collect());
        for peer in restored.iter().filter_map(public_key) {
            let why = "a simulated one-way cut has ended".to_owned();
            self.inner.network.send(Command::Disconnect { peer, why }).await.map_err(|_| Closed)?;
        }
        Ok(())
    }

    /// Returns the time since anything arrived from each connected peer. A peer is pinged after
    /// ten seconds of silence, so a longer one means that the peer hangs or that its packets are
    /// lost. [`members`](Self::members) doesn't show the latter while other nodes reach the peer.
    /// A time may be up to half a second too short.
    pub fn silences(&self) -> BTreeMap<PeerId, Duration> {
        self.inner.reception.hearing.silences()
    }

    /// Returns the metrics registry, shared by the node and the application.
    pub fn metrics(&self) -> &MetricsRegistry {
        &self.inner.metrics
    }

    fn keep_alive(&self) -> KeepAlive {
        Arc::new(self.clone())
    }
}

/// An error blocking a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BlockError {
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
    /// The block list is full.
    #[error("block list is full (4,096 peers); unblock some first")]
    TooMany,
}
