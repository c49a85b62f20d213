//! libp2p's relay server, which is never told of relayed connections.
//!
//! It has no handler on such a connection, but libp2p-relay 0.22 sends each change of its status to
//! all connections that it knows. The task of a relayed one then panics. The swarm doesn't notice,
//! so the peer would stay connected, and nothing would reach it any more.

use std::task::{Context, Poll};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    relay,
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent,
        THandlerOutEvent, ToSwarm,
    },
};

pub(crate) struct RelayServer(relay::Behaviour);

impl RelayServer {
    pub(crate) fn new(local: PeerId, config: relay::Config, is_enabled: bool) -> Self {
        let mut server = Self(relay::Behaviour::new(local, config));
        server.set_enabled(is_enabled);
        server
    }

    /// Starts or stops offering to relay. Open circuits last until their limits.
    pub(crate) fn set_enabled(&mut self, is_enabled: bool) {
        let status = if is_enabled { relay::Status::Enable } else { relay::Status::Disable };
        self.0.set_status(Some(status));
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
        self.0.handle_established_inbound_connection(id, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.0.handle_established_outbound_connection(id, peer, address, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(opened) if opened.endpoint.is_relayed() => {}
            FromSwarm::ConnectionClosed(closed) if closed.endpoint.is_relayed() => {}
            event => self.0.on_swarm_event(event),
        }
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        self.0.on_connection_handler_event(peer, id, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<relay::Event, THandlerInEvent<Self>>> {
        self.0.poll(cx)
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
        let mut server = RelayServer::new(PeerId::random(), relay::Config::default(), !is_enabled);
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
