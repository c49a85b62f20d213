//! The roster: membership and failure detection, by a bounded SWIM-style protocol.
//!
//! Based on SWIM (Das, Gupta, Motivala 2002), with two of Lifeguard's remedies for false positives
//! (Dadgar, Phillips, Currey 2018) and one change: **only a node's own probes can declare a member
//! dead.** Rules:
//!
//! 1. **Cards.** A member is described by its self-signed *card*: its addresses, agent and roles. A
//!    later card, by (incarnation, revision), replaces an earlier one. So no node can forge
//!    another's profile or addresses.
//! 2. **Probes.** A member is pinged every `probe_interval`. If no ack arrives within
//!    `probe_timeout`, `indirect` other members are asked to ping it. In a small mesh, all members
//!    take turns in a shuffled order. In a [large one](Roster::with_max_connected), a node pings
//!    the connected member that has been silent for the longest time, and those that it has [failed
//!    to dial](Roster::on_unreachable).
//! 3. **Suspicion.** A member that answered none of our probes is suspected, and the suspicion is
//!    news. The suspect refutes it with a card of a higher revision. No node acts on the report
//!    alone: one that is connected to the suspect probes it at once, and any other does if no
//!    refutation has arrived by the end of the suspicion timeout. Every `probe_interval` one
//!    suspect is probed again, in addition to the regular probe.
//! 4. **Death.** A member is removed once it has failed our own probe, and has been suspected for
//!    `suspicion` probe intervals. That timeout is up to three times as long with more members, or
//!    while a newcomer waits for its first roster, and is scaled by our worst local health during
//!    the suspicion. A tombstone with the member's last (incarnation, revision) keeps old gossip
//!    from reviving it. Whoever sends that card, or is that member, is sent a suspicion, so that
//!    the member refutes it if it is alive. An unknown sender is also sent a suspicion, and replies
//!    with its card.
//! 5. **Local health** (Lifeguard): our timeouts grow, up to ninefold, when a timer fires late or a
//!    probe fails while nothing at all is received. A successful probe shortens them. After a late
//!    timer, acks may be waiting unread, so each pending probe gets one extension: as long as the
//!    timer was late, counted from now, and at most `probe_timeout`. A node that is CPU-starved or
//!    partitioned is thus slow to suspect others.
//! 6. **News** is passed on at once, to the nearest connected members on both sides of `retransmit
//!    / 2` [rings](aether_core::ring), rounded up.
//! 7. **Leaving.** A node that leaves gracefully signs a final card marked as leaving. It sends the
//!    card to connected peers first, including those not in its member list, since they may already
//!    know the node.
//! 8. **Bounds.** Members, tombstones, updates per message and card size are bounded. Beyond
//!    `max_members` a new member can still communicate but isn't listed.
//! 9. **Comparisons** recover lost news. A node sends a digest of its roster on connecting, and to
//!    one peer every eight seconds. A lasting difference makes the receiver ask for the cards that
//!    differ, and then the sender.
//! 10. **Isolation.** A node of a large mesh that loses most of its neighbours at once may be cut
//!     off itself. If a peer that has kept its own turns out to be a member that the node has given
//!     up, or to list one, the node withdraws its suspicions and tombstones. Otherwise each laptop
//!     that comes back would make all members refute, to all members.
//! 11. **Slow is not lost.** A refutation or an overdue ack shows how late a living member can be,
//!     whether that member, this node or the path between them is overloaded. Twice that delay is
//!     added to the suspicion timeout, up to six times `suspicion` probe intervals. This margin
//!     shrinks by a second every eight seconds.
//!
//! Cost: a node sends about one ping and one ack per `probe_interval`, regardless of the number of
//! members, plus one ping while it has suspects. Each node receives each update about three times.

mod card;
mod exchange;
mod isolation;
mod merging;
mod message;
mod probing;
mod suspicion;
mod types;
mod updates;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use aether_core::{MeshId, Protocol, PublicKey, SecretKey, Time, ring::Place};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

pub use self::{
    card::{Card, CardError, Profile},
    exchange::{Exchange, MAX_TAGS},
    message::{MAX_UPDATES, Message, Update},
    types::{Config, Input, Member, Output},
};
use self::{
    exchange::Comparisons,
    isolation::Isolation,
    probing::{IndirectProbe, MAX_ACK_DELAY, Probe},
    suspicion::Tombstone,
    updates::Updates,
};

/// The membership state machine. See the [module](self).
#[derive(Debug)]
pub struct Roster {
    config: Config,
    mesh: MeshId,
    key: SecretKey,
    card: Card,
    place: Place,
    /// What this node advertises, ascending.
    tags: Arc<[u32]>,
    verify: fn(&Card, &MeshId) -> Result<(), CardError>,
    rng: ChaCha12Rng,
    members: BTreeMap<PublicKey, Member>,
    connected: BTreeSet<PublicKey>,
    max_connected: usize,
    dead: BTreeMap<PublicKey, Tombstone>,
    /// The remaining probe targets of this round, taken from the end.
    round: Vec<PublicKey>,
    urgent: VecDeque<PublicKey>,
    probes: BTreeMap<u64, Probe>,
    /// When the recent pings were sent whose acks are overdue.
    overdue: BTreeMap<u64, Time>,
    /// Pings sent on behalf of other members, by our sequence number.
    indirect: BTreeMap<u64, IndirectProbe>,
    updates: Updates,
    /// The updates that correct the message that is being handled.
    replies: Vec<Update>,
    comparisons: Comparisons,
    next_number: u64,
    next_probe: Time,
    /// Lifeguard's local health multiplier, 0 to 8.
    local_health: u32,
    /// The time at which the margin of rule 11 will have shrunk to nothing.
    margin_end: Time,
    isolation: Isolation,
    /// Time of the last message from any peer.
    last_received: Time,
    now: Time,
    outputs: VecDeque<Output>,
}

impl Roster {
    /// Creates an empty roster for this incarnation of the node with `key`.
    pub fn new(
        config: Config,
        mesh: MeshId,
        key: SecretKey,
        incarnation: u64,
        profile: Profile,
        seed: u64,
    ) -> Self {
        let card = Card::sign(&key, &mesh, incarnation, 1, false, profile);
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let next_number = rng.next_u64() >> 1;
        Self {
            config,
            mesh,
            place: Place::of(&key.public()),
            key,
            card,
            tags: Arc::default(),
            verify: Card::verify,
            rng,
            members: BTreeMap::new(),
            connected: BTreeSet::new(),
            max_connected: usize::MAX,
            dead: BTreeMap::new(),
            round: Vec::new(),
            urgent: VecDeque::new(),
            probes: BTreeMap::new(),
            overdue: BTreeMap::new(),
            indirect: BTreeMap::new(),
            updates: Updates::default(),
            replies: Vec::new(),
            comparisons: Comparisons::default(),
            next_number,
            next_probe: Time::ZERO,
            local_health: 0,
            margin_end: Time::ZERO,
            isolation: Isolation::default(),
            last_received: Time::ZERO,
            now: Time::ZERO,
            outputs: VecDeque::new(),
        }
    }

    /// Sets up to how many members a node stays connected to all of them. By default there is no
    /// limit.
    ///
    /// With more members, only connected ones are probed in turn, or asked to probe. One that
    /// disconnects isn't probed, since nodes close the connections that they don't need.
    #[must_use]
    pub fn with_max_connected(mut self, members: usize) -> Self {
        self.max_connected = members;
        self
    }

    /// Replaces the check of cards. A simulation of thousands of nodes can't afford signatures.
    #[must_use]
    pub fn with_verifier(mut self, verify: fn(&Card, &MeshId) -> Result<(), CardError>) -> Self {
        self.verify = verify;
        self
    }

    /// Probes a member that this node has failed to dial. Nobody else may be connected to it.
    pub fn on_unreachable(&mut self, now: Time, peer: PublicKey) {
        self.now = self.now.max(now);
        let Some(member) = self.members.get(&peer) else { return };
        if member.reported.is_none() {
            self.probe_soon(peer);
        }
        self.on_neighbour_lost(peer);
    }

    /// Replaces the tags that this node advertises. Only the lowest [`MAX_TAGS`] count.
    pub fn advertise(&mut self, now: Time, tags: &BTreeSet<u32>) {
        self.now = self.now.max(now);
        let tags: Arc<[u32]> = tags.iter().copied().take(MAX_TAGS).collect();
        if self.tags != tags && !self.card.is_leaving() {
            self.tags = tags;
            self.revise_card(false, self.card.profile.clone());
            self.updates.add_tags(&self.me());
            self.after_input();
        }
    }

    /// Returns this node's card: its signed description of itself.
    pub fn card(&self) -> &Card {
        &self.card
    }

    /// Returns the other members, by key.
    pub fn members(&self) -> &BTreeMap<PublicKey, Member> {
        &self.members
    }

    /// Returns Lifeguard's local health multiplier, from 0 (healthy) to 8 (least healthy).
    pub fn doubt(&self) -> u32 {
        self.local_health
    }

    fn is_crowded(&self) -> bool {
        self.members.len() > self.max_connected
    }

    /// Whether a member is one that this node stays connected to.
    fn is_near(&self, peer: &PublicKey) -> bool {
        !self.is_crowded() || self.connected.contains(peer)
    }

    fn connected_members(&self) -> impl Iterator<Item = (&PublicKey, &Member)> {
        self.connected.iter().filter_map(|peer| self.members.get_key_value(peer))
    }

    fn me(&self) -> PublicKey {
        self.card.peer()
    }

    /// Scales a duration by the local health multiplier.
    fn scaled(&self, duration: Duration) -> Duration {
        duration * (1 + self.local_health)
    }

    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn random_below(&mut self, n: usize) -> usize {
        (self.rng.next_u64() % n.max(1) as u64) as usize
    }

    fn on_message(&mut self, from: PublicKey, mut message: Message) {
        let updates = std::mem::take(message.updates());
        let has_card = Update::has_card_of(&updates, from);
        self.note_sender(from);
        for update in updates.into_iter().take(MAX_UPDATES) {
            self.on_update(from, update);
        }
        self.mark_alive(from, has_card);
        match message {
            Message::Ping { number, .. } => {
                self.send(from, Message::Ack { number, updates: Vec::new() });
            }
            Message::Ack { number, .. } => self.on_ack(from, number),
            Message::PingFor { number, target, .. } => {
                self.on_ping_for(from, number, PublicKey::from_bytes(target.into()));
            }
            Message::Hello { .. } => {}
        }
        self.send_replies(from);
    }

    fn on_connected(&mut self, peer: PublicKey) {
        self.connected.insert(peer);
        self.send_hello(peer, Vec::new());
        self.greet(peer);
    }

    fn after_input(&mut self) {
        if !self.card.is_leaving() {
            self.spread_news();
            self.compare();
        }
    }

    fn on_timeout(&mut self) {
        self.indirect.retain(|_, probe| probe.until > self.now);
        self.overdue.retain(|_, sent| self.now < *sent + MAX_ACK_DELAY);
        self.expire_probes();
        self.remove_dead();
        if self.now >= self.next_probe {
            self.next_probe = self.now + self.scaled(self.config.probe_interval);
            for target in [self.next_target(), self.next_suspect()].into_iter().flatten() {
                self.probe(target);
            }
        }
        while let Some(target) = self.urgent.pop_front() {
            if self.members.contains_key(&target) {
                self.probe(target);
            }
        }
    }

    fn leave(&mut self) {
        self.revise_card(true, self.card.profile.clone());
        let leave_message = Update::Card(self.card.clone());
        let connected: Vec<PublicKey> = self.connected.iter().copied().collect();
        let others = self.members.keys().filter(|key| !self.connected.contains(key));
        let others = others.filter(|_| !self.is_crowded());
        let others: Vec<PublicKey> = others.copied().collect();
        let mut peers = self.rotated(connected);
        peers.extend(self.rotated(others));
        // Notify as many peers as one gossip round would. They pass the news on to the other
        // members.
        for to in peers.into_iter().take(16) {
            let message = Message::Hello { updates: vec![leave_message.clone()] };
            self.outputs.push_back(Output::Send { to, message });
        }
    }

    /// Rotates `peers` to start at a random one.
    fn rotated(&mut self, mut peers: Vec<PublicKey>) -> Vec<PublicKey> {
        let start = self.random_below(peers.len());
        peers.rotate_left(start);
        peers
    }

    fn send(&mut self, to: PublicKey, message: Message) {
        self.outputs.push_back(Output::Send { to, message });
    }

    /// Sends a peer some updates, and our card.
    fn send_hello(&mut self, to: PublicKey, mut updates: Vec<Update>) {
        updates.push(Update::Card(self.card.clone()));
        self.send(to, Message::Hello { updates });
    }

    fn revise_card(&mut self, leaving: bool, profile: Profile) {
        self.card = self.sign_card(self.card.revision + 1, leaving, profile);
        self.comparisons.changed = self.now;
        self.queue_news(Update::Card(self.card.clone()), self.me());
    }

    fn sign_card(&self, revision: u64, leaving: bool, profile: Profile) -> Card {
        let version = (self.card.life, revision);
        Card::sign_with_tags(&self.key, &self.mesh, version, leaving, profile, &self.own_tags())
    }
}

impl Protocol for Roster {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        let due = self.poll_timeout();
        self.now = self.now.max(now);
        match input {
            Input::Message { from, message } if from != self.me() => self.on_message(from, message),
            Input::Exchange { from, exchange } if from != self.me() => {
                self.on_exchange(from, exchange);
                self.send_replies(from);
            }
            Input::Message { .. } | Input::Exchange { .. } => {}
            Input::Connected { peer } => self.on_connected(peer),
            Input::Disconnected { peer } => {
                self.connected.remove(&peer);
                self.end_comparison(&peer);
                match self.is_crowded() {
                    true => self.forget_probe(&peer),
                    false => self.probe_soon(peer),
                }
            }
            Input::Profile(profile) => {
                let profile = profile.bounded();
                if profile != self.card.profile && !self.card.is_leaving() {
                    self.revise_card(false, profile);
                }
            }
            Input::Leave => self.leave(),
            Input::Timeout => {
                self.detect_starvation(due);
                self.on_timeout();
            }
        }
        self.after_input();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        if self.members.is_empty() || self.card.is_leaving() {
            return None;
        }
        let urgent = (!self.urgent.is_empty()).then_some(self.now);
        let probes = self.probes.values().map(|probe| probe.deadline).min();
        let due = [urgent, probes, self.updates.due(), self.comparison_due()];
        due.into_iter().flatten().chain([self.next_probe]).min()
    }
}

#[cfg(test)]
mod tests;
