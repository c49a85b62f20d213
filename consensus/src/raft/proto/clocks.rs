//! The time with which a leader stamps entries.
//!
//! The log's time never goes back, so a single entry from a clock that is far ahead would spoil it.
//! A leader therefore uses its own clock only while that is close to the median of the voters'.
//!
//! A jump that [`TrustedTime`] holds back needs the operator's word. But a gap that is there from
//! the start may be the time for which the node was switched off. It also counts once most voters
//! show it, or once it has lasted. The group serves meanwhile.
//!
//! - After a gap of more than a day at the start, the log's time stands still until a minute has
//!   passed, another voter answers, or a lone voter gets a command.
//! - After a gap of more than 30 days at the start, it runs on from the last entry until 15 minutes
//!   have passed, most of several voters show the new time, or the operator confirms it.
//! - After a jump of more than 30 days while the node runs, it runs on as before until the operator
//!   confirms it or restarts the node.

use std::{collections::BTreeMap, time::Duration};

use aether_core::{PublicKey, Time};

use crate::clocks::proto::{MAX_CLOCK_DRIFT, Median, PeerClock, TrustedTime};

/// The milliseconds since the last entry that a replica believes without asking: a day.
const MAX_GAP: u64 = 86_400_000;
/// How long it doubts a larger gap: long enough for a machine that has booted to set its clock.
const DOUBT: Duration = Duration::from_secs(60);
/// How long a gap is held back if it is as large as a jump: long enough for an alert.
const PROBATION: Duration = Duration::from_secs(15 * 60);

/// What the clocks say at one moment, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reading {
    /// The time for new entries.
    pub(crate) time: u64,
    /// How far this node's clock is ahead of the voters', or 0 if they are close.
    pub(crate) skew: i64,
    /// The size of a jump of the voters' clocks that `time` doesn't follow, or 0.
    pub(crate) jump: u64,
    /// Whether `time` stays at the last entry's, because the replica has just started.
    pub(crate) is_doubted: bool,
}

/// The other voters' clocks, and the time that a replica trusts.
#[derive(Debug)]
pub(crate) struct Clocks {
    peers: BTreeMap<PublicKey, PeerClock>,
    /// `None` if the next reading is trusted, whatever it is.
    trusted: Option<TrustedTime>,
    doubt_until: Time,
    /// When a gap that was there from the start counts. `None` once the clocks have been followed.
    probation_until: Option<Time>,
}

impl Clocks {
    /// Starts from the time that the replica last trusted, if it knows one.
    pub(crate) fn new(now: Time, trusted: Option<u64>) -> Self {
        Self {
            peers: BTreeMap::new(),
            trusted: trusted.map(|time| TrustedTime::new(now, time)),
            doubt_until: now + DOUBT,
            probation_until: Some(now + PROBATION),
        }
    }

    /// Takes a voter's clock. A late answer is dropped, so the latest is always good enough.
    pub(crate) fn observe(&mut self, now: Time, peer: PublicKey, wall: u64) {
        self.peers.insert(peer, PeerClock::new(now, wall));
    }

    pub(crate) fn retain(&mut self, is_voter: impl Fn(&PublicKey) -> bool) {
        self.peers.retain(|peer, _| is_voter(peer));
    }

    /// Ends the doubt: another member has answered, or the only voter was given a command.
    pub(crate) const fn end_doubt(&mut self) {
        self.doubt_until = Time::ZERO;
    }

    /// Takes the operator's word that the clocks are right.
    pub(crate) const fn confirm(&mut self) {
        self.end_doubt();
        self.trusted = None;
    }

    /// Compares this node's clock, `own`, with the others and with the last entry's time.
    pub(crate) fn read(&mut self, now: Time, own: u64, is_voter: bool, logged: u64) -> Reading {
        let peers = self.peers.values().map(|clock| (clock.at(now), 1));
        let all: Vec<(u64, u64)> = peers.chain(is_voter.then_some((own, 1))).collect();
        let majority = all.len() as u64 / 2 + 1;
        let median = Median::of(all, logged).unwrap_or(Median { time: own, support: 0 });
        let clock = if own.abs_diff(median.time) <= MAX_CLOCK_DRIFT { own } else { median.time };
        let time = self.limit(now, clock, logged, median.support >= majority.max(2));
        let is_doubted =
            now < self.doubt_until && logged > 0 && clock > logged.saturating_add(MAX_GAP);
        Reading {
            time: if is_doubted { logged } else { time },
            skew: own.wrapping_sub(clock).cast_signed(),
            jump: clock - time,
            is_doubted,
        }
    }

    /// Returns `clock`, or an earlier time if it has jumped.
    fn limit(&mut self, now: Time, clock: u64, logged: u64, is_shared: bool) -> u64 {
        let trusted = self.trusted.get_or_insert(TrustedTime::new(now, clock));
        trusted.trust(now, logged);
        let is_proven = self.probation_until.is_some_and(|until| is_shared || now >= until);
        let time = if is_proven { clock } else { trusted.limit(now, clock) };
        trusted.trust(now, time);
        // A clock that is behind the log has yet to be set.
        if time == clock && clock >= logged {
            self.probation_until = None;
        }
        time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: u64 = 365 * MAX_GAP;
    const TODAY: u64 = 50 * YEAR;

    #[test]
    fn wrong_clocks_do_not_move_the_time_while_half_are_right() {
        for voters in 2..=5 {
            for case in 0..3_u64.pow(voters) {
                let wall = |n: u32| TODAY - YEAR + case / 3_u64.pow(n) % 3 * YEAR;
                if 2 * (0..voters).filter(|n| wall(*n) == TODAY).count() < voters as usize {
                    continue;
                }
                let mut clocks = Clocks::new(Time::ZERO, Some(TODAY));
                for n in 1..voters {
                    clocks.observe(Time::ZERO, PublicKey::from_bytes([n as u8; 32]), wall(n));
                }
                let reading = clocks.read(Time::from_millis(9000), wall(0) + 9000, true, TODAY);
                assert_eq!(reading.time, TODAY + 9000, "{voters} voters, case {case}");
                assert_eq!(TODAY.checked_add_signed(reading.skew), Some(wall(0)));
            }
        }
    }

    /// Returns a voter's time, so long after a start with its last entry from today.
    fn time_after(clocks: &mut Clocks, passed: Duration, own: u64) -> u64 {
        clocks.read(Time::ZERO + passed, own, true, TODAY).time
    }

    #[test]
    fn a_gap_at_the_start_counts_once_it_lasts_or_is_confirmed() {
        let start = || Clocks::new(Time::ZERO, Some(TODAY));
        assert_eq!(Clocks::new(Time::ZERO, None).read(Time::ZERO, TODAY, true, 0).time, TODAY);
        assert_eq!(time_after(&mut start(), Duration::ZERO, TODAY + MAX_GAP), TODAY + MAX_GAP);
        for (gap, wait) in [(2 * MAX_GAP, DOUBT), (YEAR, PROBATION)] {
            let own = TODAY + gap;
            let mut clocks = start();
            assert_eq!(time_after(&mut clocks, Duration::ZERO, 0), 0);
            assert_eq!(time_after(&mut clocks, Duration::ZERO, own), TODAY);
            assert!(time_after(&mut clocks, wait / 2, own) < TODAY + MAX_GAP);
            assert_eq!(time_after(&mut clocks, wait, own), own);

            let mut clocks = start();
            clocks.confirm();
            assert_eq!(time_after(&mut clocks, Duration::ZERO, own), own);

            let mut clocks = start();
            clocks.end_doubt();
            assert_eq!(time_after(&mut clocks, Duration::ZERO, own) == own, gap < YEAR);
            clocks.observe(Time::ZERO, PublicKey::from_bytes([1; 32]), own);
            assert_eq!(time_after(&mut clocks, Duration::ZERO, own), own);
        }
    }

    #[test]
    fn time_runs_on_past_a_jump_until_the_operator_confirms_it() {
        for peers in 0..3 {
            let mut clocks = Clocks::new(Time::ZERO, Some(TODAY));
            time_after(&mut clocks, Duration::ZERO, TODAY);
            for peer in 0..peers {
                clocks.observe(Time::ZERO, PublicKey::from_bytes([peer; 32]), TODAY + YEAR);
            }
            let now = Time::from_millis(MAX_GAP);
            let right = Reading { time: TODAY + MAX_GAP, jump: YEAR, ..Reading::default() };
            assert_eq!(clocks.read(now, right.time + YEAR, true, TODAY), right);
            clocks.confirm();
            assert_eq!(clocks.read(now, right.time + YEAR, true, TODAY).time, right.time + YEAR);
        }
    }

    #[test]
    fn a_learner_notices_that_the_only_voters_clock_differs() {
        for skew in [-120_000, 120_000] {
            let mut clocks = Clocks::new(Time::ZERO, Some(TODAY));
            let voter = TODAY.saturating_add_signed(-skew);
            clocks.observe(Time::ZERO, PublicKey::from_bytes([1; 32]), voter);
            assert_eq!(clocks.read(Time::ZERO, TODAY, false, TODAY).skew, skew);
        }
    }
}
