//! The time of blocks and of expiry, from a clock that may be wrong. Times are in milliseconds
//! since 1970.

use std::time::Duration;

use aether_core::Time;

use crate::comparison::proto::{Concern, TrustedTime};

/// The interval at which the trusted time is stored.
const STORE_INTERVAL: u64 = 3_600_000;
/// A block that is dated further ahead than this is a concern.
const MAX_AHEAD: u64 = 60_000;

/// What the clocks show at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clocks {
    pub(super) now: Time,
    /// The wall clock, corrected by the validators' clocks.
    pub(super) wall: u64,
    /// The time of the latest final block.
    pub(super) block: u64,
}

/// The trusted time, and the value of it that is on disk.
pub(super) struct Timekeeper {
    trusted: TrustedTime,
    stored: u64,
}

impl Timekeeper {
    /// Starts from the time of the member's last run, or else from the wall clock.
    pub(super) fn new(stored: Option<u64>, wall: u64) -> Self {
        let trusted = TrustedTime::new(Time::ZERO, stored.unwrap_or(wall));
        Self { trusted, stored: stored.unwrap_or(0) }
    }

    /// Returns the wall clock's time unless it has jumped, and no earlier than the latest block's.
    pub(super) fn time(&self, clocks: Clocks) -> u64 {
        self.trusted.limit(clocks.now, clocks.wall).max(clocks.block)
    }

    /// Trusts a time. Returns whether to store it, which is due now and then.
    pub(super) fn trust(&mut self, now: Time, time: u64) -> bool {
        self.trusted.trust(now, time);
        let is_due = time.saturating_sub(self.stored) > STORE_INTERVAL;
        if is_due {
            self.stored = time;
        }
        is_due
    }

    /// Returns why the time of blocks is far from the wall clock's, if it is.
    pub(super) fn concern(&self, clocks: Clocks) -> Option<Concern> {
        let time = self.time(clocks);
        let by = Duration::from_millis(clocks.wall.abs_diff(time));
        match clocks.wall.abs_diff(time) {
            ..=MAX_AHEAD => None,
            _ if clocks.wall > time => Some(Concern::TimeJump { by }),
            _ => Some(Concern::BlockTimeAhead { by }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::comparison::proto::MAX_TIME_JUMP;

    #[test]
    fn a_jump_counts_only_once_it_is_trusted_and_time_never_goes_back() {
        let mut keeper = Timekeeper::new(Some(1000), 0);
        let jumped = Clocks { now: Time::ZERO, wall: 2 * MAX_TIME_JUMP, block: 0 };
        assert_eq!(keeper.time(jumped), 1000);
        assert!(matches!(keeper.concern(jumped), Some(Concern::TimeJump { .. })));
        assert!(keeper.trust(Time::ZERO, jumped.wall));
        assert!(!keeper.trust(Time::ZERO, jumped.wall + STORE_INTERVAL), "it was just stored");
        assert_eq!((keeper.time(jumped), keeper.concern(jumped)), (jumped.wall, None));
        let set_back = Clocks { wall: 1000, block: jumped.wall, ..jumped };
        assert_eq!(keeper.time(set_back), jumped.wall);
        assert!(matches!(keeper.concern(set_back), Some(Concern::BlockTimeAhead { .. })));
    }
}
