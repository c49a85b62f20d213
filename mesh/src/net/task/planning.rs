//! Driving the [planner](crate::overlay::proto): its dials, its closes, and what it advertises.

use libp2p::swarm::{DialError, dial_opts::PeerCondition};

use super::{maintenance::ADDRESS_TESTS, *};
use crate::overlay::{self, InterestMap};

/// The least time between two changes of the advertised tags, each of which all members hear of.
const ADVERTISE_INTERVAL: Duration = Duration::from_millis(500);

/// The interests of the layers above the mesh, and the tags that all interests make.
#[derive(Debug, Default)]
pub(super) struct Advertising {
    /// Each layer, with its interests as the planner has them.
    layers: Vec<(overlay::Request, InterestMap)>,
    are_tags_new: bool,
    next: Time,
}

/// Returns the subject of the nodes that relay.
pub(super) fn relay_subject() -> Subject {
    Subject::new("relay", &[])
}

impl Network {
    pub(super) fn add_layer(&mut self) -> overlay::Interests {
        let (handle, layer) = overlay::Interests::new(Arc::clone(&self.interests_changed));
        self.advertising.layers.push((layer, InterestMap::new()));
        self.plan();
        handle
    }

    pub(super) fn set_interest(&mut self, subject: Subject, interest: Option<Interest<PeerId>>) {
        self.advertising.are_tags_new |= self.planner.set_interest(subject, interest);
    }

    /// Passes on what the layers have changed, and forgets those that are gone.
    fn read_layers(&mut self) {
        let mut layers = std::mem::take(&mut self.advertising.layers);
        layers.retain_mut(|(layer, known)| {
            let has_changed = layer.interests.has_changed();
            let current = match has_changed {
                Ok(false) => return true,
                Ok(true) => layer.interests.borrow_and_update().clone(),
                Err(_) => InterestMap::new(),
            };
            for subject in known.keys().filter(|subject| !current.contains_key(subject)) {
                self.set_interest(*subject, None);
            }
            for (subject, interest) in current.iter().filter(|it| known.get(it.0) != Some(it.1)) {
                self.set_interest(*subject, Some(interest.clone()));
            }
            *known = current;
            has_changed.is_ok()
        });
        self.advertising.layers = layers;
    }

    /// Does what the planner decides.
    pub(super) fn plan(&mut self) {
        // When isolated, dial even if a dial is already pending: Kademlia may be dialing the peer
        // constantly, using only dead addresses.
        self.plan_with(match self.planner.contacts().needs_seeds() {
            true => PeerCondition::Disconnected,
            false => PeerCondition::DisconnectedAndNotDialing,
        });
    }

    /// Redials after a new relay reservation, as earlier dials may be stuck on a dead path.
    pub(super) fn on_reserved(&mut self) {
        self.planner.contacts_mut().abandon_dials();
        self.plan_with(PeerCondition::Disconnected);
    }

    #[tracing::instrument(level = "trace", skip(self))]
    fn plan_with(&mut self, condition: PeerCondition) {
        let now = self.clock.now();
        self.read_layers();
        let held = self.held(now);
        let plan = self.planner.plan(now, |peer| held.contains(peer));
        for dial in plan.dials {
            self.start_dial(&dial, condition);
        }
        for peer in plan.close {
            tracing::debug!(%peer, "closing an unused connection");
            let _ = self.swarm.disconnect_peer_id(peer);
        }
        for peer in plan.unreachable.iter().filter_map(public_key) {
            self.to_roster.send(RosterEvent::Unreachable { peer });
        }
        let contacts = self.planner.contacts();
        self.swarm.behaviour_mut().streams.dial_found(|peer| contacts.addresses(peer));
        self.advertise(now);
    }

    fn advertise(&mut self, now: Time) {
        for (layer, interests) in &self.advertising.layers {
            let mut partners = self.planner.partners(interests.keys());
            partners.extend(self.outside_partners(|subject| interests.contains_key(subject)));
            layer.partners.send_if_modified(|old| std::mem::replace(old, partners) != *old);
        }
        if self.advertising.are_tags_new && now >= self.advertising.next {
            self.advertising.are_tags_new = false;
            self.advertising.next = now + ADVERTISE_INTERVAL;
            self.to_roster.send(RosterEvent::Tags(self.planner.tags()));
        }
    }

    /// Returns the connected peers that a feature needs. Guests and stock subscribers may know no
    /// other node.
    fn held(&self, now: Time) -> BTreeSet<PeerId> {
        let Behaviour { streams, nat, .. } = self.swarm.behaviour();
        let is_held = |(peer, state): &(&PeerId, &Peer)| {
            let is_tested = |link: &Link| link.tests_addresses && now < link.since + ADDRESS_TESTS;
            state.is_guest
                || state.is_stock && !state.topics.is_empty()
                || streams.has_streams(peer)
                || state.connections.values().any(is_tested)
                || nat.relay.as_ref().is_some_and(|relay| relay.serves(peer))
        };
        let links = self.peers.values().flat_map(|peer| peer.connections.values());
        let relays = links.filter_map(|link| link.relay.filter(|_| link.relayed));
        let points = self.config.rendezvous.iter().cloned();
        let points = points.filter_map(|address| discovery::split_peer(address).1);
        let peers = self.peers.iter().filter(is_held).map(|(peer, _)| *peer);
        peers.chain(relays).chain(self.relays.in_use()).chain(points).collect()
    }

    pub(super) fn start_dial(&mut self, dial: &Dial, condition: PeerCondition) {
        let result = match dial {
            Dial::Peer(peer, addresses) => {
                let options = DialOpts::peer_id(*peer).addresses(addresses.clone());
                self.swarm.dial(options.condition(condition).build())
            }
            Dial::Address(address) if self.swarm.listeners().any(|own| own == address) => return,
            Dial::Address(address) => self.swarm.dial(address.clone()),
        };
        // Another component is already dialing; the swarm will report the result.
        if matches!(result, Err(DialError::DialPeerConditionFalse(_))) {
            return;
        }
        if let (Err(error), Dial::Peer(peer, _)) = (result, dial) {
            tracing::debug!(%peer, %error, "failed to dial peer");
            self.planner.on_dial_failed(self.clock.now(), *peer);
        }
    }

    /// Whether connections are scarce.
    pub(super) fn is_crowded(&self) -> bool {
        let connections = self.swarm.network_info().connection_counters().num_established();
        connections as usize > self.config.limits.max_kept_peers()
    }
}
