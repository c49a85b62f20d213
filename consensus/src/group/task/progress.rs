//! Noticing that the group has stalled or forked, although the validators may all be linked.

use std::time::Duration;

use super::Driver;
use crate::{
    env::now,
    execution::machine::StateMachine,
    group::status::{Halt, Progress},
};

/// A view that has lasted less than this is never a stall.
const MIN_STALL: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
#[error("a quorum has signed another block at height {0}")]
struct Fork(u64);

impl<S: StateMachine> Driver<S> {
    pub(super) fn progress(&self) -> Progress {
        // A view with a failed leader takes a whole timeout, and the group still works.
        let stalled_for =
            self.simplex.view_timer(self.clock.now()).and_then(|(in_view, timeout)| {
                let waited = self.time_in_empty_views().unwrap_or_default().max(in_view);
                (waited > MIN_STALL.max(2 * timeout)).then_some(waited)
            });
        let behind_for = self.behind_since.map(|(_, since)| now() - since);
        let halt = if self.simplex.has_seen_fork() { Halt::Fork } else { Halt::Failure };
        Progress {
            stalled_for,
            is_abstaining: self.simplex.is_abstaining(),
            behind_for: behind_for.filter(|waited| *waited > MIN_STALL),
            halt: self.failed.as_ref().map(|_| halt),
        }
    }

    /// Returns how long views have ended without a block, if more have than there are validators.
    /// Validators that lack blocks still help to end views, but can't vote for a new block.
    fn time_in_empty_views(&self) -> Option<Duration> {
        let tip = self.simplex.tip();
        let (_, since) = self.waiting_since.filter(|(height, _)| *height == tip.height)?;
        let ended = self.simplex.view().saturating_sub(tip.view + 1);
        (ended > self.config.validators.len() as u64).then(|| now() - since)
    }

    /// Records since when this member has been behind, or waiting, at its current height.
    pub(super) fn note_lag(&mut self) {
        let height = self.simplex.tip().height;
        let since = |earlier: Option<(u64, _)>| {
            earlier.filter(|(at, _)| *at == height).unwrap_or((height, now()))
        };
        let is_waiting = self.simplex.view_timer(self.clock.now()).is_some();
        self.behind_since = self.simplex.is_behind().then(|| since(self.behind_since));
        self.waiting_since = is_waiting.then(|| since(self.waiting_since));
    }

    /// Halts on a fork, so that this member neither extends its history nor replaces it with a
    /// snapshot of the other one. Which to keep is for the operators to say.
    pub(super) fn halt_on_fork(&mut self) {
        if self.simplex.has_seen_fork() && self.failed.is_none() {
            self.fail("the group has forked", &Fork(self.simplex.tip().height));
        }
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
