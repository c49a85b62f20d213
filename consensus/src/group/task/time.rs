//! The time of blocks and of expiry, from a clock that may be wrong.

use std::time::Duration;

use aether_core::Time;

use super::Driver;
use crate::{
    comparison::proto::{Concern, TrustedTime},
    env::wall,
};

/// The interval at which the trusted time is stored, in milliseconds.
const STORE_INTERVAL: u64 = 3_600_000;
/// A block that is dated further ahead than this is a concern, in milliseconds.
const MAX_AHEAD: u64 = 60_000;

/// The trusted time, and the value of it that is on disk.
pub(super) struct Timekeeper {
    trusted: TrustedTime,
    stored: u64,
}

impl Timekeeper {
    /// Starts from the time of the member's last run, or else from the clock.
    pub(super) fn new(stored: Option<u64>) -> Self {
        let trusted = TrustedTime::new(Time::ZERO, stored.unwrap_or_else(wall));
        Self { trusted, stored: stored.unwrap_or(0) }
    }
}

impl Driver {
    /// Returns the time for new blocks and for expiry, in milliseconds since 1970. It is no earlier
    /// than the latest block's.
    pub(super) fn time(&self) -> u64 {
        let time = self.timekeeper.trusted.limit(self.clock.now(), self.clock_time());
        time.max(self.simplex.tip().time)
    }

    /// Like [`time`](Self::time), without even a small error of this member's own clock.
    pub(super) fn common_time(&self) -> u64 {
        let now = self.clock.now();
        let time = self.timekeeper.trusted.limit(now, self.comparison.common_time(now, wall()));
        time.max(self.simplex.tip().time)
    }

    /// Returns the wall clock's time, corrected by the validators' clocks.
    pub(super) fn clock_time(&self) -> u64 {
        self.comparison.time(self.clock.now(), wall())
    }

    /// Trusts a time, and stores it now and then.
    pub(super) fn trust_time(&mut self, time: u64) {
        self.timekeeper.trusted.trust(self.clock.now(), time);
        if time.saturating_sub(self.timekeeper.stored) > STORE_INTERVAL
            && self.member.halt().is_none()
        {
            self.timekeeper.stored = time;
            self.commit_note(self.chain.note_time(time));
        }
    }

    /// Follows a jump of the clock, and asks for a block, from which the others learn of it.
    pub(super) fn confirm_time(&mut self) -> bool {
        let has_jumped = matches!(self.time_concern(), Some(Concern::TimeJump { .. }));
        if has_jumped {
            self.trust_time(self.clock_time());
            self.pool.barrier(self.expiry(), Box::new(|_| ()));
        }
        has_jumped
    }

    pub(super) fn time_concern(&self) -> Option<Concern> {
        let clock = self.clock_time();
        let time = self.time();
        let by = Duration::from_millis(clock.abs_diff(time));
        match clock.abs_diff(time) {
            ..=MAX_AHEAD => None,
            _ if clock > time => Some(Concern::TimeJump { by }),
            _ => Some(Concern::BlockTimeAhead { by }),
        }
    }
}
