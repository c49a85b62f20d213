//! Periodic maintenance of the network driver: discovering peers and closing duplicate connections.

use super::*;

/// The time in which AutoNAT starts and ends the first tests on a connection. It never repeats a
/// test whose connection was closed, and this node would then take itself for unreachable.
pub(super) const ADDRESS_TESTS: Duration = Duration::from_secs(20);

impl Network {
    pub(super) fn on_tick(&mut self) {
        let now = self.clock.now();
        self.budget.handle(now, budget::Input::Timeout);
        self.drain_budget();
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK;
        self.close_outdated();
        self.ping_quiet(now);
        self.close_unresponsive(now);
        self.close_duplicates(now);
        self.reset_unsubscribed(now);
        self.upgrade_relayed(now);
        self.maintain_tcp_dials(now);
        self.find_stock_peers(now);
        self.check_subscribers(now);
        self.swarm.behaviour_mut().streams.on_tick();
        self.expire_tests(now);
        self.listen_through_relays();
        self.republish();
        if now >= self.next_discovery {
            // An isolated node queries more often.
            let alone = self.is_alone();
            self.next_discovery =
                now + if alone { DISCOVERY_INTERVAL / 10 } else { DISCOVERY_INTERVAL };
            self.discover();
        }
        let is_cut_off = self.is_cut_off();
        if is_cut_off != self.planner.contacts().is_cut_off() {
            self.planner.contacts_mut().set_cut_off(is_cut_off);
        }
        self.plan();
        self.heal(now);
        self.metrics.peers.set(i64::try_from(self.peers.len()).unwrap_or(i64::MAX));
    }

    /// Whether this node has seeds on the Internet but no direct connection to any Internet peer.
    fn is_cut_off(&self) -> bool {
        let is_global = |address: &Multiaddr| discovery::scope(address) == Scope::Global;
        let mut links = self.peers.values().flat_map(|peer| peer.connections.values());
        self.config.preset.is_internet()
            && (!self.names.is_empty() || self.config.seeds.iter().any(is_global))
            && !links.any(|link| !link.relayed && is_global(&link.address))
    }

    fn discover(&mut self) {
        self.bootstrap_if_alone();
        self.restore_candidates();
        self.names.iter().for_each(|name| self.look_up(name.clone()));
        for address in self.config.rendezvous.clone() {
            if let (_, Some(point)) = discovery::split_peer(address)
                && self.swarm.is_connected(&point)
            {
                self.rendezvous_at(point);
            }
        }
    }

    /// Resolves a seed's DNS name in the background.
    pub(super) fn look_up(&self, seed: Multiaddr) {
        let dns = self.dns.clone();
        let resolved = self.resolved.0.clone();
        #[expect(clippy::disallowed_methods, reason = "ends by itself: lookups time out")]
        aether_task::spawn(async move {
            let addresses = dns.resolve_seed(&seed).await;
            let _ = resolved.send((seed, addresses)).await;
        });
    }

    /// Adds address book entries to the planner again, since that forgets long-absent peers
    /// that may still return. Adds all entries while this node has no connections, and admin nodes
    /// while its membership needs renewal.
    fn restore_candidates(&mut self) {
        let admins = self.wanted_admins();
        let is_alone = self.is_alone();
        if is_alone {
            self.on_introduced(self.introduced.clone());
        }
        for (peer, address) in self.address_book.entries() {
            if is_alone || admins.contains(&peer) {
                self.planner.contacts_mut().add_address(peer, address);
            }
        }
        self.require_peers();
    }

    fn wanted_admins(&self) -> BTreeSet<PeerId> {
        self.admission.iter().flat_map(Admission::wanted_admins).map(|key| peer_id(&key)).collect()
    }

    /// Has the planner stay connected to the needed admin nodes and outsiders.
    pub(super) fn require_peers(&mut self) {
        let mut required = self.wanted_admins();
        required.extend(self.wanted.peers.values().flatten());
        self.planner.contacts_mut().set_required(required);
    }

    /// Registers at a rendezvous node and queries it for peers.
    pub(super) fn rendezvous_at(&mut self, point: PeerId) {
        let namespace = crate::net::behaviour::namespace(&self.mesh);
        let client = &mut self.swarm.behaviour_mut().discovery.rendezvous_client;
        if let Err(error) = client.register(namespace.clone(), point, None) {
            tracing::debug!(%error, %point, "failed to register at the rendezvous point");
        }
        client.discover(Some(namespace), None, None, point);
    }

    /// Closes the duplicate connections left by simultaneous dials.
    fn close_duplicates(&mut self, now: Time) {
        let streams = &self.swarm.behaviour().streams;
        let mut surplus = Vec::new();
        for (peer, state) in &self.peers {
            let settled = |link: &Link| {
                now >= link.since + if link.tests_addresses { ADDRESS_TESTS } else { SETTLE }
            };
            if state.connections.len() < 2 || !state.connections.values().all(settled) {
                continue;
            }
            surplus.extend(streams.surplus(peer));
        }
        for connection in surplus {
            tracing::debug!(%connection, "closing a duplicate connection");
            self.swarm.close_connection(connection);
        }
    }

    /// Forces a reconnect of members that announced no topic, since every member subscribes to at
    /// least one. Such a peer still has a connection that this node lost, for example after a
    /// network change, and assumes that this node knows its subscriptions.
    fn reset_unsubscribed(&mut self, now: Time) {
        self.resets.retain(|_, at| now < *at + RESET_INTERVAL);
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
            if is_settled && !self.resets.contains_key(&peer) {
                self.resets.insert(peer, now);
                self.reset_peer(peer, "the peer announced no topics");
            }
        }
    }
}
