//! Noticing that the group has stalled, although the validators may all be linked.

use std::time::Duration;

use super::Driver;
use crate::{execution::machine::StateMachine, group::status::Progress};

/// A view that has lasted less than this is never a stall.
const MIN_STALL: Duration = Duration::from_secs(10);

impl<S: StateMachine> Driver<S> {
    pub(super) fn progress(&self) -> Progress {
        // A view with a failed leader takes a whole timeout, and the group still works.
        let stalled_for = self
            .simplex
            .view_timer(self.clock.now())
            .and_then(|(waited, timeout)| (waited > MIN_STALL.max(2 * timeout)).then_some(waited));
        Progress { stalled_for, is_abstaining: self.simplex.is_abstaining() }
    }

    /// Gives an idle group something to agree on while this validator abstains. The others then
    /// either pass the views in which it abstains, or notice that they have no quorum without it.
    pub(super) fn request_views_while_abstaining(&mut self) {
        if self.simplex.is_abstaining() && self.failed.is_none() && self.pool.is_empty() {
            self.pool.barrier(self.expiry(), Box::new(|_| ()));
            self.offer_commands();
        }
    }
}
