//! Reading the clocks for the [`Timekeeper`](super::Timekeeper), and storing what it trusts.

use super::{Driver, timekeeper::Clocks};
use crate::{comparison::proto::Concern, env::wall};

impl Driver {
    pub(super) fn clocks(&self) -> Clocks {
        let now = self.clock.now();
        Clocks { now, wall: self.comparison.time(now, wall()), block: self.simplex.tip().time }
    }

    /// Returns the time for new blocks and for expiry.
    pub(super) fn time(&self) -> u64 {
        self.timekeeper.time(self.clocks())
    }

    /// Like [`time`](Self::time), without even a small error of this member's own clock.
    pub(super) fn common_time(&self) -> u64 {
        let clocks = self.clocks();
        let wall = self.comparison.common_time(clocks.now, wall());
        self.timekeeper.time(Clocks { wall, ..clocks })
    }

    pub(super) fn trust_time(&mut self, time: u64) {
        if self.timekeeper.trust(self.clock.now(), time) && self.member.halt().is_none() {
            self.writer.note(self.chain.note_time(time));
        }
    }

    /// Follows a jump of the clock, and asks for a block, from which the others learn of it.
    pub(super) fn confirm_time(&mut self) -> bool {
        let clocks = self.clocks();
        let has_jumped = matches!(self.timekeeper.concern(clocks), Some(Concern::TimeJump { .. }));
        if has_jumped {
            self.trust_time(clocks.wall);
            self.pool.barrier(self.expiry(), Box::new(|_| ()));
        }
        has_jumped
    }
}
