//! Deciding when to send submitted commands to the validators.
//!
//! A frame costs both ends far more than each command in it. So a single command is sent
//! immediately, but later commands wait, as in Nagle's algorithm, and are sent with this member's
//! next vote. That hardly delays them: the next leader proposes only once the votes have arrived.

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    execution::pool::{Frame, Pool},
    group::links::SlowFrames,
};

/// The age at which a pending command is sent again, in case the peers' pools were full. A busy
/// group takes a few seconds to finalize a command, and cannot afford to receive every command
/// twice.
const RESEND_AFTER: Duration = Duration::from_secs(5);
/// The longest time that commands wait to be sent together with a vote.
const MAX_GATHER: Duration = Duration::from_millis(10);

/// Returns how long commands may be under way on a slow link, if all members send them to all.
fn slow_transit(bytes: usize) -> Duration {
    const PER_BYTE: Duration = Duration::from_micros(200);
    const MAX: Duration = Duration::from_secs(20);
    PER_BYTE.mul_f64(bytes as f64).min(MAX)
}

/// When commands are sent next.
#[derive(Debug, Default)]
pub(super) struct Sending {
    gather_until: Option<Instant>,
    next_resend: Option<Instant>,
}

impl Sending {
    /// Holds the unsent commands back, until [`due`](Self::due) at the latest.
    pub(super) fn gather(&mut self, now: Instant) {
        self.gather_until.get_or_insert(now + MAX_GATHER);
    }

    /// Returns the deadline for sending the commands that are held back.
    pub(super) const fn due(&self) -> Option<Instant> {
        self.gather_until
    }

    pub(super) const fn on_sent(&mut self) {
        self.gather_until = None;
    }

    /// Returns the overdue commands to send again, unless they may still be on their way.
    pub(super) fn overdue(
        &mut self,
        now: Instant,
        pool: &mut Pool,
        slow: &SlowFrames,
    ) -> Vec<Frame> {
        if self.next_resend.is_some_and(|at| now < slow.hold(at)) {
            return Vec::new();
        }
        let frames = pool.resend_frames(RESEND_AFTER + slow_transit(pool.bytes()));
        self.next_resend = Some(now + slow_transit(frames.iter().map(Frame::bytes).sum()));
        frames
    }
}
