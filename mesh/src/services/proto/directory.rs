//! The service directory: tracks the local and remote instances of each service.
//!
//! There is no central registry: each serving node publishes its own signed *announcement*.
//! Announcements are soft state (Clark 1988, section 4; Raman and McCanne 1999) and expire unless
//! refreshed. Rules:
//!
//! 1. **Announcements.** A node's [`Announcement`] lists its instances. A newer announcement, by
//!    (incarnation, revision), replaces the node's entry. Any other is ignored without a signature
//!    check. Each announcement is thus verified once, and no node can announce for another. An
//!    announcement dated more than `max_age` before or after the local clock is ignored, as it may
//!    be a replay, unless it comes from its own node. The [inbox](crate::proto::inbox) keeps
//!    replays out of what a node has published.
//! 2. **Timing.** A node announces at once when its instances change in anything but load. If a
//!    load differs from the announced one by more than a quarter, the node announces at most once
//!    per `load_interval`. Otherwise it announces every `refresh`, with jitter, as long as it has
//!    any instance.
//! 3. **Expiry.** An announcement expires `ttl` after it was signed. For a forwarded announcement,
//!    the signing time is estimated from the age that the neighbour reports. An announcement is
//!    removed at once when the membership protocol reports that its node left, died or restarted.
//!    Its (incarnation, revision) remains as a tombstone, so that neither gossip nor neighbours
//!    revive it. A newer announcement proves the node alive and is accepted, unless that
//!    incarnation left gracefully. A late report about an earlier incarnation changes nothing.
//! 4. **Leaving.** A node that starts draining announces the change first. A node that stops
//!    announces an empty list of instances, and nothing after that.
//! 5. **Sync.** A node requests the table of each new neighbour. The neighbour sends it in pages:
//!    first its own announcement, then the others, most recently received first. Unanswered
//!    requests are retried. Unsolicited replies and excessive requests are ignored.
//! 6. **Penalties.** A peer that publishes or forwards a malformed or forged announcement is
//!    penalized, because honest nodes forward only verified ones. The rest of its reply is ignored.
//!    A stale announcement is not a fault.
//! 7. **Bounds.** Nodes, bytes, instances per service, tombstones, requests, neighbours and
//!    searches are bounded. At a limit, a new entry is dropped and counted. A known node whose
//!    newer announcement doesn't fit is removed and counted, because the old one is outdated.
//! 8. **Discovery.** Each service with a local instance has a provider record (Kademlia; Maymounkov
//!    and Mazières 2002). While a client needs a service that has no known live instance, the
//!    service's provider records are looked up with exponential backoff, and some of the providers
//!    are queried.
//! 9. **Results.** [`instances`](Directory::instances) returns only live instances: those that an
//!    unexpired announcement lists as serving. Each change is reported once.
//! 10. **Large meshes.** Among more than 16 members, a member's announcement outlasts `ttl` by up
//!     to eleven minutes. Among more than 20, a node doubles the time to its next refresh each
//!     time, up to five minutes, and syncs only with its first two neighbours.
//!
//! Invariant: a remote node's entry is its latest announcement received here, and is no older than
//! `ttl` plus the gossip delay, or than rule 10 allows.
//!
//! Cost: each serving node broadcasts a few hundred bytes at each refresh, and a sync sends a table
//! once.

mod announcement;
mod local;
mod message;
mod search;
mod sync;
mod table;
mod types;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{MeshId, Protocol, PublicKey, SecretKey, Time};
use bytes::Bytes;
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

pub use self::{
    announcement::{
        Announcement, AnnouncementError, Health, Instance, Load, MAX_ANNOUNCEMENT, MAX_ENDPOINTS,
        MAX_INSTANCES, MAX_NAME,
    },
    message::{MAX_TOLD, Message, PageEntry},
    types::{Config, Event, Input, Listed, Output, Refusal, Stats},
};
use self::{local::LocalInstances, search::Search, sync::SyncRequest, table::Table};
use crate::common::proto::{budget::Fault, rate::RateWindow};

/// The name of the topic that carries announcements. It is internal to the mesh, not for users.
pub const TOPIC: &str = "aether/services";

/// Above this many members, their announcements last.
const KEEPS_ABOVE: usize = 16;
/// Above this many, a node relies on that. The margin is for nodes that list fewer members.
const RELIES_ABOVE: usize = 20;
/// The longest time between two refreshes in a large mesh. It must be well below `max_age`.
const SLOW_REFRESH: Duration = Duration::from_secs(300);
/// How long an announcement lasts there.
const SLOW_TTL: Duration = Duration::from_secs(660);

/// The state machine of the service directory. See the [module](self).
#[derive(Debug)]
pub struct Directory {
    config: Config,
    mesh: MeshId,
    key: SecretKey,
    me: PublicKey,
    incarnation: u64,
    rng: ChaCha12Rng,
    local: LocalInstances,
    table: Table,
    /// Each member's incarnation, as the membership protocol knows it. Announcements may be ahead.
    members: BTreeMap<PublicKey, u64>,
    /// The rate limit state of each neighbour.
    neighbours: BTreeMap<PublicKey, RateWindow>,
    /// Outstanding sync requests.
    syncs: BTreeMap<PublicKey, SyncRequest>,
    /// The number of syncs that have ended with the last page.
    finished_syncs: u32,
    searches: BTreeMap<String, Search>,
    stats: Stats,
    now: Time,
    /// The wall clock, in milliseconds since the Unix epoch.
    wall: u64,
    outputs: VecDeque<Output>,
}

impl Directory {
    /// Creates an empty directory for the node with this key and incarnation.
    ///
    /// # Panics
    /// Panics if a sync page is too small for an announcement, `ttl` is less than twice `refresh`,
    /// or `max_instances` is zero.
    pub fn new(config: Config, mesh: MeshId, key: SecretKey, incarnation: u64, seed: u64) -> Self {
        assert!(config.page >= MAX_ANNOUNCEMENT, "page must be large enough for one announcement");
        assert!(config.ttl >= config.refresh * 2, "ttl must be at least twice refresh");
        assert!(config.max_instances > 0, "max_instances must be positive");
        Self {
            config,
            mesh,
            me: key.public(),
            key,
            incarnation,
            rng: ChaCha12Rng::seed_from_u64(seed),
            local: LocalInstances::default(),
            table: Table::default(),
            members: BTreeMap::new(),
            neighbours: BTreeMap::new(),
            syncs: BTreeMap::new(),
            finished_syncs: 0,
            searches: BTreeMap::new(),
            stats: Stats::default(),
            now: Time::ZERO,
            wall: 0,
            outputs: VecDeque::new(),
        }
    }

    /// Refreshes this node's announcement as soon as in a small mesh, since some nodes may lack it.
    pub fn hasten(&mut self, now: Time) {
        self.now = self.now.max(now);
        let wait = self.jittered(self.config.refresh);
        self.local.refresh_by(self.now + wait);
    }

    fn relies_on_members(&self) -> bool {
        self.members.len() > RELIES_ABOVE
    }

    /// Returns the live instances of a service, local ones first.
    pub fn instances<'a>(&'a self, service: &str) -> impl Iterator<Item = Listed<'a>> + use<'a> {
        self.known(service).filter(|listed| listed.instance.is_live())
    }

    /// Returns all known instances of a service regardless of health, local ones first.
    pub fn known<'a>(&'a self, service: &str) -> impl Iterator<Item = Listed<'a>> + use<'a> {
        let listed = |instance| Listed { peer: self.me, life: self.incarnation, instance };
        self.local.instances_of(service).map(listed).chain(self.table.instances(service))
    }

    /// Returns all known instances of all services regardless of health, local ones first.
    pub fn all(&self) -> impl Iterator<Item = Listed<'_>> {
        let listed = |instance| Listed { peer: self.me, life: self.incarnation, instance };
        self.local.instances().map(listed).chain(self.table.all())
    }

    /// Returns the sorted names of the services that have a live instance.
    pub fn services(&self) -> Vec<&str> {
        let local = self.local.instances().map(|instance| instance.service.as_str());
        let mut services: Vec<&str> = local.chain(self.table.services()).collect();
        services.sort_unstable();
        services.dedup();
        services.retain(|service| self.instances(service).next().is_some());
        services
    }

    /// Returns the number of remote announcements stored.
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Whether no remote announcement is stored.
    pub fn is_empty(&self) -> bool {
        self.table.len() == 0
    }

    /// Returns the total size of the stored remote announcements, in bytes.
    pub fn bytes(&self) -> usize {
        self.table.bytes()
    }

    /// Returns the number of tombstones: nodes whose announcements were removed.
    pub fn gone(&self) -> usize {
        self.table.tombstone_count()
    }

    /// Returns the statistics so far.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// Processes an announcement of the given age that `from` published or forwarded. Returns false
    /// if the sender is at fault.
    fn receive(&mut self, from: PublicKey, bytes: Bytes, age: Duration) -> bool {
        let Ok(announcement) = Announcement::decode(bytes) else {
            return self.penalize(from, Fault::Malformed);
        };
        let peer = announcement.peer();
        // Our own announcement, from this incarnation or an earlier one.
        if peer == self.me {
            return true;
        }
        if !self.table.is_newer(&announcement) {
            self.stats.known += 1;
            return true;
        }
        let may_be_replay =
            from != peer && announcement.time.abs_diff(self.wall) > self.config.max_age;
        if may_be_replay || age >= self.config.ttl {
            self.stats.stale += 1;
            return true;
        }
        let fits = self.table.has_capacity(&announcement, &self.config);
        if !fits && !self.table.contains(&peer) {
            self.stats.left_out += 1;
            return true;
        }
        if announcement.verify(&self.mesh).is_err() {
            return self.penalize(from, Fault::Forged);
        }
        let left_out = if fits {
            self.stats.accepted += 1;
            self.table.insert(self.now, announcement, age, &self.config)
        } else {
            let version = announcement.version();
            self.table.remove(self.now, &peer, version, self.config.max_gone);
            1
        };
        self.stats.left_out += left_out as u64;
        true
    }

    fn penalize(&mut self, peer: PublicKey, fault: Fault) -> bool {
        self.stats.faults += 1;
        self.outputs.push_back(Output::Fault { peer, fault });
        false
    }

    fn on_member(&mut self, peer: PublicKey, incarnation: u64) {
        if self.members.len() < self.config.max_gone || self.members.contains_key(&peer) {
            self.members.insert(peer, incarnation);
        }
        let earlier = self.table.incarnation(&peer).is_none_or(|known| known < incarnation);
        if earlier && peer != self.me {
            self.table.remove(self.now, &peer, (incarnation, 0), self.config.max_gone);
        }
    }

    fn on_member_left(&mut self, peer: PublicKey, is_graceful: bool) {
        let was_large = self.relies_on_members();
        let left = self.members.remove(&peer);
        if was_large && !self.relies_on_members() {
            self.hasten(self.now);
        }
        let known = self.table.incarnation(&peer);
        if left.is_some() && left < known {
            return;
        }
        let incarnation = known.filter(|_| is_graceful);
        let floor = incarnation.map_or((0, 0), |incarnation| (incarnation, u64::MAX));
        self.table.remove(self.now, &peer, floor, self.config.max_gone);
    }

    fn on_timeout(&mut self) {
        let lasts = |peer: &PublicKey, incarnation, age| {
            let is_member = self.members.get(peer) == Some(&incarnation);
            is_member && self.members.len() > KEEPS_ABOVE && age < SLOW_TTL
        };
        self.table.remove_expired(self.now, &self.config, lasts);
        self.announce_if_due();
        self.retry_syncs();
        self.retry_searches();
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Serve(instance) => self.serve(instance),
            Event::Load { service, id, load } => self.on_load(service, id, load),
            Event::End { service, id } => self.end(service, id),
            Event::Drain => self.drain(),
            Event::Stop => self.stop(),
            Event::Announced { from, bytes } => {
                self.receive(from, bytes, Duration::ZERO);
            }
            Event::Message { from, message } => self.on_message(from, message),
            Event::Connected { peer } => self.on_connected(peer),
            Event::Disconnected { peer } => {
                self.neighbours.remove(&peer);
                self.syncs.remove(&peer);
            }
            Event::Member { peer, life: incarnation } => self.on_member(peer, incarnation),
            Event::MemberLeft { peer, is_graceful } => self.on_member_left(peer, is_graceful),
            Event::Look { service } => self.search(service),
            Event::Found { service, peers } => self.on_found(&service, peers),
            Event::Timeout => self.on_timeout(),
        }
    }

    /// Shortens a duration by a random amount of up to 20%.
    fn jittered(&mut self, duration: Duration) -> Duration {
        let part = u64::try_from((duration / 5).as_micros()).unwrap_or(u64::MAX);
        duration - Duration::from_micros(self.rng.next_u64() % part.max(1))
    }
}

impl Protocol for Directory {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        self.wall = input.wall;
        self.on_event(input.event);
        for service in self.table.take_changed() {
            self.outputs.push_back(Output::Changed { service });
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let sync = self.syncs.values().map(|sync| sync.deadline).min();
        let searches = self.searches.values().map(|search| search.next).min();
        let announce = self.local.timeout(&self.config);
        [self.table.next_expiry(), announce, sync, searches].into_iter().flatten().min()
    }
}

#[cfg(test)]
mod tests;
