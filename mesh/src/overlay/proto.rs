//! The planner, which decides whom a node dials and which connections it closes.
//!
//! Rules:
//!
//! 1. **A small mesh is fully connected.** That is one of up to 16 other members, or `target` if
//!    that is more.
//! 2. **Neighbours.** In a large mesh, a node wants the nearest members on both sides of `target /
//!    4` [rings](aether_core::ring). It also wants two members that it picks by a secret, since
//!    keys can be chosen to surround a victim.
//! 3. **Interests.** A topic or a space is a *subject*. Nodes advertise theirs as tags, and each
//!    wants the nearest participants on two rings. Up to 17 participants all want each other.
//! 4. **Unreachable members** are passed over, and dialed again with a backoff. The roster is told
//!    of the first failure. A connection isn't given up before the one that replaces it is there.
//! 5. **Either end may dial.** In a large mesh, the greater peer waits a moment for the lesser.
//! 6. **Only the end that has dialed closes** a connection, once it has been neither wanted nor
//!    held by a feature for 15 seconds. If the other end wants it, that dials. So the ends needn't
//!    agree.
//! 7. **The limit.** A node wants at most `max_peers`. If the subjects need more, they take turns.
//!    Above the limit, it also closes the unused connections that others have dialed.
//! 8. **Strangers** are peers whose address is known, and that the roster lacks. They are dialed
//!    while a small mesh has fewer than `target` connections, and while no member is connected.
//! 9. **Healing.** Each part of a split mesh has enough peers. So every node dials one seed and
//!    one former member at each interval, among those that its roster lacks.
//! 10. **Outsiders** of a private mesh don't count as connections. Either end closes one that is
//!     neither required nor held for 15 seconds, and that counts as a failed dial.
//!
//! Peers are named by `P` and addresses by `A`, so that the simulator runs this without libp2p.

mod choice;
mod contacts;
mod healing;
mod interests;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_core::{PublicKey, Time, ring::Place};

use self::{choice::Choice, contacts::Demand, healing::Healer};
pub use self::{
    contacts::{Contacts, Dial},
    interests::{Interest, Subject},
};

/// Up to this many others, the members of a mesh or the participants in a subject all link.
const FULLY_LINKED: usize = 16;
/// How long an unused connection lasts.
const LINGER: Duration = Duration::from_secs(15);
/// The same above the limit.
const MIN_LINGER: Duration = Duration::from_secs(1);
/// A connection that the peer closes sooner than this counts as a failed dial.
const BRIEF: Duration = Duration::from_secs(3);
/// How long the greater of two peers waits for the lesser to dial.
const COURTESY: Duration = Duration::from_millis(1500);
/// How long a member without addresses has to dial this node, before the roster is told.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a card vouches for a member that stays unreachable.
const VOUCHED_FOR: Duration = Duration::from_secs(3600);
/// The least time between two choices of neighbours.
const CHOICE_INTERVAL: Duration = Duration::from_millis(100);

/// The planner's settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// About how many peers a node stays connected to, besides those for its interests.
    pub target: usize,
    /// The most peers that it stays connected to.
    pub max_peers: usize,
    /// The longest wait before a peer is dialed again.
    pub max_backoff: Duration,
    /// The time between two dials of nodes that the roster lacks.
    pub heal_interval: Duration,
}

impl Config {
    /// Returns the number of other members up to which a mesh is small.
    pub fn small_mesh(&self) -> usize {
        self.target.max(FULLY_LINKED).min(self.max_peers)
    }
}

/// What the driver is to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan<P, A> {
    /// The dials to start. Report each failure.
    pub dials: Vec<Dial<P, A>>,
    /// The peers to disconnect.
    pub close: Vec<P>,
    /// The members that the roster should probe.
    pub unreachable: Vec<P>,
}

#[derive(Debug)]
struct Member {
    key: PublicKey,
    place: Place,
    /// The member's rank for a random link, which only this node knows.
    lot: u32,
    tags: Arc<[u32]>,
    /// The subjects of this node's interests that the member advertises.
    shared: BTreeSet<Subject>,
    /// Since when the member has been wanted, and not connected.
    missed_since: Option<Time>,
    /// When the roster was last told that the member is unreachable, or got a card after that.
    reported: Option<Time>,
}

#[derive(Clone, Copy, Debug)]
struct Link {
    /// Whether this node has dialed.
    is_own: bool,
    since: Time,
    used: Time,
}

/// The planner. See the [module](self).
#[derive(Debug)]
pub struct Planner<P, A> {
    config: Config,
    me: P,
    key: PublicKey,
    place: Place,
    secret: u64,
    contacts: Contacts<P, A>,
    healer: Healer<P>,
    members: BTreeMap<P, Member>,
    links: BTreeMap<P, Link>,
    interests: BTreeMap<Subject, Interest<P>>,
    choice: Choice<P>,
    /// Whether anything that the choice depends on has changed since.
    is_stale: bool,
    chosen_at: Option<Time>,
}

impl<P: Copy + Ord, A: Clone + Ord> Planner<P, A> {
    /// Creates the planner of the node `me`, whose key is `key`.
    pub fn new(config: Config, me: P, key: PublicKey, now: Time, seed: u64) -> Self {
        Self {
            contacts: Contacts::new(config.max_backoff, me, seed),
            healer: Healer::new(config.heal_interval, now, !seed),
            config,
            me,
            key,
            place: Place::of(&key),
            secret: seed,
            members: BTreeMap::new(),
            links: BTreeMap::new(),
            interests: BTreeMap::new(),
            choice: Choice::default(),
            is_stale: false,
            chosen_at: None,
        }
    }

    /// Returns the seeds and the known addresses.
    pub const fn contacts(&self) -> &Contacts<P, A> {
        &self.contacts
    }

    /// Returns the same, to be changed.
    pub const fn contacts_mut(&mut self) -> &mut Contacts<P, A> {
        self.is_stale = true;
        &mut self.contacts
    }

    /// Returns the number of other members.
    pub fn members(&self) -> usize {
        self.members.len()
    }

    /// Whether the mesh has too many members to connect to all.
    pub fn is_large(&self) -> bool {
        self.members.len() > self.config.small_mesh()
    }

    /// Whether a peer is connected, or in the roster.
    pub fn is_in_reach(&self, peer: &P) -> bool {
        self.links.contains_key(peer) && !self.contacts.is_outsider(peer)
            || self.members.contains_key(peer)
    }

    /// Whether a former member is out of reach, without having announced its leaving.
    pub fn is_lost(&self, peer: &P) -> bool {
        !self.is_in_reach(peer) && !self.healer.has_left(peer)
    }

    /// Records a member's card. Returns whether the member is new.
    pub fn on_listed(&mut self, now: Time, peer: P, key: PublicKey) -> bool {
        self.is_stale = true;
        if let Some(member) = self.members.get_mut(&peer) {
            member.reported = member.reported.map(|_| now);
            return false;
        }
        self.healer.on_listed(&peer);
        self.contacts.retry(&peer);
        let member = Member {
            key,
            place: Place::of(&key),
            lot: Subject::from_number(self.secret).tag(&key),
            tags: Arc::default(),
            shared: BTreeSet::new(),
            missed_since: None,
            reported: None,
        };
        self.members.insert(peer, member);
        true
    }

    /// Records that a member has left the roster.
    pub fn on_left(&mut self, peer: P, is_graceful: bool) {
        self.is_stale = true;
        self.members.remove(&peer);
        if is_graceful {
            self.healer.on_leave_message(peer);
        }
    }

    /// Records a connection. `dialed` is its address, if this node has dialed it.
    pub fn on_connected(&mut self, now: Time, peer: P, dialed: Option<&A>) {
        self.is_stale = true;
        let was_dialing = self.contacts.on_connected(peer, dialed);
        let is_own = dialed.is_some() || was_dialing;
        self.links.entry(peer).or_insert(Link { is_own, since: now, used: now });
        if let Some(member) = self.members.get_mut(&peer) {
            member.missed_since = None;
            member.reported = None;
        }
    }

    /// Records that a connected peer is outside this node's private mesh.
    pub fn on_outsider(&mut self, peer: P) {
        self.contacts.on_outsider(peer);
    }

    /// Records that the last connection to a peer has closed.
    pub fn on_disconnected(&mut self, now: Time, peer: P) {
        self.is_stale = true;
        let Some(link) = self.links.remove(&peer) else { return };
        let is_outsider = self.contacts.is_outsider(&peer);
        let is_brief = link.is_own && now < link.since + BRIEF;
        let was_refused = is_brief && (self.is_large() || is_outsider)
            || is_outsider && !self.contacts.is_required(&peer);
        self.contacts.on_disconnected(now, peer, was_refused);
    }

    /// Records that a dial has failed.
    pub fn on_dial_failed(&mut self, now: Time, peer: P) {
        self.is_stale = true;
        self.contacts.on_dial_failed(now, peer, self.members.contains_key(&peer));
    }

    /// Records that a feature has used the connection to a peer.
    pub fn on_used(&mut self, now: Time, peer: &P) {
        if let Some(link) = self.links.get_mut(peer) {
            link.used = now;
        }
    }

    /// Returns when [`plan`](Self::plan) has a change to act on. Call it twice a second anyway.
    pub fn due(&self) -> Option<Time> {
        let next = self.chosen_at.filter(|_| self.is_large()).map(|at| at + CHOICE_INTERVAL);
        self.is_stale.then(|| next.unwrap_or(Time::ZERO))
    }

    /// Decides what to do now. `is_held` tells whether a feature needs a connected peer.
    pub fn plan(&mut self, now: Time, is_held: impl Fn(&P) -> bool) -> Plan<P, A> {
        let is_turn_over = self.chosen_at.is_some_and(|at| self.choice.is_turn_over(at, now));
        if self.due().is_some_and(|due| due <= now) || is_turn_over {
            self.choose(now);
        }
        let close = self.surplus(now, is_held);
        let unreachable = self.report_unreachable(now);
        let demand = self.demand(now);
        Plan { dials: self.contacts.due(now, demand), close, unreachable }
    }

    /// Returns the dials that may heal a split, once in each interval. `remembered` gives the peers
    /// that this node has ever been connected to, the latest first, and `addresses` theirs.
    pub fn heal(
        &mut self,
        now: Time,
        remembered: impl FnOnce() -> Vec<P>,
        addresses: impl FnOnce(&P) -> Vec<A>,
    ) -> Vec<Dial<P, A>> {
        if !self.healer.is_due(now) {
            return Vec::new();
        }
        let is_missing = |peer: &P| {
            !self.is_in_reach(peer)
                && !self.links.contains_key(peer)
                && !self.contacts.is_banned(peer)
        };
        // The seeds at which no node has answered yet are dialed anyway.
        let seeds = self.contacts.seeds().filter(|(peer, _)| peer.as_ref().is_some_and(is_missing));
        let seeds = seeds.map(|(_, dial)| dial).collect();
        let mut lost = remembered();
        if self.is_large() {
            let known = BTreeSet::from_iter(lost.iter().copied());
            lost.extend(self.contacts.peers().filter(|peer| !known.contains(peer)));
        }
        lost.retain(|peer| is_missing(peer) && self.is_lost(peer));
        let lost = self.healer.pick(lost).map(|peer| {
            let known = self.contacts.addresses(&peer).iter().cloned();
            let all = BTreeSet::from_iter(known.chain(addresses(&peer)));
            Dial::Peer(peer, all.into_iter().collect())
        });
        self.healer.pick(seeds).into_iter().chain(lost).collect()
    }

    fn choose(&mut self, now: Time) {
        self.is_stale = false;
        self.chosen_at = Some(now);
        self.choice = self.choice_at(now);
        for (peer, member) in &mut self.members {
            let is_missed = self.choice.wants(peer) && !self.links.contains_key(peer);
            member.missed_since = is_missed.then(|| member.missed_since.unwrap_or(now));
        }
    }

    /// Returns the wanted members that aren't connected, and since when.
    fn missed(&self) -> impl Iterator<Item = (&P, &Member, Time)> {
        let wanted = self.choice.wanted().filter_map(|peer| self.members.get_key_value(peer));
        wanted.filter_map(|(peer, member)| Some((peer, member, member.missed_since?)))
    }

    fn demand(&self, now: Time) -> Demand<P, impl Fn(&P) -> bool + use<P, A>> {
        let is_large = self.is_large();
        let is_due = |(peer, _, since): &(&P, _, Time)| {
            !is_large || self.me < **peer || now >= *since + COURTESY
        };
        let has_member = self.links.keys().any(|peer| self.members.contains_key(peer));
        // Strangers are looked at only if some may be dialed.
        let room = if is_large && has_member { 0 } else { self.config.target };
        let listed: BTreeSet<P> = match room {
            0 => self.contacts.seed_peers().filter(|it| self.members.contains_key(it)).collect(),
            _ => self.members.keys().copied().collect(),
        };
        Demand {
            members: self.missed().filter(is_due).map(|(peer, ..)| *peer).collect(),
            target: room,
            tries_new_seeds: is_large,
            is_member: move |peer: &P| listed.contains(peer),
        }
    }

    fn report_unreachable(&mut self, now: Time) -> Vec<P> {
        if !self.is_large() {
            return Vec::new();
        }
        let is_news = |(peer, member, since): &(&P, &Member, Time)| {
            let has_failed = self.contacts.has_failed(peer) || now >= *since + PATIENCE;
            has_failed
                && self.contacts.is_unreachable(peer)
                && member.reported.is_none_or(|at| now >= at + VOUCHED_FOR)
        };
        let news: Vec<P> = self.missed().filter(is_news).map(|(peer, ..)| *peer).collect();
        for peer in &news {
            self.members.entry(*peer).and_modify(|member| member.reported = Some(now));
        }
        news
    }

    /// Returns the connected peers to drop.
    fn surplus(&mut self, now: Time, is_held: impl Fn(&P) -> bool) -> Vec<P> {
        let is_large = self.is_large();
        let mut close = Vec::new();
        let mut unused = Vec::new();
        for (peer, link) in &mut self.links {
            // Healing would dial such a seed again and again.
            let is_lone_seed = self.contacts.is_seed(peer) && !self.members.contains_key(peer);
            let is_wanted = self.choice.wants(peer) || self.contacts.is_required(peer);
            let may_close = is_large && link.is_own || self.contacts.is_outsider(peer);
            if is_wanted || is_lone_seed || is_held(peer) {
                link.used = now;
            } else if may_close && now >= link.used + LINGER {
                close.push(*peer);
            } else if now >= link.used + MIN_LINGER {
                unused.push((link.used, *peer));
            }
        }
        unused.sort_unstable();
        unused.truncate((self.links.len() - close.len()).saturating_sub(self.config.max_peers));
        close.extend(unused.into_iter().map(|(_, peer)| peer));
        for peer in &close {
            // Closing takes a while, and isn't to be asked for again meanwhile.
            self.on_used(now, peer);
        }
        close
    }
}
