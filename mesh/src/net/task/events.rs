//! Handlers for libp2p swarm events.

use std::io;

use libp2p::{
    PeerId, StreamProtocol, TransportError,
    core::ConnectedPoint,
    identify, ping, relay, rendezvous,
    swarm::{ConnectionId, DialError, StreamUpgradeError},
};

use super::*;
use crate::{
    discovery::mdns::Discovered,
    metrics::Reason,
    net::{
        behaviour::{DiscoveryEvent, NatEvent, identify_protocol, link_protocol},
        transport::WrongPeer,
    },
};

/// The protocol by which a peer is asked to test an address.
const AUTONAT_SERVER: StreamProtocol = StreamProtocol::new("/libp2p/autonat/2/dial-request");

impl Network {
    pub(super) fn on_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        use libp2p::metrics::Recorder as _;
        self.libp2p_metrics.record(&event);
        match event {
            SwarmEvent::Behaviour(event) => self.on_behaviour_event(event),
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.on_established(peer_id, connection_id, &endpoint);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, cause, .. } => {
                if cause.is_some() {
                    self.on_broken(peer_id, connection_id);
                }
                let cause = cause.map_or_else(|| "closed".to_owned(), |cause| cause.to_string());
                tracing::debug!(peer = %peer_id, %connection_id, cause, "connection closed");
                self.on_closed(peer_id, connection_id);
            }
            SwarmEvent::OutgoingConnectionError { peer_id, connection_id, error } => {
                if let Some(peer) = peer_id {
                    self.on_tcp_dial_ended(peer, connection_id);
                }
                self.on_dial_failed(peer_id, &error);
            }
            SwarmEvent::NewListenAddr { listener_id, address } => {
                self.relays.on_accepted(listener_id);
                self.on_listening(address);
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => self.on_listen_expired(&address),
            SwarmEvent::ExternalAddrConfirmed { .. } | SwarmEvent::ExternalAddrExpired { .. } => {
                self.on_addresses();
            }
            SwarmEvent::ListenerClosed { listener_id, reason, .. } => {
                let is_clock_ahead = reason.as_ref().is_err_and(relaying::has_expired);
                match self.relays.on_closed(self.clock.now(), listener_id, is_clock_ahead) {
                    Some(relay) => tracing::info!(
                        %relay,
                        ?reason,
                        "stopped listening through the relay"
                    ),
                    None if reason.is_ok() => tracing::debug!("stopped listening"),
                    None => tracing::warn!(?reason, "stopped listening"),
                }
            }
            SwarmEvent::ListenerError { error, .. } => tracing::warn!(%error, "listener"),
            event => tracing::trace!(?event, "swarm"),
        }
    }

    fn on_behaviour_event(&mut self, event: BehaviourEvent) {
        use libp2p::metrics::Recorder as _;
        match event {
            BehaviourEvent::Gossip(event) => {
                self.libp2p_metrics.record(&event);
                self.on_gossip(event);
            }
            BehaviourEvent::Link(event) => self.on_link(event),
            BehaviourEvent::LinkStream(received) => self.on_link_stream(&received),
            BehaviourEvent::Streams(streams::Event::BacklogFull) => {
                self.metrics.record_drop("stream_queue");
            }
            BehaviourEvent::Streams(streams::Event::OverLimit) => {
                self.metrics.over_budget.get_or_create(&Reason { reason: "streams" }).inc();
            }
            BehaviourEvent::Streams(streams::Event::Reached(peer, request)) => {
                self.open_stream(peer, request);
            }
            BehaviourEvent::Identify(event) => {
                self.libp2p_metrics.record(&event);
                match event {
                    identify::Event::Received { peer_id, info, .. }
                        if outdated::is_outdated(&info.agent_version) =>
                    {
                        self.refuse_outdated(peer_id);
                    }
                    identify::Event::Received { peer_id, info, connection_id } => {
                        self.on_identified(peer_id, connection_id, info);
                    }
                    // The peer lacks the protocol.
                    identify::Event::Error {
                        error: StreamUpgradeError::NegotiationFailed, ..
                    } => {}
                    identify::Event::Error { peer_id, connection_id, .. } => {
                        self.on_identify_failed(peer_id, connection_id);
                    }
                    _ => {}
                }
            }
            BehaviourEvent::Kad(event) => {
                self.libp2p_metrics.record(&event);
                self.on_kad(event);
            }
            BehaviourEvent::Ping(event) => {
                self.libp2p_metrics.record(&event);
                self.on_ping(&event);
            }
            BehaviourEvent::Nat(NatEvent::AutonatClient(event)) => {
                self.on_autonat_result(event.tested_addr, event.result.is_ok());
            }
            BehaviourEvent::Discovery(DiscoveryEvent::Mdns(Discovered(seen))) => {
                self.on_discovered(seen.into_iter())
            }
            BehaviourEvent::Discovery(DiscoveryEvent::RendezvousClient(event)) => {
                self.on_rendezvous(event)
            }
            BehaviourEvent::Nat(NatEvent::Relay(event)) => self.libp2p_metrics.record(&event),
            BehaviourEvent::Nat(NatEvent::RelayClient(event)) => self.on_relay_client(&event),
            BehaviourEvent::Nat(NatEvent::Dcutr(event)) => {
                self.libp2p_metrics.record(&event);
                if let Ok(connection) = event.result {
                    self.on_punched(event.remote_peer_id, connection);
                }
            }
            event => tracing::debug!(?event, "behaviour"),
        }
    }

    /// Closes a connection whose pings fail, since an unplugged or suspended peer never closes it.
    /// With the `Local` preset all peers are on one machine, where a failed ping only means a busy
    /// peer, so the connection stays open.
    fn on_ping(&mut self, event: &ping::Event) {
        let state = self.peers.get_mut(&event.peer);
        if let Some(link) = state.and_then(|state| state.connections.get_mut(&event.connection)) {
            link.rtt = event.result.as_ref().ok().copied();
            link.answered = link.rtt.map(|_| self.clock.now());
        }
        let is_gone =
            matches!(event.result, Err(ping::Failure::Timeout | ping::Failure::Other { .. }));
        if is_gone && self.config.preset != Preset::Local {
            tracing::info!(peer = %event.peer, "closing connection: ping failed");
            self.swarm.close_connection(event.connection);
        }
    }

    pub(super) fn on_discovered(&mut self, found: impl Iterator<Item = (PeerId, Multiaddr)>) {
        for (peer, address) in found {
            let bare = discovery::split_peer(address).0;
            if self.is_routable(&bare) {
                self.planner.contacts_mut().add_address(peer, bare);
            }
        }
    }

    fn on_rendezvous(&mut self, event: rendezvous::client::Event) {
        match event {
            rendezvous::client::Event::Discovered { registrations, .. } => {
                let found: Vec<(PeerId, Multiaddr)> = registrations
                    .iter()
                    .flat_map(|registration| {
                        let record = &registration.record;
                        let peer = record.peer_id();
                        record.addresses().iter().map(move |address| (peer, address.clone()))
                    })
                    .collect();
                self.on_discovered(found.into_iter());
            }
            event => tracing::debug!(?event, "rendezvous"),
        }
    }

    #[tracing::instrument(level = "debug", skip_all, fields(%peer))]
    fn on_established(&mut self, peer: PeerId, id: ConnectionId, endpoint: &ConnectedPoint) {
        let Some(key) = public_key(&peer) else {
            tracing::info!(%peer, "closing connection: the peer's key is not an Ed25519 key");
            let _ = self.swarm.disconnect_peer_id(peer);
            return;
        };
        tracing::debug!(%peer, connection = %id, ?endpoint, "connected");
        let link = self.new_link(&peer, endpoint);
        let is_outsider = self.gate.is_outsider(&peer);
        let state = self.peers.entry(peer).or_insert_with(|| Peer {
            key,
            connections: BTreeMap::new(),
            topics: BTreeSet::new(),
            linked: false,
            is_outsider,
            is_guest: false,
            is_stock: false,
            tcp: TcpDial::default(),
            agent: String::new(),
            failed_punches: None,
            upgrade: None,
        });
        let (now, is_relayed) = (link.since, link.relayed);
        state.connections.insert(id, link);
        let dialed = match endpoint {
            ConnectedPoint::Dialer { address, .. } => {
                Some(discovery::split_peer(address.clone()).0)
            }
            // Check that the older connections are still alive. Skip relayed ones if the new
            // connection is direct, since that is a normal upgrade.
            ConnectedPoint::Listener { .. } => {
                self.probe(peer, |old| now >= old.since + SETTLE && (is_relayed || !old.relayed));
                None
            }
        };
        self.planner.on_connected(now, peer, dialed.as_ref());
        if is_outsider {
            self.on_outsider(peer);
        }
        self.on_tcp_dial_ended(peer, id);
        self.notify_access(AccessEvent::Connected { peer: key });
    }

    fn on_closed(&mut self, peer: PeerId, id: ConnectionId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.connections.remove(&id);
        if !state.connections.is_empty() {
            return;
        }
        let Some(state) = self.peers.remove(&peer) else { return };
        self.swarm.behaviour_mut().gossip.remove_explicit_peer(&peer);
        self.planner.on_disconnected(self.clock.now(), peer);
        if state.is_outsider {
            self.on_outsider_gone(&peer);
        }
        self.relays.on_disconnected(&peer);
        let key = state.key;
        self.notify_access(AccessEvent::Disconnected { peer: key });
        self.to_topics.send(TopicsEvent::Left { peer: key });
        for topic in state.topics {
            let count = self.readers(&topic);
            self.to_topics.send(TopicsEvent::Readers { topic, count });
        }
        if state.linked {
            self.to_roster.send(RosterEvent::Disconnected { peer: key });
            self.to_services.send(ServicesEvent::Disconnected { peer: key });
        }
    }

    fn on_dial_failed(&mut self, peer: Option<PeerId>, error: &DialError) {
        match error {
            DialError::Transport(errors) => {
                tracing::debug!(?peer, %error, "dial failed");
                self.warn_wrong_peer(peer, errors);
            }
            error => tracing::debug!(?peer, %error, "dial failed"),
        }
        self.record_dial_failure(peer, error);
        if let Some(peer) = peer {
            self.planner.on_dial_failed(self.clock.now(), peer);
        }
    }

    /// Warns if a different node answers at a seed's address, since the configured seed won't be
    /// reachable there again.
    fn warn_wrong_peer(
        &mut self,
        peer: Option<PeerId>,
        errors: &[(Multiaddr, TransportError<io::Error>)],
    ) {
        let Some(peer) = peer else { return };
        for (address, error) in errors {
            if let TransportError::Other(error) = error
                && let Some(found) = WrongPeer::of(error)
                && self.planner.contacts_mut().on_wrong_peer(&peer, found)
            {
                let address = discovery::split_peer(address.clone()).0;
                tracing::warn!(
                    "seed {address} has peer id {found}, expected {peer}: if it was reinstalled, \
                     use {address}/p2p/{found}"
                );
            }
        }
    }

    fn on_other_mesh(&mut self, peer: PeerId, connection: ConnectionId, info: identify::Info) {
        if !self.admit_guest(peer) {
            let theirs = info.protocol_version;
            tracing::info!(%peer, theirs, "closing connection: the peer belongs to another mesh");
            let _ = self.swarm.disconnect_peer_id(peer);
            return;
        }
        // A relay may have only guests to learn its public address from.
        let link = self.peers.get(&peer).and_then(|state| state.connections.get(&connection));
        if link.is_some_and(|link| link.unsolicited) {
            self.on_reached_at(info.observed_addr);
        }
    }

    #[tracing::instrument(level = "debug", skip_all, fields(%peer))]
    fn on_identify_failed(&mut self, peer: PeerId, connection: ConnectionId) {
        // No frame is sent to a peer until it is identified, and the next attempt is far off. It
        // would suspect this node again and again, so a new connection is better.
        if self.peers.get(&peer).is_some_and(|state| !state.linked && !state.is_stock) {
            tracing::debug!(%peer, "closing a connection whose peer hasn't identified itself");
            self.swarm.close_connection(connection);
        }
    }

    fn on_identified(&mut self, peer: PeerId, connection: ConnectionId, info: identify::Info) {
        let theirs = &info.protocol_version;
        if theirs.starts_with("/aether/") && *theirs != identify_protocol(&self.mesh) {
            return self.on_other_mesh(peer, connection, info);
        }
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let is_outsider = state.is_outsider;
        let is_listed =
            |version: &u32| info.protocols.contains(&link_protocol(&self.mesh, *version));
        let speaks_link = !is_outsider && self.config.link_versions.iter().any(is_listed);
        let key = state.key;
        state.agent = info.agent_version.chars().take(64).collect();
        let link = state.connections.get_mut(&connection);
        let seen = link.as_ref().map(|link| discovery::scope(&link.address));
        let is_unsolicited = link.as_ref().is_some_and(|link| link.unsolicited);
        if let Some(link) = link.filter(|link| !link.relayed) {
            link.observed_ip = discovery::ip(&info.observed_addr);
            link.observed_port = external_addresses::udp_port(&info.observed_addr);
            link.tests_addresses = link.dialed && info.protocols.contains(&AUTONAT_SERVER);
            if link.dialed && info.protocols.contains(&relay::HOP_PROTOCOL_NAME) {
                let bare = discovery::split_peer(link.address.clone()).0;
                self.relays.on_discovered(bare.with(Protocol::P2p(peer)));
            }
        }
        let newly = speaks_link && !state.linked;
        state.linked |= speaks_link;
        let topics: Vec<TopicId> = state.topics.iter().copied().collect();
        if is_outsider && *theirs == identify_protocol(&self.mesh) {
            self.check_outside_seed(peer);
        }
        self.dial_on_lan(peer, &info.listen_addrs);
        self.set_stock(peer, !speaks_link && !is_outsider);
        // Ignore the loopback addresses of a peer on another machine.
        let is_remote = seen.is_some_and(|reach| reach > Scope::Machine);
        let useful = info.listen_addrs.iter().filter(|address| {
            self.is_routable(address) && !(is_remote && discovery::scope(address) == Scope::Machine)
        });
        let is_wanted = !is_outsider || self.gate.is_contact(&peer);
        let bare = useful
            .take(if is_wanted { 16 } else { 0 })
            .map(|address| discovery::split_peer(address.clone()).0);
        for bare in discovery::one_per_relay(bare) {
            if speaks_link {
                self.swarm.behaviour_mut().kad.add_address(&peer, bare.clone());
                self.address_book.insert(peer, &bare);
            }
            self.planner.contacts_mut().add_address(peer, bare);
        }
        self.on_listen_addresses(peer, &info.listen_addrs);
        self.test_own_address(&info.observed_addr);
        if is_unsolicited {
            self.on_reached_at(info.observed_addr);
        }
        self.withdraw_outdated();
        self.detect_nat();
        let is_point = |address: &Multiaddr| discovery::split_peer(address.clone()).1 == Some(peer);
        if (newly || is_outsider) && self.config.rendezvous.iter().any(is_point) {
            self.rendezvous_at(peer);
        }
        if newly {
            self.to_roster.send(RosterEvent::Connected { peer: key });
            self.to_services.send(ServicesEvent::Connected { peer: key });
            self.notify_access(AccessEvent::Linked { peer: key });
            for topic in topics {
                self.to_topics.send(TopicsEvent::Neighbour { topic, peer: key });
            }
        }
    }
}
