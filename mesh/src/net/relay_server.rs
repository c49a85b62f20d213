//! libp2p's relay server, with two corrections.
//!
//! It counts a renewal against its limit of reservations, so a full relay would turn its own users
//! away. The limit is therefore kept here, by peer.
//!
//! It is never told of relayed connections. It has no handler on those, but libp2p-relay 0.22 sends
//! each change of its status to all connections that it knows. The task of a relayed one then
//! panics. The swarm doesn't notice, so the peer would stay connected, and nothing would reach it.
//!
//! A node has one reservation at each relay, and tries the relay's addresses in turn. Reservations
//! expire by date, so a node whose clock is over an hour ahead of its relay's gets none. One peer
//! may have 64 relayed connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, ready},
};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    relay,
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent,
        THandlerOutEvent, ToSwarm,
    },
};

pub(crate) struct RelayServer {
    inner: relay::Behaviour,
    holders: Holders,
    /// The number of open circuits that each peer has asked for.
    circuits: BTreeMap<PeerId, usize>,
}

/// The peers that have a reservation.
#[derive(Clone, Default)]
struct Holders(Arc<Mutex<BTreeSet<PeerId>>>);

impl Holders {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<PeerId>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a peer gets, or keeps, one of `most` reservations.
    fn admit(&self, peer: PeerId, most: usize) -> bool {
        let mut holders = self.lock();
        holders.contains(&peer) || (holders.len() < most && holders.insert(peer))
    }
}

impl RelayServer {
    pub(crate) fn new(
        local: PeerId,
        mut config: relay::Config,
        max_reservations: usize,
        is_enabled: bool,
    ) -> Self {
        let holders = Holders::default();
        let admitted = holders.clone();
        config.max_reservations = usize::MAX;
        // The last limiter is asked only if nothing else refuses the reservation.
        let admit = move |peer, _: &Multiaddr, _| admitted.admit(peer, max_reservations);
        config.reservation_rate_limiters.push(Box::new(admit));
        let mut server = Self {
            inner: relay::Behaviour::new(local, config),
            holders,
            circuits: BTreeMap::new(),
        };
        server.set_enabled(is_enabled);
        server
    }

    /// Whether a peer has a reservation or a circuit here.
    pub(crate) fn serves(&self, peer: &PeerId) -> bool {
        self.holders.lock().contains(peer) || self.circuits.get(peer).is_some_and(|open| *open > 0)
    }

    /// Starts or stops offering to relay. Open circuits last until their limits.
    pub(crate) fn set_enabled(&mut self, is_enabled: bool) {
        let status = if is_enabled { relay::Status::Enable } else { relay::Status::Disable };
        self.inner.set_status(Some(status));
    }
}

impl NetworkBehaviour for RelayServer {
    type ConnectionHandler = THandler<relay::Behaviour>;
    type ToSwarm = relay::Event;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_inbound_connection(id, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_outbound_connection(id, peer, address, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        if let FromSwarm::ConnectionClosed(closed) = event
            && closed.remaining_established == 0
        {
            self.holders.lock().remove(&closed.peer_id);
            self.circuits.remove(&closed.peer_id);
        }
        match event {
            FromSwarm::ConnectionEstablished(opened) if opened.endpoint.is_relayed() => {}
            FromSwarm::ConnectionClosed(closed) if closed.endpoint.is_relayed() => {}
            event => self.inner.on_swarm_event(event),
        }
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        self.inner.on_connection_handler_event(peer, id, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<relay::Event, THandlerInEvent<Self>>> {
        let action = ready!(self.inner.poll(cx));
        let ToSwarm::GenerateEvent(event) = &action else { return Poll::Ready(action) };
        match *event {
            relay::Event::ReservationTimedOut { src_peer_id } => {
                self.holders.lock().remove(&src_peer_id);
            }
            relay::Event::CircuitReqAccepted { src_peer_id, .. } => {
                *self.circuits.entry(src_peer_id).or_default() += 1;
            }
            relay::Event::CircuitClosed { src_peer_id, .. } => {
                self.circuits.entry(src_peer_id).and_modify(|open| *open = open.saturating_sub(1));
            }
            _ => {}
        }
        Poll::Ready(action)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use libp2p::{
        core::ConnectedPoint,
        swarm::{NotifyHandler, behaviour::ConnectionEstablished},
    };

    use super::*;

    /// Whether a server sends a connection anything when it is enabled, or disabled.
    fn notifies(endpoint: &ConnectedPoint, is_enabled: bool) -> bool {
        let mut server =
            RelayServer::new(PeerId::random(), relay::Config::default(), 1, !is_enabled);
        let connection_id = ConnectionId::new_unchecked(1);
        server.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
            peer_id: PeerId::random(),
            connection_id,
            endpoint,
            failed_addresses: &[],
            other_established: 0,
        }));
        server.set_enabled(is_enabled);
        matches!(
            server.poll(&mut Context::from_waker(Waker::noop())),
            Poll::Ready(ToSwarm::NotifyHandler { handler: NotifyHandler::One(id), .. })
                if id == connection_id
        )
    }

    #[test]
    fn a_full_relay_renews_reservations_but_makes_no_new_one() {
        let holders = Holders::default();
        let [first, second] = [PeerId::random(), PeerId::random()];
        assert_eq!([first, second, first].map(|peer| holders.admit(peer, 1)), [true, false, true]);
    }

    #[test]
    fn a_change_of_status_reaches_only_direct_connections() {
        let direct = "/ip4/192.0.2.1/tcp/4001".to_owned();
        let relayed = format!("{direct}/p2p/{}/p2p-circuit", PeerId::random());
        for (address, is_direct) in [(direct, true), (relayed, false)] {
            let address: Multiaddr = address.parse().unwrap();
            let accepted = ConnectedPoint::Listener {
                local_addr: address.clone(),
                send_back_addr: Multiaddr::empty(),
            };
            let dialed = ConnectedPoint::Dialer {
                address,
                role_override: Endpoint::Dialer,
                port_use: PortUse::Reuse,
            };
            for endpoint in [accepted, dialed] {
                for is_enabled in [true, false] {
                    assert_eq!(notifies(&endpoint, is_enabled), is_direct, "{endpoint:?}");
                }
            }
        }
    }
}
