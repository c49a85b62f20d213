//! The behaviours that apply the [gate](crate::gate) of a private mesh to the swarm.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    ops::{Deref, DerefMut},
    task::{Context, Poll, ready},
};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    swarm::{
        ConnectionDenied, ConnectionId, DialError, DialFailure, FromSwarm, ListenFailure,
        NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
        behaviour::toggle::Toggle, dummy,
    },
};

use crate::gate::Gate;

/// Takes each connection through the gate. It must come before all that ask the gate.
pub(crate) struct Entrance(pub(crate) Gate);

impl Entrance {
    fn enter(&self, peer: PeerId, id: ConnectionId) -> Result<THandler<Self>, ConnectionDenied> {
        self.0.enter(peer, id).map_err(ConnectionDenied::new)?;
        Ok(dummy::ConnectionHandler)
    }
}

impl NetworkBehaviour for Entrance {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.enter(peer, id)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.enter(peer, id)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionClosed(closed) => {
                self.0.leave(&closed.peer_id, closed.connection_id);
            }
            FromSwarm::DialFailure(DialFailure { peer_id: Some(peer), connection_id, .. })
            | FromSwarm::ListenFailure(ListenFailure {
                peer_id: Some(peer), connection_id, ..
            }) => self.0.leave(&peer, connection_id),
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Infallible, Infallible>> {
        Poll::Pending
    }
}

/// A behaviour that never learns of outsiders' connections, and offers no protocol on them.
pub(crate) struct MembersOnly<B> {
    inner: Toggle<B>,
    /// Always off. It makes the handlers of outsiders.
    off: Toggle<B>,
    gate: Gate,
    hidden: BTreeMap<ConnectionId, PeerId>,
}

impl<B: NetworkBehaviour> MembersOnly<B> {
    pub(crate) fn new(inner: B, gate: &Gate) -> Self {
        Self {
            inner: Some(inner).into(),
            off: None.into(),
            gate: gate.clone(),
            hidden: BTreeMap::new(),
        }
    }

    fn behaviour_for(&mut self, peer: PeerId, id: ConnectionId) -> &mut Toggle<B> {
        if self.gate.is_outsider(&peer) {
            self.hidden.insert(id, peer);
            return &mut self.off;
        }
        &mut self.inner
    }

    /// Ends whatever waits for a connection to this outsider.
    fn fail_dial(&mut self, peer: PeerId, connection_id: ConnectionId) {
        let error = &DialError::Denied { cause: ConnectionDenied::new("the peer is no member") };
        let failure = DialFailure { peer_id: Some(peer), error, connection_id };
        self.inner.on_swarm_event(FromSwarm::DialFailure(failure));
    }

    fn is_hidden(&self, peer: &PeerId) -> bool {
        self.hidden.values().any(|hidden| hidden == peer)
    }
}

impl<B> Deref for MembersOnly<B> {
    type Target = B;

    fn deref(&self) -> &B {
        self.inner.as_ref().expect("the inner behaviour is always on")
    }
}

impl<B> DerefMut for MembersOnly<B> {
    fn deref_mut(&mut self) -> &mut B {
        self.inner.as_mut().expect("the inner behaviour is always on")
    }
}

impl<B: NetworkBehaviour> NetworkBehaviour for MembersOnly<B> {
    type ConnectionHandler = THandler<Toggle<B>>;
    type ToSwarm = B::ToSwarm;

    fn handle_pending_inbound_connection(
        &mut self,
        id: ConnectionId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        self.inner.handle_pending_inbound_connection(id, local, remote)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        self.inner.handle_pending_outbound_connection(id, peer, addresses, role)
    }

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.behaviour_for(peer, id).handle_established_inbound_connection(id, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let behaviour = self.behaviour_for(peer, id);
        behaviour.handle_established_outbound_connection(id, peer, address, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        let is_hidden = |id| self.hidden.contains_key(&id);
        match event {
            FromSwarm::ConnectionEstablished(new) if is_hidden(new.connection_id) => {
                self.fail_dial(new.peer_id, new.connection_id);
            }
            FromSwarm::AddressChange(change) if is_hidden(change.connection_id) => {}
            FromSwarm::ConnectionClosed(closed) if is_hidden(closed.connection_id) => {
                self.hidden.remove(&closed.connection_id);
            }
            FromSwarm::DialFailure(DialFailure { connection_id, .. })
            | FromSwarm::ListenFailure(ListenFailure { connection_id, .. }) => {
                self.hidden.remove(&connection_id);
                self.inner.on_swarm_event(event);
            }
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

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<B::ToSwarm, THandlerInEvent<Self>>> {
        loop {
            match ready!(self.inner.poll(cx)) {
                // A handler that is off panics at any event.
                ToSwarm::NotifyHandler { peer_id, .. } if self.is_hidden(&peer_id) => {}
                ToSwarm::Dial { opts } => match opts.get_peer_id().filter(|p| self.is_hidden(p)) {
                    Some(peer) => self.fail_dial(peer, opts.connection_id()),
                    None => return Poll::Ready(ToSwarm::Dial { opts }),
                },
                action => return Poll::Ready(action),
            }
        }
    }
}
