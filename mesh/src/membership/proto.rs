//! The roster: membership and failure detection, by a bounded SWIM-style protocol.
//!
//! Based on SWIM (Das, Gupta, Motivala 2002), with two of Lifeguard's remedies for false positives
//! (Dadgar, Phillips, Currey 2018) and one change: **only a node's own probes can declare a member
//! dead.** Rules:
//!
//! 1. **Cards.** A member is described by its self-signed *card*: its addresses, agent and roles. A
//!    later card, by (incarnation, revision), replaces an earlier one. So no node can forge
//!    another's profile or addresses.
//! 2. **Probes.** Members are pinged in shuffled round-robin order, one every `probe_interval`. If
//!    no ack arrives within `probe_timeout`, `indirect` other members are asked to ping the target.
//! 3. **Suspicion.** A member that answered none of our probes is suspected, and the suspicion is
//!    gossiped. The suspect refutes it with a card of a higher revision. Other nodes that receive
//!    the suspicion soon probe the member themselves, but don't act on the report alone. Every
//!    `probe_interval` one suspect is probed again, in addition to the regular probe.
//! 4. **Death.** A member is removed once it has failed our own probes for `suspicion` probe
//!    intervals. That timeout is scaled by the logarithm of the member count, and by our worst
//!    local health during the suspicion. A tombstone with the member's last (incarnation, revision)
//!    keeps old gossip from reviving it. If a removed member sends a message, we reply with a
//!    suspicion, which it refutes with a higher revision. An unknown sender is also sent a
//!    suspicion, and replies with its card.
//! 5. **Local health** (Lifeguard): our timeouts grow, up to ninefold, when a timer fires late or a
//!    probe fails while nothing at all is received. A successful probe shortens them. After a late
//!    timer, acks may be waiting unread, so each pending probe gets one extension: as long as the
//!    timer was late, counted from now, and at most `probe_timeout`. A node that is CPU-starved or
//!    partitioned is thus slow to suspect others.
//! 6. **Piggyback.** Updates are piggybacked on pings and acks, least transmitted first, each at
//!    most `retransmit · log2(n + 1)` times. Our pings also carry one random card, new or not, so
//!    that lost updates are eventually recovered: each ping for eight passes over the members after
//!    a change, and then every eighth.
//! 7. **Leaving.** A node that leaves gracefully signs a final card marked as leaving. It sends the
//!    card to connected peers first, including those not in its member list, since they may already
//!    know the node.
//! 8. **Bounds.** Members, tombstones, updates per message and card size are bounded. Beyond
//!    `max_members` a new member can still communicate but isn't listed.
//!
//! Cost: a node sends about one ping and one ack per `probe_interval`, regardless of the number of
//! members, plus one ping while it has suspects. A failure is detected within two passes over the
//! member list.

mod card;
mod merging;
mod message;
mod probing;
mod suspicion;
mod types;
mod updates;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use aether_core::{MeshId, Protocol, PublicKey, SecretKey, Time};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

pub use self::{
    card::{Card, CardError, Profile},
    message::{MAX_UPDATES, Message, Update},
    types::{Config, Input, Member, Output},
};
use self::{
    probing::{IndirectProbe, Probe},
    updates::Updates,
};

/// The membership state machine. See the [module](self).
#[derive(Debug)]
pub struct Roster {
    config: Config,
    mesh: MeshId,
    key: SecretKey,
    card: Card,
    rng: ChaCha12Rng,
    members: BTreeMap<PublicKey, Member>,
    connected: BTreeSet<PublicKey>,
    max_connected: usize,
    /// Tombstones: the last (incarnation, revision) of removed members, and the time of removal.
    dead: BTreeMap<PublicKey, (u64, u64, Time)>,
    /// The remaining probe targets of this round, taken from the end.
    round: Vec<PublicKey>,
    urgent: VecDeque<PublicKey>,
    probes: BTreeMap<u64, Probe>,
    /// Pings sent on behalf of other members, by our sequence number.
    indirect: BTreeMap<u64, IndirectProbe>,
    updates: Updates,
    next_number: u64,
    next_probe: Time,
    /// Lifeguard's local health multiplier, 0 to 8.
    local_health: u32,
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
            key,
            card,
            rng,
            members: BTreeMap::new(),
            connected: BTreeSet::new(),
            max_connected: usize::MAX,
            dead: BTreeMap::new(),
            round: Vec::new(),
            urgent: VecDeque::new(),
            probes: BTreeMap::new(),
            indirect: BTreeMap::new(),
            updates: Updates::default(),
            next_number,
            next_probe: Time::ZERO,
            local_health: 0,
            last_received: Time::ZERO,
            now: Time::ZERO,
            outputs: VecDeque::new(),
        }
    }

    /// Sets how many members a node can stay connected to. By default there is no limit.
    ///
    /// A member that disconnects is normally probed at once. In a mesh with more members than this
    /// it isn't: nodes then close connections to make room, and the probe would reopen them.
    /// Indirect probes then go through connected members.
    #[must_use]
    pub fn with_max_connected(mut self, members: usize) -> Self {
        self.max_connected = members;
        self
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
        for update in updates.into_iter().take(MAX_UPDATES) {
            self.on_update(from, update);
        }
        self.mark_alive(from);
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
    }

    fn on_timeout(&mut self) {
        self.indirect.retain(|_, probe| probe.until > self.now);
        self.expire_probes();
        self.remove_dead();
        if self.now >= self.next_probe {
            self.next_probe = self.now + self.scaled(self.config.probe_interval);
            for target in [self.next_in_round(), self.next_suspect()].into_iter().flatten() {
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
        let farewell = Update::Card(self.card.clone());
        let connected: Vec<PublicKey> = self.connected.iter().copied().collect();
        let others = self.members.keys().filter(|key| !self.connected.contains(key));
        let others: Vec<PublicKey> = others.copied().collect();
        let mut peers = self.rotated(connected);
        peers.extend(self.rotated(others));
        // Notify as many peers as one gossip round would. They pass the news on to the other
        // members.
        for to in peers.into_iter().take(16) {
            let message = Message::Hello { updates: vec![farewell.clone()] };
            self.outputs.push_back(Output::Send { to, message });
        }
    }

    /// Rotates `peers` to start at a random one.
    fn rotated(&mut self, mut peers: Vec<PublicKey>) -> Vec<PublicKey> {
        let start = self.random_below(peers.len());
        peers.rotate_left(start);
        peers
    }

    fn send(&mut self, to: PublicKey, mut message: Message) {
        let limit = self.config.retransmit * (self.members.len() + 2).ilog2().max(1);
        let capacity = MAX_UPDATES.saturating_sub(message.updates().len());
        message.updates().extend(self.updates.take(capacity, limit));
        self.outputs.push_back(Output::Send { to, message });
    }

    /// Sends a peer our membership card and those of a few random members.
    fn send_hello(&mut self, to: PublicKey, mut updates: Vec<Update>) {
        updates.push(Update::Card(self.card.clone()));
        let keys: Vec<PublicKey> = self.members.keys().copied().filter(|key| *key != to).collect();
        let capacity = MAX_UPDATES - updates.len();
        for key in self.rotated(keys).into_iter().take(capacity) {
            updates.push(Update::Card(self.members[&key].card.clone()));
        }
        self.outputs.push_back(Output::Send { to, message: Message::Hello { updates } });
    }

    fn revise_card(&mut self, leaving: bool, profile: Profile) {
        let (incarnation, revision) = (self.card.life, self.card.revision + 1);
        self.card = Card::sign(&self.key, &self.mesh, incarnation, revision, leaving, profile);
        self.updates.push(Update::Card(self.card.clone()), self.config.max_members);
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
            Input::Message { .. } => {}
            Input::Connected { peer } => {
                self.connected.insert(peer);
                self.send_hello(peer, Vec::new());
            }
            Input::Disconnected { peer } => {
                self.connected.remove(&peer);
                let is_news = !self.is_crowded() && self.members.contains_key(&peer);
                if is_news && !self.urgent.contains(&peer) {
                    self.urgent.push_back(peer);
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
        urgent.into_iter().chain(probes).chain([self.next_probe]).min()
    }
}

#[cfg(test)]
mod tests;
