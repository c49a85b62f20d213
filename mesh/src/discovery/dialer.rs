//! The dialer: whom to dial, and when.
//!
//! Rules:
//!
//! 1. While fewer than `target` peers are connected, candidates are dialed, at most `parallel` at
//!    a time, those that failed least first, ties at random.
//! 2. A candidate that fails waits: `base · 2^failures`, at most `max_wait`, with a jitter of a
//!    half, so that nodes that fell together don't rise together. While nobody is connected it
//!    waits `alone` at most, and those that were connected come first: their path may be back.
//! 3. Seeds are never forgotten, nor the addresses that they were given with. While nobody is
//!    connected, or only neighbours of a site that has lost the Internet, seeds are wanted and wait
//!    `alone` at most. One without a peer id is dialed then, and until it has answered once.
//! 4. One that is left alone isn't dialed for so long, whatever is heard of it.
//! 5. Those that are wanted are dialed though the target is reached, and aren't given up.
//! 6. The table is bounded; over the bound the candidate with the most failures is forgotten.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::Time;
use libp2p::{Multiaddr, PeerId};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

const MAX_CANDIDATES: usize = 4096;
const MAX_ADDRESSES: usize = 8;

#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) target: usize,
    pub(crate) parallel: usize,
    pub(crate) base: Duration,
    pub(crate) max_wait: Duration,
    pub(crate) alone: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            target: 16,
            parallel: 8,
            base: Duration::from_millis(500),
            max_wait: Duration::from_secs(60),
            alone: Duration::from_secs(5),
        }
    }
}

/// What to dial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Dial {
    Peer(PeerId, Vec<Multiaddr>),
    /// A seed of which only the address is known.
    Address(Multiaddr),
}

#[derive(Debug)]
pub(crate) struct Dialer {
    config: Config,
    local: PeerId,
    rng: ChaCha12Rng,
    candidates: BTreeMap<PeerId, Candidate>,
    seeds: BTreeMap<Multiaddr, Wait>,
    /// Those of `seeds` that have answered.
    reached: BTreeSet<Multiaddr>,
    connected: BTreeSet<PeerId>,
    dialing: BTreeSet<PeerId>,
    banned: BTreeSet<PeerId>,
    wanted: BTreeSet<PeerId>,
    is_cut_off: bool,
}

#[derive(Debug, Default)]
struct Candidate {
    addresses: Vec<Multiaddr>,
    wait: Wait,
    /// Those of its addresses that it has as a seed, the newest first.
    seeded: Vec<Multiaddr>,
    left_alone: Time,
    /// Whether it was connected.
    was_here: bool,
    /// Who answered in its place last.
    stranger: Option<PeerId>,
}

impl Candidate {
    fn is_seed(&self) -> bool {
        !self.seeded.is_empty()
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Wait {
    failures: u32,
    until: Time,
    /// Until when it waits while nobody is connected.
    alone: Time,
}

impl Wait {
    fn is_over(&self, now: Time, is_alone: bool) -> bool {
        self.until <= now || (is_alone && self.alone <= now)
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
            reached: BTreeSet::new(),
            connected: BTreeSet::new(),
            dialing: BTreeSet::new(),
            banned: BTreeSet::new(),
            wanted: BTreeSet::new(),
            is_cut_off: false,
        }
    }

    /// A seed: never forgotten.
    pub(crate) fn seed(&mut self, address: Multiaddr) {
        let (bare, peer) = super::split_peer(address);
        match peer {
            Some(peer) => {
                self.found(peer, bare.clone());
                if let Some(candidate) = self.candidates.get_mut(&peer) {
                    candidate.seeded.retain(|seeded| *seeded != bare);
                    candidate.seeded.insert(0, bare);
                    candidate.seeded.truncate(MAX_ADDRESSES);
                }
            }
            None => {
                self.seeds.entry(bare).or_default();
            }
        }
    }

    /// Some source says that this peer may be there. Whether it was news.
    pub(crate) fn found(&mut self, peer: PeerId, address: Multiaddr) -> bool {
        if peer == self.local {
            return false;
        }
        if !self.candidates.contains_key(&peer) && self.candidates.len() >= MAX_CANDIDATES {
            self.forget_one();
        }
        let candidate = self.candidates.entry(peer).or_default();
        if candidate.addresses.contains(&address) {
            return false;
        }
        // News is worth a try at once, and the newest address is the likeliest.
        candidate.wait = Wait::default();
        candidate.addresses.insert(0, address);
        let mut others = 0..MAX_ADDRESSES;
        candidate.addresses.retain(|it| candidate.seeded.contains(it) || others.next().is_some());
        true
    }

    pub(crate) fn addresses(&self, peer: &PeerId) -> &[Multiaddr] {
        self.candidates.get(peer).map_or(&[], |candidate| &candidate.addresses)
    }

    /// Whether the node may have sent to a peer lately, also in its last life and to punch a hole.
    /// It hasn't if it never heard of the peer, or knows nobody who could have been their relay.
    pub(crate) fn may_have_dialed(&self, peer: &PeerId) -> bool {
        let mut known = self.candidates.values().flat_map(|candidate| &candidate.addresses);
        self.candidates.contains_key(peer) && known.any(|address| !super::is_relayed(address))
    }

    /// A dial of this address has succeeded.
    pub(crate) fn reached(&mut self, address: &Multiaddr) {
        let bare = super::split_peer(address.clone()).0;
        if self.seeds.contains_key(&bare) {
            self.reached.insert(bare);
        }
    }

    /// Whether nobody is connected who leads to the rest of the mesh.
    pub(crate) fn needs_seeds(&self) -> bool {
        self.connected.is_empty() || self.is_cut_off
    }

    pub(crate) fn connected(&mut self, peer: PeerId) {
        self.dialing.remove(&peer);
        self.connected.insert(peer);
        if let Some(candidate) = self.candidates.get_mut(&peer) {
            candidate.wait = Wait::default();
            candidate.was_here = true;
        }
    }

    /// This node's network has changed: what failed may be possible now.
    pub(crate) fn try_again(&mut self) {
        let waits = self.candidates.values_mut().map(|candidate| &mut candidate.wait);
        for wait in waits.chain(self.seeds.values_mut()) {
            *wait = Wait::default();
        }
    }

    /// Like [`try_again`](Self::try_again), also for lost peers whose dials haven't failed yet.
    pub(crate) fn abandon_dials(&mut self) {
        self.dialing.retain(|peer| !self.candidates.get(peer).is_some_and(|it| it.was_here));
        self.try_again();
    }

    pub(crate) fn disconnected(&mut self, peer: PeerId) {
        self.connected.remove(&peer);
    }

    /// A dial has failed. Others than the dialer dial, too, by addresses that it may not have: they
    /// don't hold up its own.
    pub(crate) fn failed(&mut self, now: Time, peer: PeerId) {
        if !self.dialing.remove(&peer) {
            return;
        }
        let Some(candidate) = self.candidates.get_mut(&peer) else { return };
        let wait = back_off(candidate.wait, now, &self.config, &mut self.rng);
        candidate.wait = wait;
        // What was never reached, and nobody vouches for any more, is dropped in time.
        let is_wanted = self.connected.contains(&peer) || self.wanted.contains(&peer);
        if wait.failures > 16 && !candidate.is_seed() && !is_wanted {
            self.candidates.remove(&peer);
        }
    }

    /// Another node answers where this peer was. Whether that is news of a seed.
    pub(crate) fn answered(&mut self, peer: &PeerId, stranger: PeerId) -> bool {
        let seed = self.candidates.get_mut(peer).filter(|candidate| candidate.is_seed());
        seed.is_some_and(|seed| seed.stranger.replace(stranger) != Some(stranger))
    }

    /// Doesn't dial this peer before then: it's for the other side to connect.
    pub(crate) fn leave_alone(&mut self, peer: PeerId, until: Time) {
        if self.candidates.len() < MAX_CANDIDATES || self.candidates.contains_key(&peer) {
            self.candidates.entry(peer).or_default().left_alone = until;
        }
    }

    /// From now on these are needed, and no others.
    pub(crate) fn want(&mut self, peers: BTreeSet<PeerId>) {
        self.wanted = peers;
    }

    /// Tells whether the node belongs on the Internet, and reaches nobody there.
    pub(crate) fn set_cut_off(&mut self, is_cut_off: bool) {
        self.is_cut_off = is_cut_off;
    }

    pub(crate) fn ban(&mut self, peer: PeerId) {
        self.banned.insert(peer);
    }

    pub(crate) fn pardon(&mut self, peer: &PeerId) {
        self.banned.remove(peer);
    }

    /// A seed by address alone turned out to be this node itself.
    pub(crate) fn is_self(&mut self, address: &Multiaddr) {
        self.seeds.remove(&super::split_peer(address.clone()).0);
    }

    /// What to dial now.
    pub(crate) fn due(&mut self, now: Time) -> Vec<Dial> {
        let mut dials = Vec::new();
        let busy = self.connected.len() + self.dialing.len();
        let room = self.config.target.saturating_sub(busy);
        let free = self.config.parallel.saturating_sub(self.dialing.len());
        let is_alone = self.connected.is_empty();
        let needs_seeds = self.needs_seeds();
        let mut ready: Vec<(bool, bool, u32, u64, PeerId)> = Vec::new();
        for (peer, candidate) in &self.candidates {
            let idle = !self.connected.contains(peer) && !self.dialing.contains(peer);
            let allowed = !self.banned.contains(peer) && !candidate.addresses.is_empty();
            let is_needed = needs_seeds && candidate.is_seed();
            let is_due =
                candidate.left_alone <= now && candidate.wait.is_over(now, is_alone || is_needed);
            if idle && allowed && is_due {
                let unwanted = !is_needed && !self.wanted.contains(peer);
                let comes_later = is_alone && !candidate.was_here;
                let draw = self.rng.next_u64();
                ready.push((unwanted, comes_later, candidate.wait.failures, draw, *peer));
            }
        }
        ready.sort_unstable();
        let wanted = ready.iter().filter(|(unwanted, ..)| !unwanted).count();
        for (.., peer) in ready.into_iter().take(room.max(wanted).min(free)) {
            self.dialing.insert(peer);
            dials.push(Dial::Peer(peer, self.candidates[&peer].addresses.clone()));
        }
        for (address, wait) in &mut self.seeds {
            if (needs_seeds || !self.reached.contains(address)) && wait.is_over(now, needs_seeds) {
                *wait = back_off(*wait, now, &self.config, &mut self.rng);
                dials.push(Dial::Address(address.clone()));
            }
        }
        dials
    }

    fn forget_one(&mut self) {
        let rank = |(peer, candidate): &(&PeerId, &Candidate)| {
            (!candidate.is_seed() && !self.connected.contains(peer), candidate.wait.failures)
        };
        let worst = self.candidates.iter().max_by_key(rank);
        if let Some(peer) = worst.map(|(peer, _)| *peer) {
            self.candidates.remove(&peer);
        }
    }
}

fn back_off(wait: Wait, now: Time, config: &Config, rng: &mut ChaCha12Rng) -> Wait {
    let failures = wait.failures.saturating_add(1);
    let full = config.base.saturating_mul(1 << failures.min(16)).min(config.max_wait);
    let jitter = 0.5 * (rng.next_u32() as f64 / u32::MAX as f64);
    let after = |wait: Duration| now + wait.mul_f64(1.0 - jitter);
    Wait { failures, until: after(full), alone: after(full.min(config.alone)) }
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
        dialer.found(peer, address(1));
        for _ in 0..9 {
            dialer.failed(Time::ZERO, peer);
        }
        assert_eq!(dialer.due(Time::ZERO), [Dial::Peer(peer, vec![address(1)])]);
    }

    #[test]
    fn a_site_without_the_internet_keeps_trying_its_seeds_though_it_has_peers_enough() {
        let (mut dialer, seed) = (dialer(1), PeerId::random());
        dialer.connected(PeerId::random());
        dialer.seed(address(1).with_p2p(seed).unwrap());
        assert_eq!(dialer.due(Time::ZERO), []);
        dialer.set_cut_off(true);
        let mut now = Time::ZERO;
        for _ in 0..20 {
            assert_eq!(dialer.due(now), [Dial::Peer(seed, vec![address(1)])]);
            dialer.failed(now, seed);
            now = now + dialer.config.alone;
        }
    }

    #[test]
    fn a_lost_peer_is_dialed_again_without_waiting_for_a_dial_by_the_old_path() {
        let (mut dialer, peer) = (dialer(3), PeerId::random());
        dialer.found(peer, address(1));
        dialer.connected(peer);
        dialer.disconnected(peer);
        assert_eq!(dialer.due(Time::ZERO).len(), 1);
        dialer.abandon_dials();
        assert_eq!(dialer.due(Time::ZERO).len(), 1);
    }

    #[test]
    fn dials_up_to_the_target_and_no_more_at_once_than_allowed() {
        let mut dialer = dialer(3);
        let peers: Vec<PeerId> = (0..5).map(|_| PeerId::random()).collect();
        for (n, peer) in peers.iter().enumerate() {
            assert!(dialer.found(*peer, address(n as u16 + 1)));
        }
        let first = dialer.due(Time::ZERO);
        assert_eq!(first.len(), 2);
        assert_eq!(dialer.due(Time::ZERO), [], "two are on the way");
        for dial in first {
            let Dial::Peer(peer, _) = dial else { panic!("{dial:?}") };
            dialer.connected(peer);
        }
        assert_eq!(dialer.due(Time::ZERO).len(), 1, "the third fills the target");
    }

    #[test]
    fn who_is_wanted_is_dialed_beyond_the_target_and_not_given_up() {
        let mut dialer = dialer(1);
        let (admin, other) = (PeerId::random(), PeerId::random());
        dialer.connected(PeerId::random());
        dialer.found(other, address(1));
        dialer.found(admin, address(2));
        assert_eq!(dialer.due(Time::ZERO), [], "the target is reached");
        dialer.want([admin].into());
        let mut now = Time::ZERO;
        for _ in 0..20 {
            assert_eq!(dialer.due(now), [Dial::Peer(admin, vec![address(2)])]);
            dialer.failed(now, admin);
            now = now + Duration::from_secs(60);
        }
        dialer.want(BTreeSet::new());
        assert_eq!(dialer.due(now), []);
    }

    #[test]
    fn failures_wait_longer_each_time_and_news_ends_the_wait() {
        let mut dialer = dialer(3);
        let peer = PeerId::random();
        dialer.connected(PeerId::random());
        dialer.found(peer, address(1));
        let (mut now, mut waits) = (Time::ZERO, Vec::new());
        for _ in 0..6 {
            assert_eq!(dialer.due(now).len(), 1);
            dialer.failed(now, peer);
            let start = now;
            while dialer.candidates[&peer].wait.until > now {
                now = now + Duration::from_millis(10);
            }
            waits.push(now.since(start));
        }
        assert!(waits[5] > waits[0] * 8, "{waits:?}");
        dialer.due(now);
        dialer.failed(now, peer);
        assert_eq!(dialer.due(now), []);
        assert!(!dialer.found(peer, address(1)), "the same address is no news");
        assert_eq!(dialer.due(now), []);
        dialer.found(peer, address(2));
        assert_eq!(dialer.due(now), [Dial::Peer(peer, vec![address(2), address(1)])]);
    }

    #[test]
    fn one_that_was_connected_is_soon_back_when_nobody_else_is() {
        let mut dialer = dialer(3);
        let (here, other) = (PeerId::random(), PeerId::random());
        dialer.found(here, address(1));
        dialer.connected(here);
        dialer.disconnected(here);
        let mut now = Time::ZERO;
        for _ in 0..10 {
            assert!(matches!(dialer.due(now)[..], [Dial::Peer(peer, _)] if peer == here));
            dialer.failed(now, here);
            assert_eq!(dialer.due(now), []);
            now = now + Duration::from_secs(5);
        }
        // Another comes after it, though it never failed.
        dialer.config.parallel = 1;
        dialer.found(other, address(2));
        assert!(matches!(dialer.due(now)[..], [Dial::Peer(peer, _)] if peer == here));
        dialer.failed(now, here);
        // With somebody connected there is time.
        dialer.connected(other);
        now = now + Duration::from_secs(5);
        assert_eq!(dialer.due(now), []);
        dialer.try_again();
        assert_eq!(dialer.due(now).len(), 1, "the network has changed");
    }

    #[test]
    fn one_that_is_left_alone_is_dialed_later_whatever_is_heard() {
        let mut dialer = dialer(3);
        let peer = PeerId::random();
        let later = Time::ZERO + Duration::from_secs(3);
        dialer.leave_alone(peer, later);
        dialer.found(peer, address(1));
        assert_eq!(dialer.due(Time::ZERO), []);
        assert_eq!(dialer.due(later), [Dial::Peer(peer, vec![address(1)])]);
    }

    #[test]
    fn seeds_without_a_peer_id_are_dialed_until_they_answer() {
        let mut dialer = dialer(3);
        dialer.seed(address(7));
        assert_eq!(dialer.due(Time::ZERO), [Dial::Address(address(7))]);
        let later = Time::from_millis(3_600_000);
        assert_eq!(dialer.due(later), [Dial::Address(address(7))]);
        dialer.connected(PeerId::random());
        assert_eq!(dialer.due(later + Duration::from_secs(60)), [Dial::Address(address(7))]);
        dialer.reached(&address(7));
        assert_eq!(dialer.due(later + Duration::from_secs(3600)), []);
    }

    #[test]
    fn the_table_is_bounded_and_keeps_seeds() {
        let mut dialer = dialer(0);
        let seed = PeerId::random();
        dialer.seed(address(1).with(libp2p::multiaddr::Protocol::P2p(seed)));
        for n in 0..MAX_CANDIDATES + 100 {
            dialer.found(PeerId::random(), address((n % 60_000) as u16 + 1));
        }
        assert_eq!(dialer.candidates.len(), MAX_CANDIDATES);
        assert!(dialer.candidates.contains_key(&seed));
        for port in 1..100 {
            dialer.found(seed, address(port));
        }
        assert_eq!(dialer.addresses(&seed).len(), MAX_ADDRESSES + 1);
        assert!(dialer.addresses(&seed).contains(&address(1)), "the one that it was given with");
    }

    #[test]
    fn the_banned_and_oneself_are_not_dialed() {
        let mut dialer = dialer(3);
        let (local, peer) = (dialer.local, PeerId::random());
        assert!(!dialer.found(local, address(1)));
        dialer.found(peer, address(1));
        dialer.ban(peer);
        assert_eq!(dialer.due(Time::ZERO), []);
        dialer.pardon(&peer);
        assert_eq!(dialer.due(Time::ZERO).len(), 1);
    }
}
