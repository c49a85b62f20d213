//! libp2p's ping, which after the first is sent only when the driver asks for one.
//!
//! libp2p pings every connection at a fixed interval, even one whose traffic shows that it is
//! alive. In a small mesh at rest, that is a fifth of all bytes.

use std::{
    collections::VecDeque,
    task::{Context, Poll},
    time::Duration,
};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    ping,
    swarm::{
        ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm,
        NetworkBehaviour, NotifyHandler, SubstreamProtocol, THandler, ToSwarm,
        handler::ConnectionEvent,
    },
};

/// The least time between two pings on a connection, and the time limit for each. Two failures in a
/// row are reported, so a vanished peer is detected after 40 seconds.
const INTERVAL: Duration = Duration::from_secs(10);

type Plain = THandler<ping::Behaviour>;
type Upgrade = <Plain as ConnectionHandler>::InboundProtocol;
type Outcome = Result<Duration, ping::Failure>;

#[derive(Default)]
pub(crate) struct Behaviour {
    actions: VecDeque<ToSwarm<ping::Event, ()>>,
}

impl Behaviour {
    /// Pings on a connection, until a ping is answered.
    pub(crate) fn ping(&mut self, peer_id: PeerId, connection: ConnectionId) {
        let handler = NotifyHandler::One(connection);
        self.actions.push_back(ToSwarm::NotifyHandler { peer_id, handler, event: () });
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = ping::Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        Ok(Handler::new())
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        Ok(Handler::new())
    }

    fn on_swarm_event(&mut self, _: FromSwarm<'_>) {}

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        result: Outcome,
    ) {
        self.actions.push_back(ToSwarm::GenerateEvent(ping::Event { peer, connection, result }));
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<ping::Event, ()>> {
        self.actions.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

/// Two of libp2p's handlers, so that pings are answered while none are sent.
pub(crate) struct Handler {
    /// Gets the peer's streams, and never one of its own.
    answering: Plain,
    /// Gets only its own streams, and is polled only while a ping is due.
    asking: Plain,
    is_due: bool,
}

impl Handler {
    fn new() -> Self {
        let config = ping::Config::new().with_interval(INTERVAL).with_timeout(INTERVAL);
        Self { answering: Plain::new(config.clone()), asking: Plain::new(config), is_due: true }
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = ();
    type ToBehaviour = Outcome;
    type InboundProtocol = Upgrade;
    type OutboundProtocol = Upgrade;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = ();

    fn listen_protocol(&self) -> SubstreamProtocol<Upgrade> {
        self.answering.listen_protocol()
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionHandlerEvent<Upgrade, (), Outcome>> {
        // After an answer, it waits for the next ping only once it has been polled again.
        for _ in 0..2 {
            let _ = self.answering.poll(cx);
        }
        if !self.is_due {
            return Poll::Pending;
        }
        let event = self.asking.poll(cx);
        self.is_due = !matches!(event, Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(Ok(_))));
        event
    }

    fn on_behaviour_event(&mut self, (): ()) {
        self.is_due = true;
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<'_, Upgrade, Upgrade>) {
        match event.is_inbound() {
            true => self.answering.on_connection_event(event),
            false => self.asking.on_connection_event(event),
        }
    }
}
