//! mDNS that carries the mesh id, so that a node dials only members of its own mesh.
//!
//! libp2p's mDNS announces listen addresses under one service name for all of libp2p. This wrapper
//! inserts the tag `/http-path/aether%2F<mesh>` before the peer id of each announced address. It
//! accepts only addresses with the same tag, and strips the tag. A program unaware of the tag can't
//! dial such an address by mistake.
//!
//! All default meshes have one id. So a node of a private mesh adds `%2F<its tag>`, and the
//! [gate](crate::gate) says whom to dial.

use std::{
    pin::Pin,
    task::{Context, Poll},
    thread::{self, JoinHandle},
    time::Duration,
};

use aether_core::MeshId;
use libp2p::{
    Multiaddr, PeerId,
    core::{
        Endpoint,
        transport::{ListenerId, PortUse},
    },
    mdns,
    multiaddr::Protocol,
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, NewListenAddr, THandler,
        THandlerInEvent, THandlerOutEvent, ToSwarm, behaviour::ExpiredListenAddr,
    },
};
use tokio::{runtime, sync::oneshot, time::Sleep};

use crate::gate::Gate;

/// Maximum wait for a listen address before the first query.
const START_TIMEOUT: Duration = Duration::from_secs(1);

/// Query interval on a quiet network. libp2p's default of five minutes is too long, because no
/// event signals that a network switch has started forwarding packets.
const QUERY_INTERVAL: Duration = Duration::from_secs(10);

/// Nodes of this mesh discovered on the local network.
#[derive(Debug)]
pub(crate) struct Discovered(pub(crate) Vec<(PeerId, Multiaddr)>);

pub(crate) struct MeshMdns {
    inner: mdns::tokio::Behaviour,
    mesh: MeshId,
    gate: Gate,
    /// The generation of the gate's terms for which `mark` was made.
    generation: u64,
    mark: String,
    listening: Vec<(ListenerId, Multiaddr)>,
    /// Whether the inner behaviour is being polled, which starts its mDNS queries to all nodes,
    /// including this one. Polling waits for a listen address to answer queries with. Otherwise
    /// nodes that start together could miss each other until the next query.
    has_started: bool,
    /// The time at which queries start even without a listen address, so that a node with no
    /// listeners still discovers peers.
    start_timer: Pin<Box<Sleep>>,
    responders: Responders,
}

/// The runtime of the tasks that answer queries. libp2p never ends those tasks, and they would go
/// on answering for a node that has stopped. Dropping this ends them.
struct Responders {
    runtime: runtime::Handle,
    thread: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Responders {
    fn start() -> std::io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let (started, handle) = std::sync::mpsc::sync_channel(1);
        // The thread builds the runtime, because no task may drop one.
        let thread = thread::Builder::new().name("aether-mdns".to_owned()).spawn(move || {
            match runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    let _ = started.send(Ok(runtime.handle().clone()));
                    let _ = runtime.block_on(stopped);
                }
                Err(error) => _ = started.send(Err(error)),
            }
        })?;
        let runtime = handle.recv().map_err(std::io::Error::other)??;
        Ok(Self { runtime, thread: Some((stop, thread)) })
    }
}

impl Drop for Responders {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

impl MeshMdns {
    pub(crate) fn new(mesh: &MeshId, local: PeerId, gate: Gate) -> std::io::Result<Self> {
        let config = mdns::Config { query_interval: QUERY_INTERVAL, ..mdns::Config::default() };
        let inner = mdns::tokio::Behaviour::new(config, local)?;
        let start_timer = Box::pin(tokio::time::sleep(START_TIMEOUT));
        Ok(Self {
            inner,
            mesh: *mesh,
            generation: gate.generation(),
            mark: mark(mesh, gate.own_tag()),
            gate,
            listening: Vec::new(),
            has_started: false,
            start_timer,
            responders: Responders::start()?,
        })
    }

    fn announce(&mut self, listener_id: ListenerId, address: &Multiaddr) {
        let addr = &marked(address, &self.mark);
        self.inner.on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
    }

    fn withdraw(&mut self, listener_id: ListenerId, address: &Multiaddr) {
        let event = ExpiredListenAddr { listener_id, addr: &marked(address, &self.mark) };
        self.inner.on_swarm_event(FromSwarm::ExpiredListenAddr(event));
    }

    /// Announces the addresses with a new tag, if the secret has changed.
    fn follow_gate(&mut self) {
        let generation = self.gate.generation();
        if std::mem::replace(&mut self.generation, generation) == generation {
            return;
        }
        let listening = self.listening.clone();
        listening.iter().for_each(|(listener, address)| self.withdraw(*listener, address));
        self.mark = mark(&self.mesh, self.gate.own_tag());
        listening.iter().for_each(|(listener, address)| self.announce(*listener, address));
    }
}

fn mark(mesh: &MeshId, tag: Option<u64>) -> String {
    let tag = tag.map(|tag| format!("/{tag:016x}")).unwrap_or_default();
    format!("aether/{}{tag}", mesh.short())
}

fn marked(address: &Multiaddr, mark: &str) -> Multiaddr {
    address.clone().with(Protocol::HttpPath(mark.to_owned().into()))
}

/// Strips the mark and the peer id from an address, and returns it with the node's tag. Returns
/// `None` if the mark is of another mesh.
fn unmarked(address: Multiaddr, mesh: &MeshId) -> Option<(Multiaddr, Option<u64>)> {
    let (mut address, _) = super::split_peer(address);
    let Protocol::HttpPath(found) = address.pop()? else { return None };
    let tag = match found.strip_prefix(&mark(mesh, None))? {
        "" => None,
        rest => Some(u64::from_str_radix(rest.strip_prefix('/')?, 16).ok()?),
    };
    Some((address, tag))
}

impl NetworkBehaviour for MeshMdns {
    type ConnectionHandler = <mdns::tokio::Behaviour as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = Discovered;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_inbound_connection(connection, peer, local, remote)
    }

    // The inner behaviour isn't asked for addresses to dial, because its addresses contain the mesh
    // tag.
    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_outbound_connection(connection, peer, address, role, port)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }) => {
                self.has_started |= super::scope(addr) > super::Scope::Machine;
                self.listening.push((listener_id, addr.clone()));
                self.announce(listener_id, addr);
            }
            FromSwarm::ExpiredListenAddr(ExpiredListenAddr { listener_id, addr }) => {
                self.listening.retain(|(_, address)| address != addr);
                self.withdraw(listener_id, addr);
            }
            event => self.inner.on_swarm_event(event),
        }
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        self.inner.on_connection_handler_event(peer, connection, event);
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        // The swarm polls again after each event, such as a new address.
        if !self.has_started && self.start_timer.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        self.has_started = true;
        self.follow_gate();
        let _spawns_there = self.responders.runtime.enter();
        loop {
            let event = std::task::ready!(self.inner.poll(cx));
            if let ToSwarm::GenerateEvent(event) = event {
                // Expiry is ignored: the planner evicts addresses by its own rules.
                let mdns::Event::Discovered(found) = event else { continue };
                let ours = found.into_iter().filter_map(|(peer, address)| {
                    let (address, tag) = unmarked(address, &self.mesh)?;
                    self.gate.is_expected(&peer, tag).then_some((peer, address))
                });
                let seen: Vec<_> = ours.collect();
                if seen.is_empty() {
                    continue;
                }
                return Poll::Ready(ToSwarm::GenerateEvent(Discovered(seen)));
            }
            return Poll::Ready(event.map_out(|_| unreachable!("events are handled above")));
        }
    }
}

#[cfg(test)]
mod tests {
    use aether_core::Genesis;

    use super::*;

    #[test]
    fn only_the_own_mark_passes() {
        let [ours, others] = ["ours", "others"].map(|name| Genesis::open(name).unwrap().mesh_id());
        let address: Multiaddr = "/ip4/192.0.2.1/udp/4001/quic-v1".parse().unwrap();
        for tag in [None, Some(7)] {
            let sent = marked(&address, &mark(&ours, tag)).with(Protocol::P2p(PeerId::random()));
            // Round-trip through text, as in a TXT record.
            let received: Multiaddr = sent.to_string().parse().unwrap();
            assert_eq!(unmarked(received.clone(), &ours), Some((address.clone(), tag)));
            assert_eq!(unmarked(received, &others), None);
        }
        assert_eq!(unmarked(address.with(Protocol::P2p(PeerId::random())), &ours), None);
    }
}
