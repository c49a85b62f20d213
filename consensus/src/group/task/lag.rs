//! For how long a member has got no final block, though one is due.

use std::time::Duration;

use tokio::time::Instant;

/// A wait that has lasted less than this is never a stall.
pub(super) const MIN_STALL: Duration = Duration::from_secs(10);

/// The waits at the height of the latest final block, each with its start.
#[derive(Debug, Default)]
pub(super) struct Lag {
    height: u64,
    /// The wait for later blocks that are final already.
    behind_since: Option<Instant>,
    /// The wait for the next block to become final.
    waiting_since: Option<Instant>,
}

impl Lag {
    /// Notes which waits go on. A new height starts them anew.
    pub(super) fn note(&mut self, now: Instant, height: u64, is_behind: bool, is_waiting: bool) {
        let since = |earlier: Option<_>| earlier.filter(|_| self.height == height).unwrap_or(now);
        *self = Self {
            height,
            behind_since: is_behind.then(|| since(self.behind_since)),
            waiting_since: is_waiting.then(|| since(self.waiting_since)),
        };
    }

    /// Returns for how long the member has lacked final blocks without getting one, if that's long.
    pub(super) fn behind_for(&self, now: Instant) -> Option<Duration> {
        Some(now - self.behind_since?).filter(|waited| *waited > MIN_STALL)
    }

    /// Returns for how long the member has waited for the block after `height`.
    pub(super) fn waiting_for(&self, now: Instant, height: u64) -> Option<Duration> {
        Some(now - self.waiting_since.filter(|_| self.height == height)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::now;

    #[test]
    fn a_wait_lasts_until_a_block_comes_or_none_is_due() {
        let (start, long) = (now(), 2 * MIN_STALL);
        for (height, goes_on, waited) in [(7, true, Some(long)), (8, true, None), (7, false, None)]
        {
            let mut lag = Lag::default();
            lag.note(start, 7, true, true);
            lag.note(start + long, height, goes_on, goes_on);
            assert_eq!(lag.behind_for(start + long), waited);
            assert_eq!(lag.waiting_for(start + long, 7), waited);
        }
    }
}
