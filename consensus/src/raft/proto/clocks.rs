//! The time with which a leader stamps entries.
//!
//! The log's time never goes back, so a single entry from a clock that is far ahead would spoil it.
//! A leader therefore uses its own clock only while that is close to the median of the voters'.

use std::{collections::BTreeMap, time::Duration};

use aether_core::{PublicKey, Time};

/// The milliseconds by which clocks may differ. An answer takes up to two seconds.
const TOLERANCE: u64 = 5000;
/// The milliseconds since the last entry that a replica believes at its start: a day.
const MAX_JUMP: u64 = 86_400_000;
/// How long it doubts a larger jump: long enough for a machine that has booted to set its clock.
const DOUBT: Duration = Duration::from_secs(60);

/// What the clocks say at one moment, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reading {
    /// The time for new entries.
    pub(crate) time: u64,
    /// How far this node's clock is ahead of the voters', or 0 if they are close.
    pub(crate) skew: i64,
    /// Whether `time` stays at the last entry's, until a large jump is confirmed.
    pub(crate) is_doubted: bool,
}

/// The other voters' clocks.
#[derive(Debug)]
pub(crate) struct Clocks {
    /// Each voter's last reading, and the monotonic time at which it arrived.
    peers: BTreeMap<PublicKey, (u64, Time)>,
    doubt_until: Time,
}

impl Clocks {
    pub(crate) fn new(now: Time) -> Self {
        Self { peers: BTreeMap::new(), doubt_until: now + DOUBT }
    }

    pub(crate) fn observe(&mut self, now: Time, peer: PublicKey, wall: u64) {
        self.peers.insert(peer, (wall, now));
    }

    pub(crate) fn retain(&mut self, is_voter: impl Fn(&PublicKey) -> bool) {
        self.peers.retain(|peer, _| is_voter(peer));
    }

    /// Ends the doubt: another member has answered, or the only voter was given a command.
    pub(crate) const fn confirm(&mut self) {
        self.doubt_until = Time::ZERO;
    }

    /// Compares this node's clock, `own`, with the others and with the last entry's time.
    pub(crate) fn read(&self, now: Time, own: u64, logged: u64) -> Reading {
        let advance = |&(wall, at): &(u64, Time)| {
            wall.saturating_add(now.as_micros().saturating_sub(at.as_micros()) / 1000)
        };
        let mut all: Vec<u64> = self.peers.values().map(advance).chain([own]).collect();
        all.sort_unstable();
        // Of two in the middle the earlier does less harm, unless the log shows it to be wrong.
        let earlier = all[(all.len() - 1) / 2];
        let is_past = earlier.saturating_add(TOLERANCE) < logged;
        let median = if is_past { all[all.len() / 2] } else { earlier };
        let time = if own.abs_diff(median) <= TOLERANCE { own } else { median };
        let is_doubted =
            now < self.doubt_until && logged > 0 && time > logged.saturating_add(MAX_JUMP);
        let skew = own.wrapping_sub(time).cast_signed();
        Reading { time: if is_doubted { logged } else { time }, skew, is_doubted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: u64 = 365 * MAX_JUMP;
    const TODAY: u64 = 50 * YEAR;

    #[test]
    fn wrong_clocks_do_not_move_the_time_while_half_are_right() {
        for voters in 2..=5 {
            for case in 0..3_u64.pow(voters) {
                let wall = |n: u32| TODAY - YEAR + case / 3_u64.pow(n) % 3 * YEAR;
                if 2 * (0..voters).filter(|n| wall(*n) == TODAY).count() < voters as usize {
                    continue;
                }
                let mut clocks = Clocks::new(Time::ZERO);
                for n in 1..voters {
                    clocks.observe(Time::ZERO, PublicKey::from_bytes([n as u8; 32]), wall(n));
                }
                let reading = clocks.read(Time::from_millis(9000), wall(0) + 9000, TODAY);
                assert_eq!(reading.time, TODAY + 9000, "{voters} voters, case {case}");
                assert_eq!(TODAY.checked_add_signed(reading.skew), Some(wall(0)));
            }
        }
    }

    #[test]
    fn a_large_jump_at_the_start_counts_once_it_lasts_or_is_confirmed() {
        let mut clocks = Clocks::new(Time::ZERO);
        assert_eq!(clocks.read(Time::ZERO, TODAY, 0).time, TODAY);
        assert_eq!(clocks.read(Time::ZERO, TODAY + MAX_JUMP, TODAY).time, TODAY + MAX_JUMP);
        assert_eq!(clocks.read(Time::ZERO, TODAY + YEAR, TODAY).time, TODAY);
        assert_eq!(clocks.read(Time::ZERO + DOUBT, TODAY + YEAR, TODAY).time, TODAY + YEAR);
        clocks.confirm();
        assert_eq!(clocks.read(Time::ZERO, TODAY + YEAR, TODAY).time, TODAY + YEAR);
    }
}
