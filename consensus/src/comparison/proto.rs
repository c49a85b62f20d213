//! Comparing a member with its peers.
//!
//! A link proves nothing: the peer may have halted, or have another state. So members send each
//! other a [`Report`] every [`REPORT_INTERVAL`]. A [`Comparison`] keeps the latest ones, and
//! decides from them whether its member is current, whether its state is disputed, and what time
//! it is. [`Admission`] decides when a member without memory may vote, and [`TrustedTime`] keeps a
//! jump of the clock out of blocks.
//!
//! Reports are not signed. A decision about the member itself therefore rests on validators with
//! more stake than may be faulty.

mod admission;
mod concerns;
mod report;
mod time;

use std::{collections::BTreeMap, time::Duration};

use aether_core::{Hash, PublicKey, Time};
use aether_light::Validators;

pub use self::{
    admission::{Admission, Origin},
    concerns::Concern,
    report::{Activity, Halt, Report},
};
pub use crate::clocks::proto::{MAX_CLOCK_DRIFT, MAX_TIME_JUMP, TrustedTime};
use crate::{
    clocks::proto::{PeerClock, value_above_weight},
    simplex::proto::record::Nonce,
};

/// The interval between a member's reports. It also reports when its [`Activity`] changes.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// A peer that hasn't reported for this long hangs, or is cut off.
const MAX_SILENCE: Duration = Duration::from_secs(15);
/// A member is current while it lags by no more than this time. It may lack [`MAX_LAG_BLOCKS`], or
/// all since the previous reports: a fast group makes many while they cross a slow link.
const MAX_LAG: Duration = Duration::from_secs(5);
const MAX_LAG_BLOCKS: u64 = 128;

/// What is known of a peer that reports.
#[derive(Debug)]
struct Reporter {
    report: Report,
    received: Time,
    /// The height in its previous report, if that was recent, and else in this one.
    previous_height: u64,
    /// Since when the peer has had its current activity.
    active_since: Time,
    is_linked: bool,
    is_compared: bool,
    /// The height of the last comparison, if the peer had another block or state there.
    differs_at: Option<u64>,
    clock: PeerClock,
    previous_run: Option<Nonce>,
    /// When its current run was first heard.
    run_since: Time,
    /// When another validator last told of a different run.
    other_run_at: Option<Time>,
    /// When two runs were last seen at the same time.
    seen_twice: Option<Time>,
}

impl Reporter {
    fn is_heard(&self, now: Time) -> bool {
        self.is_linked && now.since(self.received) < MAX_SILENCE
    }
}

/// The latest reports of the validators and of the linked followers.
#[derive(Debug)]
pub struct Comparison {
    me: PublicKey,
    validators: Validators,
    peers: BTreeMap<PublicKey, Reporter>,
    /// When this member last had all blocks that the validators reported.
    current_at: Option<Time>,
    block_time: u64,
}

impl Comparison {
    /// Creates the comparison of the member `me`, which has heard nobody yet.
    pub const fn new(me: PublicKey, validators: Validators) -> Self {
        Self { me, validators, peers: BTreeMap::new(), current_at: None, block_time: 0 }
    }

    /// Enters an epoch with these validators.
    pub fn set_validators(&mut self, validators: Validators) {
        self.validators = validators;
    }

    /// Notes a peer's report.
    pub fn on_report(&mut self, now: Time, from: PublicKey, report: Report) {
        let clock = PeerClock::new(now, report.clock);
        let peer = self.peers.entry(from).or_insert(Reporter {
            report,
            received: now,
            previous_height: report.height,
            active_since: now,
            is_linked: true,
            is_compared: false,
            differs_at: None,
            clock,
            previous_run: None,
            run_since: now,
            other_run_at: None,
            seen_twice: None,
        });
        let is_same_run = peer.report.run == report.run;
        if !is_same_run {
            if peer.previous_run == Some(report.run) {
                peer.seen_twice = Some(now);
            }
            peer.previous_run = Some(peer.report.run);
            peer.run_since = now;
            peer.clock = clock;
        }
        // This run goes on, and is too old for anybody to still count an earlier one as heard.
        if peer.other_run_at.take().is_some_and(|at| at > peer.run_since + MAX_SILENCE) {
            peer.seen_twice = Some(now);
        }
        if !is_same_run || peer.report.activity != report.activity {
            peer.active_since = now;
        }
        peer.clock.update(now, report.clock);
        let is_recent = peer.is_linked && now.since(peer.received) <= MAX_LAG;
        peer.previous_height = if is_recent { peer.report.height } else { report.height };
        peer.report = report;
        peer.received = now;
        peer.is_linked = true;
        peer.is_compared = false;
        if let Some((key, run)) = report.sighting.filter(|_| self.validators.index(&from).is_some())
            && let Some(seen) = self.peers.get_mut(&key)
        {
            seen.other_run_at = (seen.report.run != run).then_some(now).or(seen.other_run_at);
        }
    }

    /// Returns the [sighting](Report::sighting) whose turn it is.
    pub fn sighting(&self, now: Time, turn: usize) -> Option<(PublicKey, Nonce)> {
        let runs: Vec<_> = self
            .heard(now)
            .filter(|(key, _)| self.validators.index(key).is_some())
            .map(|(key, peer)| (*key, peer.report.run))
            .collect();
        runs.get(turn.checked_rem(runs.len())?).copied()
    }

    /// Notes which peers are still linked. A validator that differed keeps counting as different.
    pub fn retain_links(&mut self, is_linked: impl Fn(&PublicKey) -> bool) {
        self.peers.retain(|key, peer| {
            peer.is_linked &= is_linked(key);
            peer.is_linked || self.validators.index(key).is_some()
        });
    }

    /// Compares the new reports that this member has reached. `own` returns its block's hash and
    /// its state root at a height. Returns the peers that have another block, with its height.
    pub fn compare(
        &mut self,
        now: Time,
        height: u64,
        own: impl Fn(u64) -> Option<(Hash, Hash)>,
    ) -> Vec<(PublicKey, u64)> {
        let mut forked = Vec::new();
        for (key, peer) in &mut self.peers {
            let report = &peer.report;
            if peer.is_compared || report.height > height {
                continue;
            }
            peer.is_compared = true;
            let different = own(report.height).filter(|own| *own != (report.block, report.root));
            peer.differs_at = different.map(|_| report.height);
            if different.is_some_and(|(block, _)| block != report.block) {
                forked.push((*key, report.height));
            }
        }
        self.current_at = match self.group_height(now, |peer| peer.report.height) {
            Some(group) if group <= height => Some(now),
            Some(_) => self.current_at,
            None => None,
        };
        forked
    }

    /// Iterates over the latest reports of the peers that this member hears from.
    pub fn reports(&self, now: Time) -> impl Iterator<Item = (&PublicKey, &Report)> {
        self.heard(now).map(|(key, peer)| (key, &peer.report))
    }

    /// Whether a peer has said anything on its current link.
    pub fn has_heard(&self, key: &PublicKey) -> bool {
        self.peers.get(key).is_some_and(|peer| peer.is_linked)
    }

    /// Whether so many validators have another block or state that no quorum shares this member's.
    /// Those that have halted on a fork don't count: they no longer stand by their history.
    pub fn is_disputed(&self) -> bool {
        let different = self.peers.iter().filter(|(_, peer)| {
            peer.differs_at.is_some() && peer.report.activity != Activity::Halted(Halt::Fork)
        });
        stake(&self.validators, different.map(|(key, _)| key)) > self.validators.faulty()
    }

    /// Returns how many blocks a member at `height` lacks, unless it is current.
    pub fn behind_by(&self, now: Time, height: u64) -> Option<u64> {
        let blocks = self.group_height(now, |peer| peer.report.height)?.saturating_sub(height);
        let was_current = self.current_at.is_some_and(|at| now.since(at) <= MAX_LAG);
        let is_close = blocks <= MAX_LAG_BLOCKS
            || self.group_height(now, |peer| peer.previous_height)? <= height;
        (blocks > 0 && !(was_current && is_close)).then_some(blocks)
    }

    /// Returns the greatest height that an honest validator has reported, or the lowest one if too
    /// few validators are heard to tell.
    fn group_height(&self, now: Time, height: fn(&Reporter) -> u64) -> Option<u64> {
        let mut heights: Vec<(u64, u64)> =
            self.heard_validators(now).map(|(stake, peer)| (height(peer), stake)).collect();
        heights.sort_unstable();
        let honest = value_above_weight(heights.iter().rev().copied(), self.validators.faulty());
        honest.or(heights.first().map(|(height, _)| *height))
    }

    fn heard(&self, now: Time) -> impl Iterator<Item = (&PublicKey, &Reporter)> {
        self.peers.iter().filter(move |(_, peer)| peer.is_heard(now))
    }

    /// Iterates over the validators that this member hears from, each with its stake.
    fn heard_validators(&self, now: Time) -> impl Iterator<Item = (u64, &Reporter)> {
        let set = &self.validators;
        self.heard(now).filter_map(move |(key, peer)| Some((set.stake(set.index(key)?), peer)))
    }
}

/// Adds up the stakes of those keys that are in `set`.
fn stake<'a>(set: &Validators, keys: impl IntoIterator<Item = &'a PublicKey>) -> u64 {
    keys.into_iter().filter_map(|key| set.index(key)).map(|index| set.stake(index)).sum()
}

#[cfg(test)]
mod tests;
