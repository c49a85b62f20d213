//! The dialer, which decides which peers to dial and when.
//!
//! Rules:
//!
//! 1. While fewer than `target` peers are connected, candidates are dialed, at most `parallel` at a
//!    time, fewest failures first, with ties broken at random.
//! 2. A failed candidate backs off for `base · 2^failures`, at most `max_wait`, with 50% jitter so
//!    that nodes don't retry in lockstep. While no peer is connected, the backoff is capped at
//!    `isolated_wait`, and previously connected peers are dialed first, since they may be reachable
//!    again.
//! 3. Seeds and their configured addresses are never evicted. The node needs its seeds while it has
//!    no connections, or only LAN connections because its site has lost Internet access. Seeds then
//!    back off for at most `isolated_wait`. A seed without a peer id is dialed until another node
//!    answers at that address. From then on, the seed is dialed only while that node is
//!    disconnected, and only if seeds are needed or connections are below the target. Seeds
//!    resolved from a DNS name are kept until the name resolves to different addresses.
//! 4. A deferred peer isn't dialed until its delay has elapsed, even if discovery reports it again.
//! 5. Peers marked as wanted are dialed even when `target` peers are connected, and are retried
//!    indefinitely.
//! 6. The table is bounded; when it is full, the candidate with the most failures is evicted.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{Time, backoff::Backoff};
use libp2p::{Multiaddr, PeerId};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

const MAX_CANDIDATES: usize = 4096;
const MAX_ADDRESSES: usize = 8;
/// Maximum seed addresses per peer: as many as one DNS name can resolve to.
const MAX_SEEDED: usize = super::dns::MAX_ADDRESSES;

#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) target: usize,
    pub(crate) parallel: usize,
    pub(crate) base: Duration,
    pub(crate) max_wait: Duration,
    pub(crate) isolated_wait: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            target: 16,
            parallel: 8,
            base: Duration::from_millis(500),
            max_wait: Duration::from_secs(60),
            isolated_wait: Duration::from_secs(5),
        }
    }
}

/// A dial target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Dial {
    Peer(PeerId, Vec<Multiaddr>),
    /// A seed without a peer id.
    Address(Multiaddr),
}

impl Dial {
    /// Returns the addresses, each with the peer id if there is one.
    pub(crate) fn into_addresses(self) -> Vec<Multiaddr> {
        match self {
            Self::Peer(peer, all) => all.into_iter().flat_map(|one| one.with_p2p(peer)).collect(),
            Self::Address(address) => vec![address],
        }
    }
}

#[derive(Debug)]
pub(crate) struct Dialer {
    config: Config,
    local: PeerId,
    rng: ChaCha12Rng,
    candidates: BTreeMap<PeerId, Candidate>,
    /// The seeds without a peer id.
    seeds: BTreeMap<Multiaddr, Seed>,
    /// The seeds that were given as addresses, and those resolved from each DNS name.
    given: BTreeSet<Multiaddr>,
    resolved: BTreeMap<Multiaddr, Vec<Multiaddr>>,
    connected: BTreeSet<PeerId>,
    dialing: BTreeSet<PeerId>,
    banned: BTreeSet<PeerId>,
    wanted: BTreeSet<PeerId>,
    is_cut_off: bool,
}

#[derive(Debug, Default)]
struct Seed {
    backoff: Retry,
    /// The peer that last answered at this address.
    peer: Option<PeerId>,
}

#[derive(Debug, Default)]
struct Candidate {
    addresses: Vec<Multiaddr>,
    backoff: Retry,
    /// The addresses supplied as seeds, newest first.
    seeded: Vec<Multiaddr>,
    deferred_until: Time,
    /// Whether the peer was ever connected.
    was_connected: bool,
    /// The last other peer that answered a dial to this candidate.
    wrong_peer: Option<PeerId>,
}

impl Candidate {
    fn is_seed(&self) -> bool {
        !self.seeded.is_empty()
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
}

impl Dialer {
    pub(crate) fn new(config: Config, local: PeerId, seed: u64) -> Self {
        Self {
            config,
            local,
            rng: ChaCha12Rng::seed_from_u64(seed),
            candidates: BTreeMap::new(),
            seeds: BTreeMap::new(),
            given: BTreeSet::new(),
            resolved: BTreeMap::new(),
            connected: BTreeSet::new(),
            dialing: BTreeSet::new(),
            banned: BTreeSet::new(),
            wanted: BTreeSet::new(),
            is_cut_off: false,
        }
    }

    /// Adds a seed, which is never evicted.
    pub(crate) fn add_seed(&mut self, address: Multiaddr) {
        self.given.insert(address.clone());
        self.insert_seed(address);
    }

    /// Replaces the seeds resolved from a DNS name. An empty result keeps the old ones, which may
    /// still be valid.
    pub(crate) fn on_resolved(&mut self, name: Multiaddr, addresses: Vec<Multiaddr>) {
        if addresses.is_empty() {
            return;
        }
        for old in self.resolved.insert(name, addresses.clone()).unwrap_or_default() {
            let is_named = self.resolved.values().any(|addresses| addresses.contains(&old));
            if !is_named && !self.given.contains(&old) {
                self.remove_seed(old);
            }
        }
        addresses.into_iter().for_each(|address| self.insert_seed(address));
    }

    fn remove_seed(&mut self, address: Multiaddr) {
        match super::split_peer(address) {
            (bare, None) => _ = self.seeds.remove(&bare),
            (bare, Some(peer)) => {
                if let Some(candidate) = self.candidates.get_mut(&peer) {
                    candidate.seeded.retain(|seeded| *seeded != bare);
                }
            }
        }
    }

    fn insert_seed(&mut self, address: Multiaddr) {
        let (bare, peer) = super::split_peer(address);
        match peer {
            Some(peer) => {
                self.add_address(peer, bare.clone());
                if let Some(candidate) = self.candidates.get_mut(&peer) {
                    candidate.seeded.retain(|seeded| *seeded != bare);
                    candidate.seeded.insert(0, bare);
                    candidate.seeded.truncate(MAX_SEEDED);
                }
            }
            None => {
                self.seeds.entry(bare).or_default();
            }
        }
    }

    /// Adds a discovered address of `peer`. Returns whether it is new.
    pub(crate) fn add_address(&mut self, peer: PeerId, address: Multiaddr) -> bool {
        if peer == self.local {
            return false;
        }
        if !self.candidates.contains_key(&peer) && self.candidates.len() >= MAX_CANDIDATES {
            self.evict_one();
        }
        let candidate = self.candidates.entry(peer).or_default();
        if candidate.addresses.contains(&address) {
            return false;
        }
        // Try a new address immediately and first: it is the most likely to work.
        candidate.backoff = Retry::default();
        candidate.addresses.insert(0, address);
        let mut others = 0..MAX_ADDRESSES;
        candidate.addresses.retain(|it| candidate.seeded.contains(it) || others.next().is_some());
        true
    }

    pub(crate) fn addresses(&self, peer: &PeerId) -> &[Multiaddr] {
        self.candidates.get(peer).map_or(&[], |candidate| &candidate.addresses)
    }

    /// Returns how to dial each seed, with the peer that is expected there, if that is known.
    pub(crate) fn seeds(&self) -> impl Iterator<Item = (Option<PeerId>, Dial)> {
        let bare = self.seeds.iter().map(|(at, seed)| (seed.peer, Dial::Address(at.clone())));
        let named = self.candidates.iter().filter(|(_, candidate)| candidate.is_seed());
        bare.chain(named.map(|(peer, seed)| (Some(*peer), Dial::Peer(*peer, seed.seeded.clone()))))
    }

    /// Whether this node may have sent packets to `peer` recently, including hole punching attempts
    /// and packets sent before a restart. False if the peer is unknown, or if no known node could
    /// have relayed between this node and the peer.
    pub(crate) fn may_have_dialed(&self, peer: &PeerId) -> bool {
        let mut known = self.candidates.values().flat_map(|candidate| &candidate.addresses);
        self.candidates.contains_key(peer) && known.any(|address| !super::is_relayed(address))
    }

    /// Records that `peer` answered a dial of `address`.
    pub(crate) fn on_dial_succeeded(&mut self, address: &Multiaddr, peer: PeerId) {
        if let Some(seed) = self.seeds.get_mut(&super::split_peer(address.clone()).0) {
            seed.peer = Some(peer);
        }
    }

    /// Whether this node is isolated: it has no connections, or is cut off from the Internet.
    pub(crate) fn needs_seeds(&self) -> bool {
        self.connected.is_empty() || self.is_cut_off
    }

    pub(crate) fn on_connected(&mut self, peer: PeerId) {
        self.dialing.remove(&peer);
        self.connected.insert(peer);
        if let Some(candidate) = self.candidates.get_mut(&peer) {
            candidate.backoff = Retry::default();
            candidate.was_connected = true;
        }
    }

    /// Resets all backoffs after a change of this node's network.
    pub(crate) fn reset_backoff(&mut self) {
        let waits = self.candidates.values_mut().map(|candidate| &mut candidate.backoff);
        for wait in waits.chain(self.seeds.values_mut().map(|seed| &mut seed.backoff)) {
            *wait = Retry::default();
        }
    }

    /// Like [`reset_backoff`](Self::reset_backoff), but also abandons pending dials to previously
    /// connected peers.
    pub(crate) fn abandon_dials(&mut self) {
        self.dialing.retain(|peer| !self.candidates.get(peer).is_some_and(|it| it.was_connected));
        self.reset_backoff();
    }

    pub(crate) fn on_disconnected(&mut self, peer: PeerId) {
        self.connected.remove(&peer);
    }

    /// Neither counts a peer as connected nor dials it, until it is discovered again.
    pub(crate) fn forget(&mut self, peer: &PeerId) {
        self.connected.remove(peer);
        self.candidates.remove(peer);
    }

    /// Records a failed dial. Dials by other components, which may use different addresses, don't
    /// cause a backoff.
    pub(crate) fn on_dial_failed(&mut self, now: Time, peer: PeerId) {
        if !self.dialing.remove(&peer) {
            return;
        }
        let Some(candidate) = self.candidates.get_mut(&peer) else { return };
        let wait = back_off(candidate.backoff, now, &self.config, &mut self.rng);
        candidate.backoff = wait;
        // Eventually drop an unreachable candidate that is neither a seed nor wanted.
        let is_wanted = self.connected.contains(&peer) || self.wanted.contains(&peer);
        if wait.failures > 16 && !candidate.is_seed() && !is_wanted {
            self.candidates.remove(&peer);
        }
    }

    /// Records that `found` answered a dial to `peer`. Returns true if `peer` is a seed and `found`
    /// isn't the peer recorded last time.
    pub(crate) fn on_wrong_peer(&mut self, peer: &PeerId, found: PeerId) -> bool {
        let seed = self.candidates.get_mut(peer).filter(|candidate| candidate.is_seed());
        seed.is_some_and(|seed| seed.wrong_peer.replace(found) != Some(found))
    }

    /// Suspends dials to `peer` until the deadline, to let the peer dial this node instead.
    pub(crate) fn defer(&mut self, peer: PeerId, until: Time) {
        if self.candidates.len() < MAX_CANDIDATES || self.candidates.contains_key(&peer) {
            self.candidates.entry(peer).or_default().deferred_until = until;
        }
    }

    /// Replaces the set of peers that are dialed even when the connection target is reached.
    pub(crate) fn set_wanted(&mut self, peers: BTreeSet<PeerId>) {
        self.wanted = peers;
    }

    /// Sets whether this node expects to reach peers on the Internet but currently reaches none.
    pub(crate) fn set_cut_off(&mut self, is_cut_off: bool) {
        self.is_cut_off = is_cut_off;
    }

    pub(crate) fn ban(&mut self, peer: PeerId) {
        self.banned.insert(peer);
    }

    pub(crate) fn is_banned(&self, peer: &PeerId) -> bool {
        self.banned.contains(peer)
    }

    pub(crate) fn unban(&mut self, peer: &PeerId) {
        self.banned.remove(peer);
    }

    /// Returns the dials to start now.
    pub(crate) fn due(&mut self, now: Time) -> Vec<Dial> {
        let mut dials = Vec::new();
        let busy = self.connected.len() + self.dialing.len();
        let capacity = self.config.target.saturating_sub(busy);
        let free = self.config.parallel.saturating_sub(self.dialing.len());
        let is_isolated = self.connected.is_empty();
        let needs_seeds = self.needs_seeds();
        let mut ready: Vec<(bool, bool, u32, u64, PeerId)> = Vec::new();
        for (peer, candidate) in &self.candidates {
            let idle = !self.connected.contains(peer) && !self.dialing.contains(peer);
            let allowed = !self.banned.contains(peer) && !candidate.addresses.is_empty();
            let is_needed = needs_seeds && candidate.is_seed();
            let is_due = candidate.deferred_until <= now
                && candidate.backoff.has_elapsed(now, is_isolated || is_needed);
            if idle && allowed && is_due {
                let unwanted = !is_needed && !self.wanted.contains(peer);
                let comes_later = is_isolated && !candidate.was_connected;
                let draw = self.rng.next_u64();
                ready.push((unwanted, comes_later, candidate.backoff.failures, draw, *peer));
            }
        }
        ready.sort_unstable();
        let wanted = ready.iter().filter(|(unwanted, ..)| !unwanted).count();
        for (.., peer) in ready.into_iter().take(capacity.max(wanted).min(free)) {
            self.dialing.insert(peer);
            dials.push(Dial::Peer(peer, self.candidates[&peer].addresses.clone()));
        }
        let has_room = needs_seeds || capacity > 0;
        for (address, seed) in &mut self.seeds {
            let is_missing = |peer| has_room && !self.connected.contains(&peer);
            if seed.peer.is_none_or(is_missing) && seed.backoff.has_elapsed(now, needs_seeds) {
                seed.backoff = back_off(seed.backoff, now, &self.config, &mut self.rng);
                dials.push(Dial::Address(address.clone()));
            }
        }
        dials
    }

    fn evict_one(&mut self) {
        let rank = |(peer, candidate): &(&PeerId, &Candidate)| {
            (!candidate.is_seed() && !self.connected.contains(peer), candidate.backoff.failures)
        };
        let worst = self.candidates.iter().max_by_key(rank);
        if let Some(peer) = worst.map(|(peer, _)| *peer) {
            self.candidates.remove(&peer);
        }
    }
}

fn back_off(wait: Retry, now: Time, config: &Config, rng: &mut ChaCha12Rng) -> Retry {
    let failures = wait.failures.saturating_add(1);
    let full = Backoff::new(config.base, config.max_wait).nth(failures);
    let jitter = 0.5 * (rng.next_u32() as f64 / u32::MAX as f64);
    let after = |wait: Duration| now + wait.mul_f64(1.0 - jitter);
    Retry { failures, until: after(full), isolated_until: after(full.min(config.isolated_wait)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> Multiaddr {
        format!("/ip4/127.0.0.1/tcp/{port}").parse().unwrap()
    }

    fn dialer(target: usize) -> Dialer {
        let config = Config { target, parallel: 2, ..Config::default() };
        Dialer::new(config, PeerId::random(), 1)
    }

    #[test]
    fn what_others_dial_in_vain_holds_nothing_up() {
        let (mut dialer, peer) = (dialer(3), PeerId::random());
        dialer.add_address(peer, address(1));
        for _ in 0..9 {
            dialer.on_dial_failed(Time::ZERO, peer);
        }
        assert_eq!(dialer.due(Time::ZERO), [Dial::Peer(peer, vec![address(1)])]);
    }

    #[test]
    fn a_site_without_the_internet_keeps_trying_its_seeds_though_it_has_peers_enough() {
        let (mut dialer, seed) = (dialer(1), PeerId::random());
        dialer.on_connected(PeerId::random());
        dialer.add_seed(address(1).with_p2p(seed).unwrap());
        assert_eq!(dialer.due(Time::ZERO), []);
        dialer.set_cut_off(true);
        let mut now = Time::ZERO;
        for _ in 0..20 {
            assert_eq!(dialer.due(now), [Dial::Peer(seed, vec![address(1)])]);
            dialer.on_dial_failed(now, seed);
            now = now + dialer.config.isolated_wait;
        }
    }

    #[test]
    fn a_lost_peer_is_dialed_again_without_waiting_for_a_dial_by_the_old_path() {
        let (mut dialer, peer) = (dialer(3), PeerId::random());
        dialer.add_address(peer, address(1));
        dialer.on_connected(peer);
        dialer.on_disconnected(peer);
        assert_eq!(dialer.due(Time::ZERO).len(), 1);
        dialer.abandon_dials();
        assert_eq!(dialer.due(Time::ZERO).len(), 1);
    }

    #[test]
    fn dials_up_to_the_target_and_no_more_at_once_than_allowed() {
        let mut dialer = dialer(3);
        let peers: Vec<PeerId> = (0..5).map(|_| PeerId::random()).collect();
        for (n, peer) in peers.iter().enumerate() {
            assert!(dialer.add_address(*peer, address(n as u16 + 1)));
        }
        let first = dialer.due(Time::ZERO);
        assert_eq!(first.len(), 2);
        assert_eq!(dialer.due(Time::ZERO), [], "two are on the way");
        for dial in first {
            let Dial::Peer(peer, _) = dial else { panic!("{dial:?}") };
            dialer.on_connected(peer);
        }
        assert_eq!(dialer.due(Time::ZERO).len(), 1, "the third fills the target");
    }

    #[test]
    fn who_is_wanted_is_dialed_beyond_the_target_and_not_given_up() {
        let mut dialer = dialer(1);
        let (admin, other) = (PeerId::random(), PeerId::random());
        dialer.on_connected(PeerId::random());
        dialer.add_address(other, address(1));
        dialer.add_address(admin, address(2));
        assert_eq!(dialer.due(Time::ZERO), [], "the target is reached");
        dialer.set_wanted([admin].into());
        let mut now = Time::ZERO;
        for _ in 0..20 {
            assert_eq!(dialer.due(now), [Dial::Peer(admin, vec![address(2)])]);
            dialer.on_dial_failed(now, admin);
            now = now + Duration::from_secs(60);
        }
        dialer.set_wanted(BTreeSet::new());
        assert_eq!(dialer.due(now), []);
    }

    #[test]
    fn failures_wait_longer_each_time_and_news_ends_the_wait() {
        let mut dialer = dialer(3);
        let peer = PeerId::random();
        dialer.on_connected(PeerId::random());
        dialer.add_address(peer, address(1));
        let (mut now, mut waits) = (Time::ZERO, Vec::new());
        for _ in 0..6 {
            assert_eq!(dialer.due(now).len(), 1);
            dialer.on_dial_failed(now, peer);
            let start = now;
            while dialer.candidates[&peer].backoff.until > now {
                now = now + Duration::from_millis(10);
            }
            waits.push(now.since(start));
        }
        assert!(waits[5] > waits[0] * 8, "{waits:?}");
        dialer.due(now);
        dialer.on_dial_failed(now, peer);
        assert_eq!(dialer.due(now), []);
        assert!(!dialer.add_address(peer, address(1)), "the same address is no news");
        assert_eq!(dialer.due(now), []);
        dialer.add_address(peer, address(2));
        assert_eq!(dialer.due(now), [Dial::Peer(peer, vec![address(2), address(1)])]);
    }

    #[test]
    fn one_that_was_connected_is_soon_back_when_nobody_else_is() {
        let mut dialer = dialer(3);
        let (here, other) = (PeerId::random(), PeerId::random());
        dialer.add_address(here, address(1));
        dialer.on_connected(here);
        dialer.on_disconnected(here);
        let mut now = Time::ZERO;
        for _ in 0..10 {
            assert!(matches!(dialer.due(now)[..], [Dial::Peer(peer, _)] if peer == here));
            dialer.on_dial_failed(now, here);
            assert_eq!(dialer.due(now), []);
            now = now + Duration::from_secs(5);
        }
        // The previously connected peer is dialed before a new candidate, although the new one has
        // no failures.
        dialer.config.parallel = 1;
        dialer.add_address(other, address(2));
        assert!(matches!(dialer.due(now)[..], [Dial::Peer(peer, _)] if peer == here));
        dialer.on_dial_failed(now, here);
        // With a peer connected, the full backoff applies.
        dialer.on_connected(other);
        now = now + Duration::from_secs(5);
        assert_eq!(dialer.due(now), []);
        dialer.reset_backoff();
        assert_eq!(dialer.due(now).len(), 1, "the network has changed");
    }

    #[test]
    fn one_that_is_left_alone_is_dialed_later_whatever_is_heard() {
        let mut dialer = dialer(3);
        let peer = PeerId::random();
        let later = Time::ZERO + Duration::from_secs(3);
        dialer.defer(peer, later);
        dialer.add_address(peer, address(1));
        assert_eq!(dialer.due(Time::ZERO), []);
        assert_eq!(dialer.due(later), [Dial::Peer(peer, vec![address(1)])]);
    }

    #[test]
    fn seeds_without_a_peer_id_are_dialed_until_they_answer() {
        let mut dialer = dialer(3);
        dialer.add_seed(address(7));
        assert_eq!(dialer.due(Time::ZERO), [Dial::Address(address(7))]);
        let later = Time::from_millis(3_600_000);
        assert_eq!(dialer.due(later), [Dial::Address(address(7))]);
        dialer.on_connected(PeerId::random());
        assert_eq!(dialer.due(later + Duration::from_secs(60)), [Dial::Address(address(7))]);
        let peer = PeerId::random();
        let later = later + Duration::from_secs(3600);
        dialer.on_dial_succeeded(&address(7), peer);
        dialer.on_connected(peer);
        assert_eq!(dialer.due(later), []);
        dialer.on_disconnected(peer);
        assert_eq!(dialer.due(later), [Dial::Address(address(7))], "the mesh may have split");
    }

    #[test]
    fn a_name_replaces_only_its_own_seeds() {
        let mut dialer = dialer(3);
        let name: Multiaddr = "/dnsaddr/example.org".parse().unwrap();
        dialer.add_seed(address(1));
        dialer.on_resolved(name.clone(), [1, 2, 3].map(address).into());
        dialer.on_resolved(name.clone(), [3, 4].map(address).into());
        dialer.on_resolved(name, Vec::new());
        assert_eq!(dialer.due(Time::ZERO), [1, 3, 4].map(address).map(Dial::Address));
    }

    #[test]
    fn the_table_is_bounded_and_keeps_seeds() {
        let mut dialer = dialer(0);
        let seed = PeerId::random();
        dialer.add_seed(address(1).with(libp2p::multiaddr::Protocol::P2p(seed)));
        for n in 0..MAX_CANDIDATES + 100 {
            dialer.add_address(PeerId::random(), address((n % 60_000) as u16 + 1));
        }
        assert_eq!(dialer.candidates.len(), MAX_CANDIDATES);
        assert!(dialer.candidates.contains_key(&seed));
        for port in 1..100 {
            dialer.add_address(seed, address(port));
        }
        assert_eq!(dialer.addresses(&seed).len(), MAX_ADDRESSES + 1);
        assert!(dialer.addresses(&seed).contains(&address(1)), "the one that it was given with");
    }

    #[test]
    fn the_banned_and_oneself_are_not_dialed() {
        let mut dialer = dialer(3);
        let (local, peer) = (dialer.local, PeerId::random());
        assert!(!dialer.add_address(local, address(1)));
        dialer.add_address(peer, address(1));
        dialer.ban(peer);
        assert_eq!(dialer.due(Time::ZERO), []);
        dialer.unban(&peer);
        assert_eq!(dialer.due(Time::ZERO).len(), 1);
    }
}
