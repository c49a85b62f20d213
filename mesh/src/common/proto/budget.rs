//! The budget: per-peer rate limits, and bans for misbehaviour.
//!
//! Rules:
//!
//! 1. Each peer has two token buckets per channel (gossip, link): messages and bytes. Excess
//!    traffic is dropped unread and counted. It is not a fault, since honest peers also burst.
//! 2. Each fault adds penalty points: the more likely it is to be malicious, the more points.
//!    Points decay linearly to zero over the duration `forgiveness`. At `max_points` the peer is
//!    disconnected and banned for the duration `ban`.
//! 3. The table is bounded. The least recently seen peer with neither points nor a ban is evicted
//!    first, then the peer with the fewest points.
//!
//! This complements gossipsub's peer scores (gossipsub 1.1, section "Peer Scoring"). They rate how
//! well a peer gossips, and prune bad peers from the mesh. The budget rates the content that a peer
//! sends, and bans bad peers.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    time::Duration,
};

use aether_core::{Protocol, PublicKey, Time};

use super::rate::TokenBucket;

/// A protocol violation by a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Fault {
    /// Sent bytes that don't decode as an envelope or frame.
    Malformed,
    /// Sent an envelope whose signature is not its author's.
    Forged,
    /// Sent a message over the size limit.
    Oversized,
}

impl Fault {
    /// Every fault, for tables and metrics.
    pub const ALL: [Self; 3] = [Self::Malformed, Self::Forged, Self::Oversized];

    /// Returns the fault's name as used in metrics and logs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::Forged => "forged",
            Self::Oversized => "oversized",
        }
    }

    const fn points(self) -> f64 {
        match self {
            Self::Malformed | Self::Forged | Self::Oversized => 10.0,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The channel on which a message arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    /// Gossiped envelopes.
    Gossip,
    /// Frames on the link.
    Link,
}

/// The rate limit for one peer on one channel.
#[derive(Clone, Copy, Debug)]
pub struct Rate {
    /// Messages per second.
    pub messages: u32,
    /// Bytes per second.
    pub bytes: u32,
    /// Burst size, in seconds of traffic at this rate.
    pub burst: f64,
}

/// Budget configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// Rate limit for the envelopes that one neighbour forwards.
    pub gossip: Rate,
    /// Rate limit for the frames that one neighbour sends.
    pub link: Rate,
    /// The number of penalty points at which a peer is banned.
    pub max_points: f64,
    /// Time for `max_points` to decay to zero.
    pub forgiveness: Duration,
    /// Duration of a ban.
    pub ban: Duration,
    /// Maximum peers tracked.
    pub max_peers: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            gossip: Rate { messages: 10_000, bytes: 128 * 1024 * 1024, burst: 4.0 },
            link: Rate { messages: 1000, bytes: 32 * 1024 * 1024, burst: 4.0 },
            max_points: 100.0,
            forgiveness: Duration::from_secs(600),
            ban: Duration::from_secs(300),
            max_peers: 4096,
        }
    }
}

/// An input to the budget.
#[derive(Clone, Copy, Debug)]
pub enum Input {
    /// A peer misbehaved.
    Fault {
        /// The peer.
        peer: PublicKey,
        /// The violation.
        fault: Fault,
    },
    /// The requested deadline has passed.
    Timeout,
}

/// An action that the budget requests from the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Close every connection to this peer and refuse new ones until [`Output::Pardon`].
    Ban {
        /// The peer.
        peer: PublicKey,
        /// Its last fault.
        fault: Fault,
    },
    /// Lift the ban on this peer.
    Pardon {
        /// The peer.
        peer: PublicKey,
    },
}

/// The state machine for rate limits and bans. See the [module](self).
#[derive(Debug)]
pub struct Budget {
    config: Config,
    peers: BTreeMap<PublicKey, Account>,
    now: Time,
    outputs: VecDeque<Output>,
}

#[derive(Debug)]
struct Account {
    gossip: Allowance,
    link: Allowance,
    points: f64,
    seen: Time,
    banned_until: Option<Time>,
}

/// What a peer may still send on one channel.
#[derive(Debug)]
struct Allowance {
    messages: TokenBucket,
    bytes: TokenBucket,
}

impl Allowance {
    fn full(rate: &Rate, now: Time) -> Self {
        let full = |per_second| TokenBucket::full(f64::from(per_second) * rate.burst, now);
        Self { messages: full(rate.messages), bytes: full(rate.bytes) }
    }

    fn take(&mut self, rate: &Rate, now: Time, bytes: usize) -> bool {
        let refill = |bucket: &mut TokenBucket, per_second| {
            bucket.refill(now, f64::from(per_second), f64::from(per_second) * rate.burst)
        };
        let fits = refill(&mut self.messages, rate.messages) >= 1.0
            && refill(&mut self.bytes, rate.bytes) >= bytes as f64;
        if fits {
            self.messages.tokens -= 1.0;
            self.bytes.tokens -= bytes as f64;
        }
        fits
    }
}

impl Budget {
    /// Creates an empty budget.
    pub fn new(config: Config) -> Self {
        Self { config, peers: BTreeMap::new(), now: Time::ZERO, outputs: VecDeque::new() }
    }

    /// Charges a message of `bytes` to the peer's budget. Returns false if it doesn't fit.
    pub fn admit(&mut self, now: Time, peer: PublicKey, channel: Channel, bytes: usize) -> bool {
        self.now = self.now.max(now);
        let now = self.now;
        let rate = match channel {
            Channel::Gossip => self.config.gossip,
            Channel::Link => self.config.link,
        };
        let account = self.account(peer);
        let bucket = match channel {
            Channel::Gossip => &mut account.gossip,
            Channel::Link => &mut account.link,
        };
        bucket.take(&rate, now, bytes)
    }

    /// Whether the peer is currently banned.
    pub fn is_banned(&self, peer: &PublicKey) -> bool {
        self.peers.get(peer).is_some_and(|account| account.banned_until.is_some())
    }

    /// Returns the number of tracked peers.
    pub fn len(&self) -> usize {
        self.peers.len()
    }

    /// Whether no peers are tracked.
    pub fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    fn account(&mut self, peer: PublicKey) -> &mut Account {
        if !self.peers.contains_key(&peer) && self.peers.len() >= self.config.max_peers {
            self.evict_one();
        }
        let now = self.now;
        let config = &self.config;
        let account = self.peers.entry(peer).or_insert_with(|| Account {
            gossip: Allowance::full(&config.gossip, now),
            link: Allowance::full(&config.link, now),
            points: 0.0,
            seen: now,
            banned_until: None,
        });
        let passed = now.since(account.seen).as_secs_f64() / config.forgiveness.as_secs_f64();
        account.points = (account.points - passed * config.max_points).max(0.0);
        account.seen = now;
        account
    }

    fn evict_one(&mut self) {
        let rank = |account: &Account| {
            let points = (account.points * 1000.0) as u64;
            (account.banned_until.is_some(), points, account.seen)
        };
        let least = self.peers.iter().min_by_key(|(_, account)| rank(account));
        if let Some(peer) = least.map(|(peer, _)| *peer)
            && let Some(account) = self.peers.remove(&peer)
            && account.banned_until.is_some()
        {
            self.outputs.push_back(Output::Pardon { peer });
        }
    }

    fn on_fault(&mut self, peer: PublicKey, fault: Fault) {
        let (max_points, until) = (self.config.max_points, self.now + self.config.ban);
        let account = self.account(peer);
        account.points += fault.points();
        if account.points >= max_points && account.banned_until.is_none() {
            account.banned_until = Some(until);
            self.outputs.push_back(Output::Ban { peer, fault });
        }
    }

    fn expire_bans(&mut self) {
        for (peer, account) in &mut self.peers {
            if account.banned_until.is_some_and(|until| self.now >= until) {
                account.banned_until = None;
                account.points = 0.0;
                self.outputs.push_back(Output::Pardon { peer: *peer });
            }
        }
    }
}

impl Protocol for Budget {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        match input {
            Input::Fault { peer, fault } => self.on_fault(peer, fault),
            Input::Timeout => self.expire_bans(),
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.peers.values().filter_map(|account| account.banned_until).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(n: u8) -> PublicKey {
        PublicKey::from_bytes([n; 32])
    }

    fn config() -> Config {
        Config {
            gossip: Rate { messages: 10, bytes: 1000, burst: 2.0 },
            link: Rate { messages: 1, bytes: 1000, burst: 1.0 },
            max_peers: 3,
            ..Config::default()
        }
    }

    fn outputs(budget: &mut Budget) -> Vec<Output> {
        std::iter::from_fn(|| budget.poll_output()).collect()
    }

    #[test]
    fn messages_are_limited_and_refill_with_time() {
        let mut budget = Budget::new(config());
        let admit = |budget: &mut Budget, ms| {
            (0..100)
                .filter(|_| budget.admit(Time::from_millis(ms), peer(1), Channel::Gossip, 1))
                .count()
        };
        assert_eq!(admit(&mut budget, 0), 20);
        assert_eq!(admit(&mut budget, 500), 5);
        assert_eq!(admit(&mut budget, 60_000), 20, "no more than the burst is saved up");
    }

    #[test]
    fn bytes_are_limited_by_themselves() {
        let mut budget = Budget::new(config());
        assert!(budget.admit(Time::ZERO, peer(1), Channel::Gossip, 1500));
        assert!(!budget.admit(Time::ZERO, peer(1), Channel::Gossip, 501));
        assert!(budget.admit(Time::ZERO, peer(1), Channel::Gossip, 500));
    }

    #[test]
    fn peers_and_channels_do_not_share() {
        let mut budget = Budget::new(config());
        assert!(budget.admit(Time::ZERO, peer(1), Channel::Link, 1));
        assert!(!budget.admit(Time::ZERO, peer(1), Channel::Link, 1));
        assert!(budget.admit(Time::ZERO, peer(1), Channel::Gossip, 1));
        assert!(budget.admit(Time::ZERO, peer(2), Channel::Link, 1));
    }

    #[test]
    fn enough_faults_ban_once_and_a_ban_ends() {
        let mut budget = Budget::new(config());
        let fault = Input::Fault { peer: peer(1), fault: Fault::Forged };
        for _ in 0..9 {
            budget.handle(Time::ZERO, fault);
        }
        assert_eq!(outputs(&mut budget), []);
        budget.handle(Time::ZERO, fault);
        budget.handle(Time::ZERO, fault);
        assert_eq!(outputs(&mut budget), [Output::Ban { peer: peer(1), fault: Fault::Forged }]);
        assert!(budget.is_banned(&peer(1)));
        let end = budget.poll_timeout().unwrap();
        assert_eq!(end, Time::from_millis(300_000));
        budget.handle(end, Input::Timeout);
        assert_eq!(outputs(&mut budget), [Output::Pardon { peer: peer(1) }]);
        assert!(!budget.is_banned(&peer(1)));
    }

    #[test]
    fn points_fade() {
        let mut budget = Budget::new(config());
        for minute in 0..100 {
            let now = Time::from_millis(minute * 60_000);
            budget.handle(now, Input::Fault { peer: peer(1), fault: Fault::Malformed });
        }
        assert_eq!(outputs(&mut budget), [], "one mistake a minute is forgiven for ever");
    }

    #[test]
    fn the_table_is_bounded_and_forgets_the_harmless_first() {
        let mut budget = Budget::new(config());
        for _ in 0..10 {
            budget.handle(Time::ZERO, Input::Fault { peer: peer(1), fault: Fault::Forged });
        }
        budget.handle(Time::ZERO, Input::Fault { peer: peer(2), fault: Fault::Forged });
        for n in 3..200 {
            budget.admit(Time::from_millis(n.into()), peer(n), Channel::Gossip, 1);
        }
        assert_eq!(budget.len(), 3);
        assert!(budget.is_banned(&peer(1)));
        assert!(budget.peers.contains_key(&peer(2)));
    }
}
