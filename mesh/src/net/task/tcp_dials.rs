//! A TCP connection beside a QUIC one.
//!
//! libp2p's QUIC has only CUBIC, which is slow on long links that lose packets. So bulk data takes
//! TCP where the peer can be dialed, and then doesn't share a connection with votes and small
//! writes. With the preset `lan`, a node that a seed has led to QUIC dials TCP for all its streams.
//!
//! Streams wait for that dial, but not for long. They use QUIC if it fails.

use libp2p::swarm::dial_opts::PeerCondition;

use super::*;
use crate::streams::{OpenRequest, Traffic};

/// How long streams wait for TCP, less a tick: five round trips of 300 ms.
const MAX_WAIT: Duration = Duration::from_millis(1500);
/// The pause after a failure, which grows fourfold with each further one. The first may be due to
/// duplicate connections, which are gone by then. Behind a firewall, all dials fail.
const MIN_BACKOFF: Duration = Duration::from_secs(5);
const MAX_BACKOFF: Duration = Duration::from_secs(600);
const MAX_ADDRESSES: usize = 4;
/// Maximum streams that wait for one peer. Further ones use QUIC.
const MAX_WAITING: usize = 64;

/// The attempts to reach one peer by TCP.
#[derive(Debug, Default)]
pub(super) struct TcpDial {
    /// The TCP addresses at which the peer listens, on the hosts that it is connected from.
    addresses: Vec<Multiaddr>,
    /// The dial in progress, and the time until which streams wait for it.
    pending: Option<(ConnectionId, Time)>,
    waiting: Vec<OpenRequest>,
    retry_at: Time,
    backoff: Duration,
}

impl TcpDial {
    /// Notes that a dial has failed, or that a connection has broken.
    fn back_off(&mut self, now: Time) {
        let is_recent = now < self.retry_at + MAX_BACKOFF;
        let longer = if is_recent { self.backoff * 4 } else { Duration::ZERO };
        self.backoff = longer.clamp(MIN_BACKOFF, MAX_BACKOFF);
        self.retry_at = now + self.backoff;
    }
}

impl Link {
    pub(super) fn is_quic(&self) -> bool {
        !self.relayed && discovery::is_quic(&self.address)
    }
}

fn is_tcp(address: &Multiaddr) -> bool {
    matches!(address.iter().last(), Some(Protocol::Tcp(_)))
}

impl Network {
    pub(super) fn open_stream(&mut self, peer: PeerId, request: OpenRequest) {
        let now = self.clock.now();
        self.planner.on_used(now, &peer);
        if request.traffic == Traffic::Bulk {
            self.dial_tcp(peer);
        }
        let wants_tcp = request.traffic == Traffic::Bulk || !self.config.preset.is_internet();
        let is_awaited = |dial: &&mut TcpDial| {
            wants_tcp
                && dial.pending.is_some_and(|(_, until)| now < until)
                && dial.waiting.len() < MAX_WAITING
        };
        match self.peers.get_mut(&peer).map(|state| &mut state.tcp).filter(is_awaited) {
            Some(dial) => dial.waiting.push(request),
            None => {
                let addresses = self.planner.contacts().addresses(&peer).to_vec();
                self.swarm.behaviour_mut().streams.open(peer, addresses, request);
            }
        }
    }

    /// Notes where a peer says that it listens.
    pub(super) fn on_listen_addresses(&mut self, peer: PeerId, listens: &[Multiaddr]) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let links = state.connections.values().filter(|link| link.is_quic() && !link.punched);
        let hosts: Vec<_> = links.filter_map(|link| discovery::ip(&link.address)).collect();
        let is_there = |address: &&Multiaddr| {
            is_tcp(address) && discovery::ip(address).is_some_and(|ip| hosts.contains(&ip))
        };
        state.tcp.addresses =
            listens.iter().filter(is_there).take(MAX_ADDRESSES).cloned().collect();
        self.move_to_tcp(peer);
    }

    /// With the preset `lan`, dials a member by TCP that this node has dialed by QUIC.
    fn move_to_tcp(&mut self, peer: PeerId) {
        let is_dialed = |link: &Link| link.is_quic() && link.dialed && !link.punched;
        let has_dialed = |state: &Peer| state.linked && state.connections.values().any(is_dialed);
        if self.config.preset == Preset::Lan && self.peers.get(&peer).is_some_and(has_dialed) {
            self.dial_tcp(peer);
        }
    }

    /// Keeps streams on QUIC for a while, after a TCP connection has broken. Some paths let its
    /// handshake pass, but no large packet.
    pub(super) fn on_broken(&mut self, peer: PeerId, connection: ConnectionId) {
        let is_by_tcp = |link: &Link| link.dialed && !link.relayed && !link.is_quic();
        if let Some(state) = self.peers.get_mut(&peer)
            && state.connections.get(&connection).is_some_and(is_by_tcp)
        {
            state.tcp.back_off(self.clock.now());
        }
    }

    /// Dials a peer's TCP addresses, if all its direct connections are by QUIC.
    fn dial_tcp(&mut self, peer: PeerId) {
        let now = self.clock.now();
        let is_crowded = self.is_crowded();
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let mut direct = state.connections.values().filter(|link| !link.relayed).peekable();
        let lacks_tcp = direct.peek().is_some() && direct.all(Link::is_quic);
        let dial = &mut state.tcp;
        let is_resting = dial.pending.is_some() || now < dial.retry_at || is_crowded;
        if !lacks_tcp || is_resting || self.config.preset == Preset::Local {
            return;
        }
        let known =
            self.planner.contacts().addresses(&peer).iter().filter(|address| is_tcp(address));
        let addresses: Vec<_> = dial.addresses.iter().chain(known).cloned().collect();
        if addresses.is_empty() {
            return;
        }
        // If both nodes dialed from their listening ports, they would get one broken connection.
        let options = DialOpts::peer_id(peer).condition(PeerCondition::Always);
        let options = options.addresses(addresses).allocate_new_port().build();
        let connection = options.connection_id();
        match self.swarm.dial(options) {
            Ok(()) => dial.pending = Some((connection, now + MAX_WAIT)),
            Err(error) => {
                tracing::debug!(%peer, %error, "failed to dial a peer by TCP");
                dial.back_off(now);
            }
        }
    }

    /// Opens the streams that have waited for a connection, which is now established or has failed.
    pub(super) fn on_tcp_dial_ended(&mut self, peer: PeerId, connection: ConnectionId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if state.tcp.pending.take_if(|(pending, _)| *pending == connection).is_none() {
            return;
        }
        match state.connections.contains_key(&connection) {
            true => state.tcp.retry_at = self.clock.now() + SETTLE,
            false => state.tcp.back_off(self.clock.now()),
        }
        for request in state.tcp.waiting.drain(..) {
            self.swarm.behaviour_mut().streams.open(peer, Vec::new(), request);
        }
    }

    /// Opens the streams that have waited long enough, and repeats the dials that have failed.
    pub(super) fn maintain_tcp_dials(&mut self, now: Time) {
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.move_to_tcp(peer);
        }
        for (peer, state) in &mut self.peers {
            if state.tcp.pending.is_some_and(|(_, until)| now >= until) {
                for request in state.tcp.waiting.drain(..) {
                    self.swarm.behaviour_mut().streams.open(*peer, Vec::new(), request);
                }
            }
        }
    }
}
