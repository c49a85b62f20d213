//! The view and fetch timers, and ending a view before its time.

#[cfg(feature = "net")]
use std::time::Duration;

use aether_core::Time;

use super::{Scheme, Simplex};

impl<S: Scheme> Simplex<S> {
    /// Returns how long there has been something to agree on in the current view, and the view's
    /// timeout. Returns `None` if the group is idle.
    #[cfg(feature = "net")]
    pub(crate) fn view_timer(&self, now: Time) -> Option<(Duration, Duration)> {
        Some((now.since(self.since?), self.timeout))
    }

    /// Nullifies the current view without waiting for the timeout, unless the group is idle or the
    /// proposal has arrived. Call this when the leader is known to be absent.
    pub fn skip_leader(&mut self, now: Time) {
        let has_proposal = self.rounds.get(&self.view).is_some_and(|it| it.proposal.is_some());
        if !has_proposal {
            self.reject_leader(now);
        }
    }

    /// Nullifies the current view, unless the group is idle or this validator has voted in it.
    pub(crate) fn reject_leader(&mut self, now: Time) {
        if self.log.voted(self.view).notarized.is_none() {
            self.give_up_view(now);
        }
    }

    /// Nullifies the current view, unless the group is idle.
    pub(crate) fn give_up_view(&mut self, now: Time) {
        if self.since.is_some() {
            self.now = now;
            self.nullify();
            self.try_propose();
            self.update_timers();
        }
    }

    /// Whether the view timer should be running.
    fn is_busy(&self) -> bool {
        let set = &self.config.validators;
        let starts = self.awaits_permit();
        let open = || self.rounds.values().any(|round| round.notarized().is_some());
        // The other validators may have finalized a block without this node noticing, because a
        // Byzantine validator can withhold its vote from this node. A follower sees proposals,
        // but not how their views end.
        let others = || {
            let mut rounds = self.rounds.range(self.view..);
            self.config.me.is_some()
                && rounds.any(|(_, round)| round.voted_stake(set) > set.faulty())
        };
        let waits = self.has_work || starts || self.ahead.is_some() || open() || others();
        waits && !self.is_epoch_over
    }

    /// Starts or stops the view and fetch timers.
    pub(super) fn update_timers(&mut self) {
        self.fetch_at = match self.fetch_at {
            _ if !self.is_behind() => None,
            None => Some(self.now + self.pacemaker.timeout() / 4),
            set => set,
        };
        if !self.is_busy() {
            self.since = None;
        } else if self.since.is_none() {
            (self.since, self.stage) = (Some(self.now), 0);
            self.timeout = self.pacemaker.timeout();
            self.due = self.now + self.timeout / 4;
        }
    }

    pub(super) fn on_timeout(&mut self) {
        if self.fetch_at.is_some_and(|at| at <= self.now) {
            self.fetch_at = Some(self.now + self.pacemaker.timeout());
            self.fetch_turn = self.fetch_turn.wrapping_add(1);
            self.source = None;
            self.fetch_final();
        }
        if self.since.is_none() || self.now < self.due {
            return;
        }
        self.stage = self.stage.saturating_add(1);
        self.turn = self.turn.wrapping_add(1);
        self.due = self.now
            + match self.stage {
                1 => self.timeout / 4,
                2 => self.timeout / 2,
                _ => self.timeout,
            };
        match self.stage {
            1 => {
                self.broadcast_latest();
                self.fetch();
            }
            2 => (self.propose_empty, self.has_declined) = (true, false),
            _ => {
                self.nullify();
                self.rebroadcast();
                self.tally_own_votes();
                self.fetch();
                self.fetch_final_from_non_signer();
            }
        }
    }
}
