//! The wall clock, as the driver has reported it. See rule 16 of the [module](super).

use aether_core::Time;

use crate::log::proto::time::{Hybrid, Wall};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WallClock {
    first: Option<Wall>,
    /// The last reading, and when it was taken.
    last: Option<(Time, Wall)>,
}

impl WallClock {
    pub(super) fn set(&mut self, now: Time, wall: Wall) {
        self.first.get_or_insert(wall);
        self.last = Some((now, wall));
    }

    pub(super) const fn last_reading(&self) -> Option<(Time, Wall)> {
        self.last
    }

    pub(super) fn at(&self, now: Time) -> Wall {
        Wall::at(self.last.unwrap_or((Time::ZERO, Wall::default())), now)
    }

    /// Whether a timestamp was taken from a wall clock after this replica was opened. One that is
    /// derived from other authors' timestamps may be older than it looks.
    pub(super) fn is_since_start(&self, time: Hybrid) -> bool {
        time.is_by_wall() && Some(time.wall()) > self.first
    }
}
