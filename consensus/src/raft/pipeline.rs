//! When a member may send its next batch of commands or reads to the leader.
//!
//! While a few batches are in flight, further requests wait and make the next batch larger. Over a
//! long round trip that would add up to another round trip, so no request waits for longer than
//! [`INTERVAL`]. The number of batches in flight thus follows the round trip.

use std::time::Duration;

use aether_core::Time;

/// The time between batches, while earlier ones are unanswered.
const INTERVAL: Duration = Duration::from_millis(4);
/// The maximum batches in flight: enough for a round trip of half a second.
const MAX_INFLIGHT: usize = 128;

#[derive(Debug)]
pub(super) struct Pipeline {
    /// The number of batches that may be in flight without any pause between them.
    burst: usize,
    last_sent: Time,
}

impl Pipeline {
    pub(super) const fn new(burst: usize) -> Self {
        Self { burst, last_sent: Time::ZERO }
    }

    /// Returns the earliest time for the next batch, or `None` if an answer must come first.
    pub(super) fn next_at(&self, inflight: usize) -> Option<Time> {
        let pause = if inflight < self.burst { Duration::ZERO } else { INTERVAL };
        (inflight < MAX_INFLIGHT).then(|| self.last_sent + pause)
    }

    pub(super) const fn on_sent(&mut self, now: Time) {
        self.last_sent = now;
    }
}
