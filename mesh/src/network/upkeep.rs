//! What the network driver does by itself, on its tick: it looks for peers, settles on one
//! connection to each, and lets go of what it has no room for.

use libp2p::swarm::{DialError, dial_opts::PeerCondition};

use super::*;

impl Network {
    #[tracing::instrument(level = "trace", skip(self))]
    pub(super) fn dial(&mut self) {
        // Kademlia may dial all the time, and by dead addresses alone.
        self.dial_if(match self.dialer.needs_seeds() {
            true => PeerCondition::Disconnected,
            false => PeerCondition::DisconnectedAndNotDialing,
        });
    }

    /// A relay has taken this node on. Dials that began before may hang on a path that is gone.
    pub(super) fn on_reserved(&mut self) {
        self.dialer.abandon_dials();
        self.dial_if(PeerCondition::Disconnected);
    }

    fn dial_if(&mut self, condition: PeerCondition) {
        for dial in self.dialer.due(self.clock.now()) {
            let result = match &dial {
                Dial::Peer(peer, addresses) => {
                    let options = DialOpts::peer_id(*peer).addresses(addresses.clone());
                    self.swarm.dial(options.condition(condition).build())
                }
                Dial::Address(address) => self.swarm.dial(address.clone()),
            };
            // Another part of the node dials it already: how that ends is told.
            if matches!(result, Err(DialError::DialPeerConditionFalse(_))) {
                continue;
            }
            if let (Err(error), Dial::Peer(peer, _)) = (result, &dial) {
                tracing::debug!(%peer, %error, "not dialed");
                self.dialer.failed(self.clock.now(), *peer);
            }
        }
        let dialer = &self.dialer;
        self.swarm.behaviour_mut().streams.dial_found(|peer| dialer.addresses(peer));
    }

    pub(super) fn on_tick(&mut self) {
        let now = self.clock.now();
        self.budget.handle(now, budget::Input::Timeout);
        self.act_on_budget();
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK;
        self.close_silent(now);
        self.settle_connections(now);
        self.greet_silent(now);
        self.trim();
        self.swarm.behaviour_mut().streams.on_tick();
        self.listen_through_relays();
        self.put_again();
        if now >= self.next_ask {
            // Alone, a node asks more often.
            let alone = self.peers.is_empty();
            self.next_ask = now + if alone { ASK_INTERVAL / 10 } else { ASK_INTERVAL };
            self.ask_sources();
        }
        self.dialer.set_cut_off(self.is_cut_off());
        self.dial();
        self.metrics.peers.set(i64::try_from(self.peers.len()).unwrap_or(i64::MAX));
    }

    /// Whether a node whose seeds are on the Internet has no link that leads there.
    fn is_cut_off(&self) -> bool {
        let is_global = |address: &Multiaddr| discovery::reach(address) == Reach::Global;
        let mut links = self.peers.values().flat_map(|peer| peer.connections.values());
        self.config.preset.is_internet()
            && (!self.names.is_empty() || self.config.seeds.iter().any(is_global))
            && !links.any(|link| !link.relayed && is_global(&link.address))
    }

    fn ask_sources(&mut self) {
        self.bootstrap();
        self.recall();
        for (name, peer) in self.names.clone() {
            let (dns, found) = (self.dns.clone(), self.found.0.clone());
            #[expect(clippy::disallowed_methods, reason = "ends by itself: lookups time out")]
            tokio::spawn(async move {
                let addresses = dns.resolve(&name, peer).await;
                let _ = found.send(addresses).await;
            });
        }
        self.try_names();
        for address in self.config.rendezvous.clone() {
            if let (_, Some(point)) = discovery::split_peer(address)
                && self.swarm.is_connected(&point)
            {
                self.meet_at(point);
            }
        }
    }

    /// While nobody is connected, looks up the hosts that seeds name: dials don't tell why they
    /// fail.
    fn try_names(&self) {
        if !self.peers.is_empty() {
            return;
        }
        for seed in self.config.seeds.iter().take(MAX_NAMES) {
            let Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name)) =
                seed.iter().next()
            else {
                continue;
            };
            let (dns, name) = (self.dns.clone(), name.into_owned());
            #[expect(clippy::disallowed_methods, reason = "ends by itself: lookups time out")]
            tokio::spawn(async move { dns.try_host(&name).await });
        }
    }

    /// Who was away for long was given up, and may be back where it was: tells the dialer again
    /// while nobody is here, and of admins' nodes while the membership needs one.
    fn recall(&mut self) {
        let wanted = self.door.as_ref().map(Door::wanted).unwrap_or_default();
        let wanted: BTreeSet<PeerId> = wanted.iter().map(peer_id).collect();
        for (peer, address) in self.book.remembered() {
            if self.peers.is_empty() || wanted.contains(&peer) {
                self.dialer.found(peer, address);
            }
        }
        self.dialer.want(wanted);
    }

    /// Registers at a rendezvous node and asks it for others.
    pub(super) fn meet_at(&mut self, point: PeerId) {
        let namespace = crate::behaviour::namespace(&self.mesh);
        let client = &mut self.swarm.behaviour_mut().rendezvous_client;
        if let Err(error) = client.register(namespace.clone(), point, None) {
            tracing::debug!(%error, %point, "not registered at rendezvous");
        }
        client.discover(Some(namespace), None, None, point);
    }

    /// Walks through Kademlia for peers nearby, at most once a second.
    pub(super) fn bootstrap(&mut self) {
        let now = self.clock.now();
        if now >= self.next_bootstrap && !self.peers.is_empty() {
            self.next_bootstrap = now + Duration::from_secs(1);
            let _ = self.swarm.behaviour_mut().kad.bootstrap();
        }
    }

    /// Two nodes that dialed each other at once settle on one connection.
    fn settle_connections(&mut self, now: Time) {
        let streams = &self.swarm.behaviour().streams;
        let mut surplus = Vec::new();
        for (peer, state) in &self.peers {
            let settled = |link: &Link| now >= link.since + SETTLE;
            if state.connections.len() < 2 || !state.connections.values().all(settled) {
                continue;
            }
            surplus.extend(streams.surplus(peer));
        }
        for connection in surplus {
            tracing::debug!(%connection, "closing a second connection to one peer");
            self.swarm.close_connection(connection);
        }
    }

    /// Every member reads some topic. One that has told of none kept an old connection while this
    /// end had lost all, as happens when a network changes, and takes us for greeted.
    fn greet_silent(&mut self, now: Time) {
        self.greeted.retain(|_, at| now < *at + GREETED_AGAIN);
        let gossip = &self.swarm.behaviour().gossip;
        let silent: BTreeSet<PeerId> = gossip
            .all_peers()
            .filter(|(_, topics)| topics.is_empty())
            .map(|(peer, _)| *peer)
            .collect();
        for peer in silent {
            let Some(state) = self.peers.get(&peer) else { continue };
            let is_old = |link: &Link| now >= link.since + SETTLE;
            let is_settled = state.linked && state.connections.values().all(is_old);
            if is_settled && !self.greeted.contains_key(&peer) {
                self.greeted.insert(peer, now);
                self.greet_again(peer, "it has told of no topic");
            }
        }
    }

    /// Near the limit, peers that are in no gossip mesh and have no stream open are let go: others
    /// need the room.
    fn trim(&mut self) {
        let high = (self.config.limits.max_connections as usize) * 3 / 4;
        if self.peers.len() <= high {
            return;
        }
        let gossip = &self.swarm.behaviour().gossip;
        let needed: BTreeSet<PeerId> = gossip.all_mesh_peers().copied().collect();
        let low = high.saturating_sub(high / 4).max(self.config.limits.target_peers);
        let surplus = self.peers.len() - low.min(self.peers.len());
        let streams = &self.swarm.behaviour().streams;
        let is_idle = |peer: &&PeerId| !needed.contains(peer) && !streams.has_streams(peer);
        let idle: Vec<PeerId> = self.peers.keys().filter(is_idle).copied().collect();
        for peer in idle.into_iter().take(surplus) {
            tracing::debug!(%peer, "let go: near the limit of connections, and idle");
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }
}
