//! The streams behaviour: routes inbound streams and picks the connection for outbound ones.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    task::{Context, Poll, Waker},
};

use libp2p::{
    Multiaddr, PeerId, StreamProtocol,
    core::{Endpoint, transport::PortUse},
    swarm::{
        ConnectionDenied, ConnectionId, DialError, DialFailure, FromSwarm, NetworkBehaviour,
        NotifyHandler, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
        behaviour::{ConnectionClosed, ConnectionEstablished, ListenFailure},
        dial_opts::DialOpts,
    },
};
use tokio::sync::{Semaphore, mpsc, watch};

use super::{
    AcceptError, MAX_NAMES, Stream,
    handler::{AcceptUpgrade, Audience, Handler, InboundStream, OpenFailure, OpenRequest, Traffic},
};
use crate::{
    discovery::{is_quic, is_relayed},
    gate::Gate,
};

/// Maximum streams waiting for a connection, across all peers.
const MAX_WAITING: usize = 1024;

/// Number of ticks to wait for a peer's address to be discovered.
const MAX_WAIT_TICKS: u32 = 4;

/// Number of ticks for which an idle connection is kept for more bulk data: a minute.
const BULK_LINGER_TICKS: u32 = 120;

/// An event for the network driver.
#[derive(Debug)]
pub(crate) enum Event {
    /// A stream was closed because the program doesn't accept them fast enough.
    BacklogFull,
    /// A stream was closed because its peer has too many open.
    OverLimit,
    /// The peer of a bulk stream is now connected, but perhaps not yet by TCP.
    Reached(PeerId, OpenRequest),
}

type Action = ToSwarm<Event, OpenRequest>;

pub(crate) struct Behaviour {
    local: PeerId,
    /// Maximum inbound streams per peer.
    max_streams: usize,
    /// Whether streams other than bulk data prefer QUIC.
    prefers_quic: bool,
    /// Listeners by protocol.
    listeners: BTreeMap<String, Listener>,
    /// The protocol shared by all stream names, under which any stream can be opened.
    common: StreamProtocol,
    /// The listeners' protocols, shared with the connection handlers.
    protocols: watch::Sender<AcceptUpgrade>,
    /// Those of them that outsiders may open.
    shared: watch::Sender<AcceptUpgrade>,
    gate: Gate,
    peers: BTreeMap<PeerId, Peer>,
    /// Open requests waiting for a connection.
    waiting: BTreeMap<PeerId, Vec<OpenRequest>>,
    /// Peers without a known address, and how many ticks each has waited. A peer's service
    /// announcement may arrive shortly before its address.
    unknown: BTreeMap<PeerId, u32>,
    actions: VecDeque<Action>,
    waker: Option<Waker>,
}

struct Listener {
    protocol: StreamProtocol,
    name: Arc<str>,
    audience: Audience,
    queue: mpsc::Sender<Stream>,
}

struct Peer {
    connections: BTreeMap<ConnectionId, Connection>,
    /// Limits the peer's inbound streams.
    permits: Arc<Semaphore>,
    is_outsider: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Path {
    Quic,
    /// Any other direct connection.
    Tcp,
    Relayed,
}

impl Path {
    fn of(address: &Multiaddr) -> Self {
        match address {
            _ if is_relayed(address) => Self::Relayed,
            _ if is_quic(address) => Self::Quic,
            _ => Self::Tcp,
        }
    }
}

struct Connection {
    path: Path,
    dialed: bool,
    /// The number of ticks since it last carried a stream.
    idle_ticks: u32,
    /// Shared by the connection's streams, its handler and this struct.
    in_use: Arc<()>,
}

impl Connection {
    fn is_idle(&self) -> bool {
        Arc::strong_count(&self.in_use) <= 2
    }
}

impl Behaviour {
    pub(crate) fn new(
        local: PeerId,
        common: StreamProtocol,
        max_streams: usize,
        prefers_quic: bool,
        gate: Gate,
    ) -> Self {
        Self {
            local,
            max_streams,
            prefers_quic,
            listeners: BTreeMap::new(),
            protocols: watch::Sender::new(AcceptUpgrade::new(common.clone(), Vec::new())),
            shared: watch::Sender::new(AcceptUpgrade::new(common.clone(), Vec::new())),
            gate,
            common,
            peers: BTreeMap::new(),
            waiting: BTreeMap::new(),
            unknown: BTreeMap::new(),
            actions: VecDeque::new(),
            waker: None,
        }
    }

    /// Starts routing inbound streams of `protocol` to `queue`.
    pub(crate) fn accept(
        &mut self,
        protocol: StreamProtocol,
        name: Arc<str>,
        audience: Audience,
        queue: mpsc::Sender<Stream>,
    ) -> Result<(), AcceptError> {
        self.prune_listeners();
        if self.listeners.contains_key(protocol.as_ref()) {
            return Err(AcceptError::Taken { name: name.as_ref().to_owned() });
        }
        if self.listeners.len() >= MAX_NAMES {
            return Err(AcceptError::TooMany);
        }
        let key = protocol.as_ref().to_owned();
        self.listeners.insert(key, Listener { protocol, name, audience, queue });
        self.publish_protocols();
        Ok(())
    }

    /// Stops offering the protocols whose listener was dropped.
    fn prune_listeners(&mut self) {
        let before = self.listeners.len();
        self.listeners.retain(|_, listener| !listener.queue.is_closed());
        if self.listeners.len() < before {
            self.publish_protocols();
        }
    }

    /// Opens a stream, dialing the peer if necessary. If no address is known, waits a second or two
    /// for one.
    pub(crate) fn open(&mut self, peer: PeerId, addresses: Vec<Multiaddr>, request: OpenRequest) {
        if let Some(connection) = self.best_connection(&peer, request.traffic) {
            if request.audience == Audience::Members && self.is_outsider(&peer) {
                let _ = request.reply.send(Err(OpenFailure::Outsider));
                return;
            }
            let state = self.peers.get_mut(&peer);
            if let Some(used) = state.and_then(|state| state.connections.get_mut(&connection)) {
                used.idle_ticks = 0;
            }
            let handler = NotifyHandler::One(connection);
            let event = request;
            return self.push_action(ToSwarm::NotifyHandler { peer_id: peer, handler, event });
        }
        if self.waiting.values().map(Vec::len).sum::<usize>() >= MAX_WAITING {
            let reason = format!(
                "too many streams are waiting for a connection: the limit is {MAX_WAITING}"
            );
            let _ = request.reply.send(Err(OpenFailure::Unreachable(reason)));
            return;
        }
        self.waiting.entry(peer).or_default().push(request);
        self.dial(peer, addresses);
    }

    /// Whether a peer has connected as an outsider, or has become one since.
    fn is_outsider(&self, peer: &PeerId) -> bool {
        self.peers.get(peer).is_none_or(|known| known.is_outsider) || self.gate.is_outsider(peer)
    }

    /// Returns the protocols that this node accepts, and from whom.
    pub(crate) fn listeners(&self) -> impl Iterator<Item = (&StreamProtocol, Audience)> {
        self.listeners.values().map(|listener| (&listener.protocol, listener.audience))
    }

    fn dial(&mut self, peer: PeerId, addresses: Vec<Multiaddr>) {
        let opts = DialOpts::peer_id(peer).addresses(addresses);
        let opts = opts.extend_addresses_through_behaviour().build();
        self.push_action(ToSwarm::Dial { opts });
    }

    /// Redials the peers with pending open requests whose address has been discovered.
    pub(crate) fn dial_found<'a>(&mut self, addresses: impl Fn(&PeerId) -> &'a [Multiaddr]) {
        for peer in self.unknown.keys().copied().collect::<Vec<_>>() {
            let found = addresses(&peer);
            if !found.is_empty() {
                self.unknown.remove(&peer);
                self.dial(peer, found.to_vec());
            }
        }
    }

    /// Fails requests to peers whose address wasn't found in time. Call on every network tick.
    pub(crate) fn on_tick(&mut self) {
        self.prune_listeners();
        for connection in self.peers.values_mut().flat_map(|peer| peer.connections.values_mut()) {
            connection.idle_ticks =
                if connection.is_idle() { connection.idle_ticks.saturating_add(1) } else { 0 };
        }
        let waiting = &mut self.waiting;
        self.unknown.retain(|peer, ticks| {
            *ticks += 1;
            if *ticks > MAX_WAIT_TICKS {
                refuse(waiting.remove(peer), "no known address for the peer");
            }
            *ticks <= MAX_WAIT_TICKS
        });
    }

    /// Whether a peer has any stream open.
    pub(crate) fn has_streams(&self, peer: &PeerId) -> bool {
        let peer = self.peers.get(peer);
        peer.is_some_and(|peer| !peer.connections.values().all(Connection::is_idle))
    }

    /// Returns the redundant connections to a peer that this node should close. A connection stays
    /// open while it carries streams. Each side closes only connections that it dialed, because the
    /// two sides may disagree on which connection is older and would otherwise close both.
    pub(crate) fn surplus(&self, peer: &PeerId) -> impl Iterator<Item = ConnectionId> {
        let best = self.best_connection(peer, Traffic::Messages);
        let for_bulk = self.best_connection(peer, Traffic::Bulk);
        let is_kept = move |id: ConnectionId, connection: &Connection| {
            Some(id) == best || Some(id) == for_bulk && connection.idle_ticks < BULK_LINGER_TICKS
        };
        let connections = self.peers.get(peer).into_iter().flat_map(|peer| &peer.connections);
        let own = connections.filter(|(_, connection)| connection.dialed && connection.is_idle());
        own.filter(move |(id, connection)| !is_kept(**id, connection)).map(|(id, _)| *id)
    }

    /// Returns the connection on which to open streams. Prefers a direct one, then the transport
    /// for the traffic, then one that has streams and so must stay, then one dialed by the smaller
    /// peer id, then the oldest.
    fn best_connection(&self, peer: &PeerId, traffic: Traffic) -> Option<ConnectionId> {
        let takes_quic = self.prefers_quic && traffic == Traffic::Messages;
        let preferred = if takes_quic { Path::Quic } else { Path::Tcp };
        let connections = &self.peers.get(peer)?.connections;
        let rank = |(id, connection): &(&ConnectionId, &Connection)| {
            let is_dialed_by_smaller = connection.dialed == (self.local < *peer);
            (
                connection.path == Path::Relayed,
                connection.path != preferred,
                // The peer learns a little later that a stream has ended.
                connection.is_idle() && connection.idle_ticks > 0,
                !is_dialed_by_smaller,
                **id,
            )
        };
        connections.iter().min_by_key(rank).map(|(id, _)| *id)
    }

    fn push_action(&mut self, action: Action) {
        self.actions.push_back(action);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    fn publish_protocols(&self) {
        let accepted = self.listeners.values().map(|listener| listener.protocol.clone()).collect();
        self.protocols.send_replace(AcceptUpgrade::new(self.common.clone(), accepted));
        let shared = self.listeners().filter(|(_, audience)| *audience == Audience::Anyone);
        let shared = shared.map(|(protocol, _)| protocol.clone()).collect();
        self.shared.send_replace(AcceptUpgrade::new(self.common.clone(), shared).unannounced());
    }

    fn on_connected(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        (dialed, path): (bool, Path),
    ) -> Handler {
        let max_streams = self.max_streams;
        let is_outsider = self.gate.is_outsider(&peer);
        let protocols = if is_outsider { &self.shared } else { &self.protocols }.subscribe();
        let in_use = Arc::new(());
        let state = self.peers.entry(peer).or_insert_with(|| Peer {
            connections: BTreeMap::new(),
            permits: Arc::new(Semaphore::new(max_streams)),
            is_outsider,
        });
        let new = Connection { path, dialed, idle_ticks: 0, in_use: in_use.clone() };
        state.connections.insert(connection, new);
        Handler::new(protocols, in_use)
    }

    fn on_disconnected(&mut self, peer: PeerId, connection: ConnectionId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.connections.remove(&connection);
        if state.connections.is_empty() {
            self.peers.remove(&peer);
        }
    }

    fn open_waiting(&mut self, peer: PeerId) {
        self.unknown.remove(&peer);
        for request in self.waiting.remove(&peer).into_iter().flatten() {
            match request.traffic {
                Traffic::Messages => self.open(peer, Vec::new(), request),
                Traffic::Bulk => {
                    self.push_action(ToSwarm::GenerateEvent(Event::Reached(peer, request)))
                }
            }
        }
    }

    fn on_dial_failed(&mut self, peer: PeerId, error: &DialError) {
        // Another dial is in progress or has just succeeded, so keep waiting.
        if matches!(error, DialError::DialPeerConditionFalse(_)) {
            return;
        }
        if matches!(error, DialError::NoAddresses) && self.waiting.contains_key(&peer) {
            self.unknown.entry(peer).or_default();
            return;
        }
        refuse(self.waiting.remove(&peer), &error.to_string());
    }
}

/// Fails all open requests waiting for a peer.
fn refuse(waiting: Option<Vec<OpenRequest>>, reason: &str) {
    for request in waiting.into_iter().flatten() {
        let _ = request.reply.send(Err(OpenFailure::Unreachable(reason.to_owned())));
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(self.on_connected(peer, connection, (false, Path::of(local))))
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        // In hole punching both ends dial, one of them in the listener role.
        Ok(self.on_connected(peer, connection, (role.is_dialer(), Path::of(address))))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(ConnectionEstablished { peer_id, .. }) => {
                self.open_waiting(peer_id);
            }
            FromSwarm::ConnectionClosed(ConnectionClosed { peer_id, connection_id, .. }) => {
                self.on_disconnected(peer_id, connection_id);
            }
            // Another behaviour may deny a connection after this one has accepted it.
            FromSwarm::DialFailure(DialFailure { peer_id: Some(peer), error, connection_id }) => {
                self.on_disconnected(peer, connection_id);
                self.on_dial_failed(peer, error);
            }
            FromSwarm::ListenFailure(ListenFailure {
                peer_id: Some(peer), connection_id, ..
            }) => self.on_disconnected(peer, connection_id),
            _ => {}
        }
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        InboundStream { protocol, stream }: THandlerOutEvent<Self>,
    ) {
        let Some(listener) = self.listeners.get(protocol.as_ref()) else { return };
        let is_outsider = self.is_outsider(&peer);
        if is_outsider && listener.audience == Audience::Members {
            return;
        }
        let Some(state) = self.peers.get(&peer) else { return };
        let Some(in_use) = state.connections.get(&connection).map(|c| c.in_use.clone()) else {
            return;
        };
        let Ok(permit) = state.permits.clone().try_acquire_owned() else {
            return self.push_action(ToSwarm::GenerateEvent(Event::OverLimit));
        };
        let mut stream = Stream::new(stream, peer, listener.name.clone(), Some(permit), in_use);
        stream.is_from_outsider = is_outsider;
        if let Err(mpsc::error::TrySendError::Full(_)) = listener.queue.try_send(stream) {
            self.push_action(ToSwarm::GenerateEvent(Event::BacklogFull));
        }
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        if let Some(action) = self.actions.pop_front() {
            return Poll::Ready(action);
        }
        self.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn behaviour(local: PeerId) -> Behaviour {
        Behaviour::new(local, StreamProtocol::new("/stream"), 1, true, Gate::default())
    }

    #[test]
    fn both_ends_open_streams_on_the_same_of_two_connections() {
        let (one, other) = (PeerId::random(), PeerId::random());
        let id = ConnectionId::new_unchecked;
        let best = |local, peer, dialed: [bool; 2]| {
            let mut behaviour = behaviour(local);
            for (number, dialed) in dialed.into_iter().enumerate() {
                drop(behaviour.on_connected(peer, id(number), (dialed, Path::Quic)));
            }
            behaviour
                .best_connection(&peer, Traffic::Messages)
                .map(|best| dialed[usize::from(best == id(1))])
        };
        // Each side sees its own outbound connection established first.
        let [here, there] = [best(one, other, [true, false]), best(other, one, [true, false])];
        assert_eq!(here, Some(one < other));
        assert_eq!(there, Some(other < one));
    }

    #[test]
    fn bulk_data_takes_tcp_which_is_closed_after_a_pause() {
        let peer = PeerId::random();
        let mut behaviour = behaviour(PeerId::random());
        let [tcp, quic] = [0, 1].map(ConnectionId::new_unchecked);
        let _handlers = [(tcp, Path::Tcp), (quic, Path::Quic)]
            .map(|(id, path)| behaviour.on_connected(peer, id, (true, path)));
        assert_eq!(behaviour.best_connection(&peer, Traffic::Messages), Some(quic));
        assert_eq!(behaviour.best_connection(&peer, Traffic::Bulk), Some(tcp));
        for _ in 0..BULK_LINGER_TICKS {
            assert_eq!(behaviour.surplus(&peer).count(), 0);
            behaviour.on_tick();
        }
        assert_eq!(Vec::from_iter(behaviour.surplus(&peer)), [tcp]);
    }

    #[test]
    fn of_two_connections_the_one_without_streams_is_closed() {
        let peer = PeerId::random();
        let ids = [0, 1].map(ConnectionId::new_unchecked);
        for (busy, idle) in [(ids[0], ids[1]), (ids[1], ids[0])] {
            let mut behaviour = behaviour(PeerId::random());
            let _handlers = ids.map(|id| behaviour.on_connected(peer, id, (true, Path::Tcp)));
            let _stream = Arc::clone(&behaviour.peers[&peer].connections[&busy].in_use);
            behaviour.on_tick();
            assert_eq!(Vec::from_iter(behaviour.surplus(&peer)), [idle]);
        }
    }

    #[test]
    fn two_ends_never_close_all_their_connections() {
        let (one, other) = (PeerId::random(), PeerId::random());
        for (first, second) in [(true, true), (true, false), (false, true), (false, false)] {
            // `dialed` says whether the local node dialed each connection. `order` is the order in
            // which it sees them established.
            let surplus = |local: PeerId, peer, dialed: [bool; 2], order: [usize; 2]| {
                let mut behaviour = behaviour(local);
                let mut handlers = Vec::new();
                for (number, at) in order.into_iter().enumerate() {
                    let id = ConnectionId::new_unchecked(number);
                    handlers.push(behaviour.on_connected(peer, id, (dialed[at], Path::Quic)));
                }
                let second = ConnectionId::new_unchecked(1);
                let closed = behaviour.surplus(&peer).map(|id| order[usize::from(id == second)]);
                closed.collect::<Vec<_>>()
            };
            let mut closed = surplus(one, other, [first, second], [0, 1]);
            closed.extend(surplus(other, one, [!first, !second], [1, 0]));
            assert_eq!(closed.len(), 1, "dialed by one: {first}, {second}");
        }
    }
}
