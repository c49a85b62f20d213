//! What libp2p tells, and what is made of it.

use std::io;

use libp2p::{
    PeerId, TransportError,
    core::ConnectedPoint,
    gossipsub, identify, kad, ping, relay, rendezvous,
    request_response::{self, Message},
    swarm::{ConnectionId, DialError},
};

use super::*;
use crate::{
    behaviour::{identify_protocol, link_protocol},
    discovery::mdns::Seen,
    metrics::Reason,
    proto::{budget::Channel, link::FrameError},
    streams,
    transport::Stranger,
};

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
                let cause = cause.map_or_else(|| "closed".to_owned(), |cause| cause.to_string());
                tracing::debug!(peer = %peer_id, %connection_id, cause, "connection closed");
                self.on_closed(peer_id, connection_id);
            }
            SwarmEvent::OutgoingConnectionError { peer_id, error, .. } => {
                self.on_dial_failed(peer_id, &error);
            }
            SwarmEvent::NewListenAddr { listener_id, address } => {
                self.relays.accepted(listener_id);
                self.on_listening(address);
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => self.on_unlistened(&address),
            SwarmEvent::ExternalAddrConfirmed { .. } | SwarmEvent::ExternalAddrExpired { .. } => {
                self.on_addresses();
            }
            SwarmEvent::ListenerClosed { listener_id, reason, .. } => {
                match self.relays.ended(self.clock.now(), listener_id) {
                    Some(relay) => tracing::info!(%relay, ?reason, "not reached through the relay"),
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
            BehaviourEvent::Streams(streams::Event::Untaken) => {
                self.metrics.drop_for("stream_queue");
            }
            BehaviourEvent::Streams(streams::Event::OverLimit) => {
                self.metrics.over_budget.get_or_create(&Reason { reason: "streams" }).inc();
            }
            BehaviourEvent::Identify(event) => {
                self.libp2p_metrics.record(&event);
                if let identify::Event::Received { peer_id, info, connection_id } = event {
                    self.on_identified(peer_id, connection_id, info);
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
            BehaviourEvent::AutonatClient(event) => {
                self.on_tested(event.server, &event.tested_addr, event.result.is_ok());
            }
            BehaviourEvent::Mdns(Seen(seen)) => self.on_found(seen.into_iter()),
            BehaviourEvent::RendezvousClient(event) => self.on_rendezvous(event),
            BehaviourEvent::Relay(event) => self.libp2p_metrics.record(&event),
            BehaviourEvent::RelayClient(relay::client::Event::ReservationReqAccepted {
                renewal: false,
                ..
            }) => self.on_reserved(),
            BehaviourEvent::Dcutr(event) => {
                self.libp2p_metrics.record(&event);
                if let Ok(connection) = event.result {
                    self.on_punched(event.remote_peer_id, connection);
                }
            }
            event => tracing::debug!(?event, "behaviour"),
        }
    }

    /// A peer that was unplugged, or has fallen asleep, says no farewell. On one machine that can't
    /// happen, and one that is merely busy is let be.
    fn on_ping(&mut self, event: &ping::Event) {
        let is_gone =
            matches!(event.result, Err(ping::Failure::Timeout | ping::Failure::Other { .. }));
        if is_gone && self.config.preset != Preset::Local {
            tracing::info!(peer = %event.peer, "closed: it doesn't answer any more");
            self.swarm.close_connection(event.connection);
        }
    }

    fn on_kad(&mut self, event: kad::Event) {
        match event {
            kad::Event::InboundRequest { request } => self.on_request(request),
            kad::Event::RoutingUpdated { peer, is_new_peer, addresses, .. } => {
                if is_new_peer {
                    self.on_known_peer();
                }
                self.on_found(addresses.iter().map(|address| (peer, address.clone())));
            }
            kad::Event::OutboundQueryProgressed { id, result, step, .. } => {
                self.on_query(id, result, step.last);
            }
            _ => {}
        }
    }

    fn on_found(&mut self, found: impl Iterator<Item = (PeerId, Multiaddr)>) {
        for (peer, address) in found {
            let bare = discovery::split_peer(address).0;
            if self.is_useful(&bare) {
                self.dialer.found(peer, bare);
            }
        }
        self.dial();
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
                self.on_found(found.into_iter());
            }
            event => tracing::debug!(?event, "rendezvous"),
        }
    }

    #[tracing::instrument(level = "debug", skip_all, fields(%peer))]
    fn on_established(&mut self, peer: PeerId, id: ConnectionId, endpoint: &ConnectedPoint) {
        let Some(key) = public_key(&peer) else {
            tracing::info!(%peer, "closed: every member has an Ed25519 key, this one hasn't");
            let _ = self.swarm.disconnect_peer_id(peer);
            return;
        };
        tracing::debug!(%peer, connection = %id, ?endpoint, "connected");
        let link = self.link(&peer, endpoint);
        let state = self.peers.entry(peer).or_insert_with(|| Peer {
            key,
            connections: BTreeMap::new(),
            topics: BTreeSet::new(),
            linked: false,
            agent: String::new(),
            failed_punches: None,
        });
        let (now, is_relayed) = (link.since, link.relayed);
        state.connections.insert(id, link);
        match endpoint {
            ConnectedPoint::Dialer { address, .. } => self.dialer.reached(address),
            // A direct connection beside a relayed one is no sign of trouble.
            ConnectedPoint::Listener { .. } => {
                self.probe(peer, |old| now >= old.since + SETTLE && (is_relayed || !old.relayed));
            }
        }
        self.dialer.connected(peer);
        self.tell_access(AccessEvent::Connected { peer: key });
    }

    fn on_closed(&mut self, peer: PeerId, id: ConnectionId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        state.connections.remove(&id);
        if !state.connections.is_empty() {
            return;
        }
        let Some(state) = self.peers.remove(&peer) else { return };
        self.dialer.disconnected(peer);
        self.relays.gone(&peer);
        let key = state.key;
        self.tell_access(AccessEvent::Disconnected { peer: key });
        self.to_topics.tell(TopicsEvent::Left { peer: key });
        for topic in state.topics {
            let count = self.readers(&topic);
            self.to_topics.tell(TopicsEvent::Readers { topic, count });
        }
        if state.linked {
            self.to_roster.tell(RosterEvent::Disconnected { peer: key });
            self.to_services.tell(ServicesEvent::Disconnected { peer: key });
        }
        self.dial();
    }

    fn on_dial_failed(&mut self, peer: Option<PeerId>, error: &DialError) {
        match error {
            DialError::LocalPeerId { address } => self.dialer.is_self(address),
            DialError::Transport(errors) => {
                tracing::debug!(?peer, %error, "dial failed");
                self.look_for_strangers(peer, errors);
            }
            error => tracing::debug!(?peer, %error, "dial failed"),
        }
        self.on_unreached(peer, error);
        if let Some(peer) = peer {
            self.dialer.failed(self.clock.now(), peer);
        }
    }

    /// Says so if another node answers where a seed was: that one won't come back.
    fn look_for_strangers(
        &mut self,
        peer: Option<PeerId>,
        errors: &[(Multiaddr, TransportError<io::Error>)],
    ) {
        let Some(peer) = peer else { return };
        for (address, error) in errors {
            if let TransportError::Other(error) = error
                && let Some(found) = Stranger::of(error)
                && self.dialer.answered(&peer, found)
            {
                let address = discovery::split_peer(address.clone()).0;
                tracing::warn!(
                    "at the seed {address} answers {found}, and not {peer}: if it was installed \
                     anew, use {address}/p2p/{found}"
                );
            }
        }
    }

    #[tracing::instrument(level = "debug", skip_all, fields(%peer))]
    fn on_identified(&mut self, peer: PeerId, connection: ConnectionId, info: identify::Info) {
        let theirs = &info.protocol_version;
        if theirs.starts_with("/aether/") && *theirs != identify_protocol(&self.mesh) {
            tracing::info!(%peer, theirs, "closed: a node of another mesh");
            let _ = self.swarm.disconnect_peer_id(peer);
            return;
        }
        let speaks_link = self
            .config
            .link_versions
            .iter()
            .any(|version| info.protocols.contains(&link_protocol(&self.mesh, *version)));
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let key = state.key;
        state.agent = info.agent_version.chars().take(64).collect();
        let link = state.connections.get_mut(&connection);
        let seen = link.as_ref().map(|link| discovery::reach(&link.address));
        let is_unsolicited = link.as_ref().is_some_and(|link| link.unsolicited);
        if let Some(link) = link.filter(|link| !link.relayed) {
            link.seen_as = reach::ip(&info.observed_addr);
            link.seen_port = reach::udp_port(&info.observed_addr);
            if link.dialed && info.protocols.contains(&relay::HOP_PROTOCOL_NAME) {
                let bare = discovery::split_peer(link.address.clone()).0;
                self.relays.found(bare.with(Protocol::P2p(peer)));
            }
        }
        let newly = speaks_link && !state.linked;
        state.linked |= speaks_link;
        let topics: Vec<TopicId> = state.topics.iter().copied().collect();
        self.dial_neighbour(peer, &info.listen_addrs);
        // An address on the other's own machine means nothing to us if it came from elsewhere.
        let elsewhere = seen.is_some_and(|reach| reach > Reach::Machine);
        let useful = info.listen_addrs.into_iter().filter(|address| {
            self.is_useful(address) && !(elsewhere && discovery::reach(address) == Reach::Machine)
        });
        let bare = useful.take(16).map(|address| discovery::split_peer(address).0);
        for bare in discovery::one_per_relay(bare) {
            if speaks_link {
                self.swarm.behaviour_mut().kad.add_address(&peer, bare.clone());
                self.book.remember(peer, &bare);
            }
            self.dialer.found(peer, bare);
        }
        if is_unsolicited {
            self.on_reached_at(info.observed_addr);
        }
        self.forget_outdated();
        self.look_at_nat();
        if newly {
            self.to_roster.tell(RosterEvent::Connected { peer: key });
            self.to_services.tell(ServicesEvent::Connected { peer: key });
            self.tell_access(AccessEvent::Linked { peer: key });
            for topic in topics {
                self.to_topics.tell(TopicsEvent::Neighbour { topic, peer: key });
            }
            self.bootstrap();
            if self
                .config
                .rendezvous
                .iter()
                .any(|a| discovery::split_peer(a.clone()).1 == Some(peer))
            {
                self.meet_at(peer);
            }
        }
    }

    pub(super) fn on_subscribed(&mut self, peer: PeerId, topic: TopicId) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if !state.topics.insert(topic) {
            return;
        }
        let (linked, key) = (state.linked, state.key);
        let count = self.readers(&topic);
        self.to_topics.tell(TopicsEvent::Readers { topic, count });
        if linked {
            self.to_topics.tell(TopicsEvent::Neighbour { topic, peer: key });
        }
    }

    fn on_gossip(&mut self, event: gossipsub::Event) {
        match event {
            gossipsub::Event::Message { propagation_source, message_id, message } => {
                self.on_gossip_message(propagation_source, &message_id, message);
            }
            gossipsub::Event::Subscribed { peer_id, topic } => {
                if let Some(topic) = known_topic(&self.topics, &topic) {
                    self.on_subscribed(peer_id, topic);
                }
            }
            gossipsub::Event::Unsubscribed { peer_id, topic } => {
                let Some(topic) = known_topic(&self.topics, &topic) else { return };
                let Some(state) = self.peers.get_mut(&peer_id) else { return };
                state.topics.remove(&topic);
                let key = state.key;
                let count = self.readers(&topic);
                self.to_topics.tell(TopicsEvent::Readers { topic, count });
                self.to_topics.tell(TopicsEvent::NotNeighbour { topic, peer: key });
            }
            gossipsub::Event::GossipsubNotSupported { peer_id } => {
                tracing::debug!(peer = %peer_id, "doesn't speak gossipsub");
            }
            gossipsub::Event::SlowPeer { peer_id, failed_messages } => {
                self.metrics.slow_peers.inc();
                tracing::debug!(peer = %peer_id, ?failed_messages, "slow peer");
            }
        }
    }

    #[tracing::instrument(level = "trace", skip_all, fields(%peer))]
    fn on_gossip_message(&mut self, peer: PeerId, id: &MessageId, message: gossipsub::Message) {
        let topic = known_topic(&self.topics, &message.topic);
        let (Some(from), Some(topic), Some(id)) = (self.key_of(&peer), topic, gossip_id(id)) else {
            return;
        };
        let now = self.clock.now();
        if !self.budget.admit(now, from, Channel::Gossip, message.data.len()) {
            self.metrics.over_budget.get_or_create(&Reason { reason: "gossip" }).inc();
            return self.report(id, from, Verdict::Ignore);
        }
        let bytes = message.data.into();
        let event = TopicsEvent::Gossip { topic, id, from, bytes };
        if !self.to_topics.offer(event) {
            self.metrics.drop_for("gossip_queue");
            self.report(id, from, Verdict::Ignore);
        }
    }

    fn on_link(&mut self, event: request_response::Event<Vec<u8>, ()>) {
        if let request_response::Event::Message { peer, connection_id, .. } = &event {
            self.on_heard(*peer, *connection_id);
        }
        match event {
            request_response::Event::Message { peer, message, .. } => match message {
                Message::Request { request, channel, .. } => {
                    // Acknowledged as received, whatever is made of it.
                    let _ = self.swarm.behaviour_mut().link.send_response(channel, ());
                    self.on_frame(peer, &request);
                }
                Message::Response { request_id, .. } => {
                    self.requests.remove(&request_id);
                }
            },
            request_response::Event::OutboundFailure { peer, request_id, error, .. } => {
                tracing::debug!(%peer, %error, "frame not delivered");
                self.requests.remove(&request_id);
            }
            request_response::Event::InboundFailure { peer, error, .. } => {
                tracing::debug!(%peer, %error, "frame not received");
                // The codec's word for a frame over the limit.
                if let request_response::InboundFailure::Io(error) = error
                    && error.kind() == io::ErrorKind::InvalidData
                    && let Some(key) = self.key_of(&peer)
                {
                    self.penalize(key, Fault::Oversized);
                }
            }
            request_response::Event::ResponseSent { .. } => {}
        }
    }

    #[tracing::instrument(level = "trace", skip_all, fields(%peer, len = bytes.len()))]
    fn on_frame(&mut self, peer: PeerId, bytes: &[u8]) {
        let Some(from) = self.key_of(&peer) else { return };
        if !self.budget.admit(self.clock.now(), from, Channel::Link, bytes.len()) {
            self.metrics.over_budget.get_or_create(&Reason { reason: "link" }).inc();
            return;
        }
        match Frame::decode(bytes) {
            Ok(Frame::Roster(message)) => {
                let event = RosterEvent::Message { from, message };
                if !self.to_roster.offer(event) {
                    self.metrics.drop_for("roster_queue");
                }
            }
            Ok(Frame::Services(message)) => {
                if !self.to_services.offer(ServicesEvent::Message { from, message }) {
                    self.metrics.drop_for("services_queue");
                }
            }
            Ok(Frame::Blobs(here)) => {
                if !self.to_blobs.offer(BlobsEvent::Here { from, here }) {
                    self.metrics.drop_for("blobs_queue");
                }
            }
            Ok(Frame::Access(message)) => {
                let event = AccessEvent::Message { from, message };
                if self.to_access.as_ref().is_some_and(|access| !access.offer(event)) {
                    self.metrics.drop_for("access_queue");
                }
            }
            Ok(frame) => {
                if !self.to_topics.offer(TopicsEvent::Frame { from, frame }) {
                    self.metrics.drop_for("link_queue");
                }
            }
            Err(FrameError::UnknownKind { kind }) => {
                tracing::debug!(%peer, kind, "ignored a frame of a later release");
            }
            Err(error) => {
                tracing::debug!(%peer, %error, "malformed frame");
                self.penalize(from, Fault::Malformed);
            }
        }
    }
}
