//! The seeds and addresses that a node knows, and when each may be dialed.
//!
//! 1. At most [`PARALLEL`] strangers are dialed at a time, fewest failures first, with ties broken
//!    at random. Wanted members come before them, and may take twice as many dials.
//! 2. A failed peer backs off for `BASE · 2^failures`, at most `max_wait`, with 50% jitter so that
//!    nodes don't retry in lockstep. While no peer is connected, the backoff is capped at
//!    [`ISOLATED_WAIT`], and previously connected peers are dialed first, since they may be
//!    reachable again.
//! 3. Seeds and their configured addresses are never evicted. The node needs its seeds while it has
//!    no connections, or only LAN connections because its site has lost Internet access. Seeds then
//!    back off for at most [`ISOLATED_WAIT`]. A seed without a peer id is dialed until another node
//!    answers at that address. From then on, the seed is dialed only while that node is
//!    disconnected, and only if seeds are needed or connections are below the target. Seeds
//!    resolved from a DNS name are kept until the name resolves to different addresses.
//! 4. A deferred peer isn't dialed until its delay has elapsed, even if discovery reports it again.
//! 5. Required peers are dialed whatever the number of connections, and are retried indefinitely.
//! 6. The table is bounded; when it is full, the peer with the most failures is evicted.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{Time, backoff::Backoff};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

pub(super) const MAX_CONTACTS: usize = 4096;
pub(super) const MAX_ADDRESSES: usize = 8;
/// Maximum seed addresses per peer: as many as one DNS name can resolve to.
const MAX_SEEDED: usize = 64;
pub(super) const PARALLEL: usize = 8;
const BASE: Duration = Duration::from_millis(500);
pub(super) const ISOLATED_WAIT: Duration = Duration::from_secs(5);
/// The failures in a row after which a stranger is forgotten.
const MAX_FAILURES: u32 = 16;

/// A dial target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dial<P, A> {
    /// A peer at any of these addresses.
    Peer(P, Vec<A>),
    /// A seed without a peer id.
    Address(A),
}

/// A seed's address, and the peer that is expected there.
type SeedAddress<P, A> = (A, Option<P>);

/// Whom the planner wants to be dialed.
pub(super) struct Demand<P, F> {
    pub(super) members: Vec<P>,
    /// The number of connections up to which strangers are dialed.
    pub(super) target: usize,
    /// Whether a seed that the roster lacks is tried once, even beyond the target.
    pub(super) tries_new_seeds: bool,
    pub(super) is_member: F,
}

/// The seeds and known addresses.
#[derive(Debug)]
pub struct Contacts<P, A> {
    max_wait: Duration,
    local: P,
    rng: ChaCha12Rng,
    known: BTreeMap<P, Contact<P, A>>,
    /// The seeds with a peer id.
    named_seeds: BTreeSet<P>,
    /// The seeds without one.
    seeds: BTreeMap<A, Seed<P>>,
    /// The seeds that were given as addresses, and those resolved from each DNS name.
    given: BTreeSet<SeedAddress<P, A>>,
    resolved: BTreeMap<A, Vec<SeedAddress<P, A>>>,
    /// The connected peers, apart from the outsiders.
    connected: BTreeSet<P>,
    outsiders: BTreeSet<P>,
    dialing: BTreeSet<P>,
    banned: BTreeSet<P>,
    required: BTreeSet<P>,
    is_cut_off: bool,
}

#[derive(Debug)]
struct Seed<P> {
    backoff: Retry,
    /// The peer that last answered at this address.
    peer: Option<P>,
}

#[derive(Debug)]
struct Contact<P, A> {
    addresses: Vec<A>,
    backoff: Retry,
    /// The addresses supplied as seeds, newest first.
    seeded: Vec<A>,
    deferred_until: Time,
    /// Whether the peer was ever connected.
    was_connected: bool,
    /// The last other peer that answered a dial to this one.
    wrong_peer: Option<P>,
}

impl<P, A> Default for Contact<P, A> {
    fn default() -> Self {
        Self {
            addresses: Vec::new(),
            backoff: Retry::default(),
            seeded: Vec::new(),
            deferred_until: Time::ZERO,
            was_connected: false,
            wrong_peer: None,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Retry {
    failures: u32,
    until: Time,
    /// The end of the shorter backoff that applies while no peer is connected.
    isolated_until: Time,
}

impl Retry {
    fn has_elapsed(&self, now: Time, is_isolated: bool) -> bool {
        self.until <= now || (is_isolated && self.isolated_until <= now)
    }

    fn fail(&mut self, now: Time, max_wait: Duration, rng: &mut ChaCha12Rng) {
        self.failures = self.failures.saturating_add(1);
        let full = Backoff::new(BASE, max_wait).nth(self.failures);
        let jitter = 0.5 * (f64::from(rng.next_u32()) / f64::from(u32::MAX));
        self.until = now + full.mul_f64(1.0 - jitter);
        self.isolated_until = now + full.min(ISOLATED_WAIT).mul_f64(1.0 - jitter);
    }
}

impl<P: Copy + Ord, A: Clone + Ord> Contacts<P, A> {
    pub(super) fn new(max_wait: Duration, local: P, seed: u64) -> Self {
        Self {
            max_wait,
            local,
            rng: ChaCha12Rng::seed_from_u64(seed),
            known: BTreeMap::new(),
            named_seeds: BTreeSet::new(),
            seeds: BTreeMap::new(),
            given: BTreeSet::new(),
            resolved: BTreeMap::new(),
            connected: BTreeSet::new(),
            outsiders: BTreeSet::new(),
            dialing: BTreeSet::new(),
            banned: BTreeSet::new(),
            required: BTreeSet::new(),
            is_cut_off: false,
        }
    }

    /// Adds a seed, which is never evicted.
    pub fn add_seed(&mut self, seed: SeedAddress<P, A>) {
        self.given.insert(seed.clone());
        self.insert_seed(seed);
    }

    /// Replaces the seeds resolved from a DNS name. An empty result keeps the old ones, which may
    /// still be valid.
    pub fn on_resolved(&mut self, name: A, seeds: Vec<SeedAddress<P, A>>) {
        if seeds.is_empty() {
            return;
        }
        for old in self.resolved.insert(name, seeds.clone()).unwrap_or_default() {
            let is_named = self.resolved.values().any(|seeds| seeds.contains(&old));
            if !is_named && !self.given.contains(&old) {
                self.remove_seed(old);
            }
        }
        seeds.into_iter().for_each(|seed| self.insert_seed(seed));
    }

    /// Makes a peer an ordinary contact, which is no longer dialed for being a seed.
    pub fn remove_seeds_of(&mut self, peer: &P) {
        let own = self.given.iter().filter(|(_, named)| *named == Some(*peer));
        for seed in own.cloned().collect::<Vec<_>>() {
            self.given.remove(&seed);
            self.remove_seed(seed);
        }
    }

    fn remove_seed(&mut self, (address, peer): SeedAddress<P, A>) {
        let Some(peer) = peer else {
            self.seeds.remove(&address);
            return;
        };
        if let Some(contact) = self.known.get_mut(&peer) {
            contact.seeded.retain(|seeded| *seeded != address);
            if contact.seeded.is_empty() {
                self.named_seeds.remove(&peer);
            }
        }
    }

    fn insert_seed(&mut self, (address, peer): SeedAddress<P, A>) {
        let Some(peer) = peer else {
            self.seeds.entry(address).or_insert(Seed { backoff: Retry::default(), peer: None });
            return;
        };
        self.add_address(peer, address.clone());
        if let Some(contact) = self.known.get_mut(&peer) {
            contact.seeded.retain(|seeded| *seeded != address);
            contact.seeded.insert(0, address);
            contact.seeded.truncate(MAX_SEEDED);
            self.named_seeds.insert(peer);
        }
    }

    /// Adds a discovered address of `peer`. Returns whether it is new.
    pub fn add_address(&mut self, peer: P, address: A) -> bool {
        if peer == self.local {
            return false;
        }
        if !self.known.contains_key(&peer) && self.known.len() >= MAX_CONTACTS {
            self.evict_one();
        }
        let contact = self.known.entry(peer).or_default();
        if contact.addresses.contains(&address) {
            return false;
        }
        // Try a new address immediately and first: it is the most likely to work.
        contact.backoff = Retry::default();
        contact.addresses.insert(0, address);
        let mut others = 0..MAX_ADDRESSES;
        contact.addresses.retain(|it| contact.seeded.contains(it) || others.next().is_some());
        true
    }

    /// Returns a peer's addresses, the newest first.
    pub fn addresses(&self, peer: &P) -> &[A] {
        self.known.get(peer).map_or(&[], |contact| &contact.addresses)
    }

    /// Returns the peers that are known.
    pub fn peers(&self) -> impl Iterator<Item = P> {
        self.known.keys().copied()
    }

    /// Whether a peer is one of those.
    pub fn knows(&self, peer: &P) -> bool {
        self.known.contains_key(peer)
    }

    /// Returns how to dial each seed, with the peer that is expected there, if that is known.
    pub fn seeds(&self) -> impl Iterator<Item = (Option<P>, Dial<P, A>)> {
        let bare = self.seeds.iter().map(|(at, seed)| (seed.peer, Dial::Address(at.clone())));
        let named = self.named_seeds.iter().filter_map(|peer| self.known.get_key_value(peer));
        bare.chain(named.map(|(peer, seed)| (Some(*peer), Dial::Peer(*peer, seed.seeded.clone()))))
    }

    pub(super) fn seed_peers(&self) -> impl Iterator<Item = P> {
        self.named_seeds.iter().copied()
    }

    /// Whether a peer is a seed, or has answered at the address of one.
    pub fn is_seed(&self, peer: &P) -> bool {
        self.named_seeds.contains(peer) || self.seeds.values().any(|seed| seed.peer == Some(*peer))
    }

    /// Whether this node is isolated: it has no connections, or is cut off from the Internet.
    pub fn needs_seeds(&self) -> bool {
        self.connected.is_empty() || self.is_cut_off
    }

    pub(super) fn has_failed(&self, peer: &P) -> bool {
        self.known.get(peer).is_some_and(|contact| contact.backoff.failures > 0)
    }

    /// Whether a peer can't be dialed, or wasn't reached by the last dial.
    pub(super) fn is_unreachable(&self, peer: &P) -> bool {
        let contact = self.known.get(peer);
        contact.is_none_or(|it| it.addresses.is_empty() || it.backoff.failures > 0)
            || self.is_banned(peer)
    }

    /// Records a connection. Returns whether the peer was being dialed.
    pub(super) fn on_connected(&mut self, peer: P, dialed: Option<&A>) -> bool {
        if let Some(seed) = dialed.and_then(|address| self.seeds.get_mut(address)) {
            seed.peer = Some(peer);
        }
        self.connected.insert(peer);
        if let Some(contact) = self.known.get_mut(&peer) {
            contact.was_connected = true;
        }
        self.dialing.remove(&peer)
    }

    pub(super) fn on_outsider(&mut self, peer: P) {
        self.connected.remove(&peer);
        self.outsiders.insert(peer);
    }

    pub(super) fn is_outsider(&self, peer: &P) -> bool {
        self.outsiders.contains(peer)
    }

    fn is_connected(&self, peer: &P) -> bool {
        self.connected.contains(peer) || self.outsiders.contains(peer)
    }

    pub(super) fn on_disconnected(&mut self, now: Time, peer: P, was_refused: bool) {
        self.connected.remove(&peer);
        self.outsiders.remove(&peer);
        match self.known.get_mut(&peer) {
            Some(contact) if was_refused => contact.backoff.fail(now, self.max_wait, &mut self.rng),
            _ => self.retry(&peer),
        }
    }

    /// Ends a peer's backoff.
    pub(super) fn retry(&mut self, peer: &P) {
        if let Some(contact) = self.known.get_mut(peer) {
            contact.backoff = Retry::default();
        }
    }

    /// Resets all backoffs after a change of this node's network.
    pub fn reset_backoff(&mut self) {
        let waits = self.known.values_mut().map(|contact| &mut contact.backoff);
        for wait in waits.chain(self.seeds.values_mut().map(|seed| &mut seed.backoff)) {
            *wait = Retry::default();
        }
    }

    /// Like [`reset_backoff`](Self::reset_backoff), but also abandons pending dials to previously
    /// connected peers.
    pub fn abandon_dials(&mut self) {
        self.dialing.retain(|peer| !self.known.get(peer).is_some_and(|it| it.was_connected));
        self.reset_backoff();
    }

    /// Neither counts a peer as connected nor dials it, until it is discovered again.
    pub fn forget(&mut self, peer: &P) {
        self.connected.remove(peer);
        self.named_seeds.remove(peer);
        self.known.remove(peer);
    }

    /// Records a failed dial. Dials by other components, which may use different addresses, don't
    /// cause a backoff.
    pub(super) fn on_dial_failed(&mut self, now: Time, peer: P, is_member: bool) {
        if !self.dialing.remove(&peer) {
            return;
        }
        let Some(contact) = self.known.get_mut(&peer) else { return };
        contact.backoff.fail(now, self.max_wait, &mut self.rng);
        let is_kept = is_member || self.connected.contains(&peer) || self.required.contains(&peer);
        if contact.backoff.failures > MAX_FAILURES && contact.seeded.is_empty() && !is_kept {
            self.known.remove(&peer);
        }
    }

    /// Records that `found` answered a dial to `peer`. Returns true if `peer` is a seed and `found`
    /// isn't the peer recorded last time.
    pub fn on_wrong_peer(&mut self, peer: &P, found: P) -> bool {
        let seed = self.known.get_mut(peer).filter(|contact| !contact.seeded.is_empty());
        seed.is_some_and(|seed| seed.wrong_peer.replace(found) != Some(found))
    }

    /// Suspends dials to `peer` until the deadline, to let the peer dial this node instead.
    pub fn defer(&mut self, peer: P, until: Time) {
        if self.known.len() < MAX_CONTACTS || self.known.contains_key(&peer) {
            self.known.entry(peer).or_default().deferred_until = until;
        }
    }

    /// Replaces the set of peers that this node stays connected to, members or not.
    pub fn set_required(&mut self, peers: BTreeSet<P>) {
        self.required = peers;
    }

    pub(super) fn is_required(&self, peer: &P) -> bool {
        self.required.contains(peer)
    }

    /// Whether this node expects to reach peers on the Internet but currently reaches none.
    pub const fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    /// Sets that.
    pub const fn set_cut_off(&mut self, is_cut_off: bool) {
        self.is_cut_off = is_cut_off;
    }

    /// Stops dialing a peer.
    pub fn ban(&mut self, peer: P) {
        self.banned.insert(peer);
    }

    pub(super) fn is_banned(&self, peer: &P) -> bool {
        self.banned.contains(peer)
    }

    /// Ends a ban.
    pub fn unban(&mut self, peer: &P) {
        self.banned.remove(peer);
    }

    /// Returns the dials to start now.
    pub(super) fn due(
        &mut self,
        now: Time,
        demand: Demand<P, impl Fn(&P) -> bool>,
    ) -> Vec<Dial<P, A>> {
        let needs_seeds = self.needs_seeds();
        let is_new = |peer: &P| {
            let is_untried = |it: &Contact<P, A>| !it.was_connected && it.backoff.failures == 0;
            demand.tries_new_seeds && !(demand.is_member)(peer) && is_untried(&self.known[peer])
        };
        let seeds = self.seed_peers().filter(|peer| needs_seeds || is_new(peer));
        let needed = seeds.chain(self.required.iter().copied()).chain(demand.members).collect();
        let mut dials = self.start(now, needed, (2 * PARALLEL).saturating_sub(self.dialing.len()));
        let room = demand.target.saturating_sub(self.connected.len() + self.dialing.len());
        if room > 0 {
            let strangers = self.peers().filter(|peer| !(demand.is_member)(peer)).collect();
            let free = PARALLEL.saturating_sub(self.dialing.len());
            dials.extend(self.start(now, strangers, room.min(free)));
        }
        for (address, seed) in &mut self.seeds {
            let is_connected =
                |peer| self.connected.contains(&peer) || self.outsiders.contains(&peer);
            let is_missing = |peer| (needs_seeds || room > 0) && !is_connected(peer);
            if seed.peer.is_none_or(is_missing) && seed.backoff.has_elapsed(now, needs_seeds) {
                seed.backoff.fail(now, self.max_wait, &mut self.rng);
                dials.push(Dial::Address(address.clone()));
            }
        }
        dials
    }

    /// Returns the dials of up to `most` of these peers, among those that may be dialed now.
    fn start(&mut self, now: Time, peers: BTreeSet<P>, most: usize) -> Vec<Dial<P, A>> {
        let is_isolated = self.connected.is_empty();
        let mut ready = Vec::new();
        for (peer, contact) in peers.iter().filter_map(|peer| self.known.get_key_value(peer)) {
            let is_idle = !self.is_connected(peer) && !self.dialing.contains(peer);
            let is_allowed = !self.banned.contains(peer) && !contact.addresses.is_empty();
            let is_needed = (is_isolated || self.is_cut_off) && !contact.seeded.is_empty();
            let is_due = contact.deferred_until <= now
                && contact.backoff.has_elapsed(now, is_isolated || is_needed);
            if is_idle && is_allowed && is_due {
                let comes_later = is_isolated && !contact.was_connected;
                let draw = self.rng.next_u64();
                ready.push((!is_needed, comes_later, contact.backoff.failures, draw, *peer));
            }
        }
        ready.sort_unstable();
        ready.truncate(most);
        self.dialing.extend(ready.iter().map(|(.., peer)| *peer));
        ready.into_iter().map(|(.., peer)| Dial::Peer(peer, self.addresses(&peer).into())).collect()
    }

    fn evict_one(&mut self) {
        let rank = |(peer, contact): &(&P, &Contact<P, A>)| {
            (contact.seeded.is_empty() && !self.is_connected(peer), contact.backoff.failures)
        };
        if let Some(peer) = self.known.iter().max_by_key(rank).map(|(peer, _)| *peer) {
            self.named_seeds.remove(&peer);
            self.known.remove(&peer);
        }
    }
}

#[cfg(test)]
mod tests;
