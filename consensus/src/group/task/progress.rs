//! What this member does, and what is wrong, although the validators may all be linked.

use super::{Driver, lag::MIN_STALL};
use crate::{
    comparison::proto::Concern,
    env::now,
    group::status::{Progress, Status},
    history::proto::History,
    simplex::proto::replica::Peer,
};

impl Driver {
    pub(super) fn progress(&self) -> Progress {
        // Validators that lack blocks still help to end views, but can't vote for a new block.
        let tip = self.simplex.tip();
        let empty_views = self.simplex.view().saturating_sub(tip.view + 1);
        let has_each_failed = empty_views > self.config.validators.len() as u64;
        let in_empty_views = self.lag.waiting_for(now(), tip.height).filter(|_| has_each_failed);
        // A view with a failed leader takes a whole timeout, and the group still works.
        let stalled_for =
            self.simplex.view_timer(self.clock.now()).and_then(|(in_view, timeout)| {
                let waited = in_empty_views.unwrap_or_default().max(in_view);
                (waited > MIN_STALL.max(2 * timeout)).then_some(waited)
            });
        let (time, height) = (self.clock.now(), self.chain.height());
        let required = self.member.anchor().height.checked_sub(height).filter(|blocks| *blocks > 0);
        let unknown = self.member.is_asking(time).then_some(0);
        let has_quorum = self.peers.has_quorum(&self.config);
        Progress {
            stalled_for,
            is_abstaining: self.simplex.is_abstaining(),
            behind_for: self.lag.behind_for(now()),
            halt: self.member.halt(),
            behind_by: self.comparison.behind_by(time, height).max(required).max(unknown),
            is_unadmitted: self.member.is_unadmitted(time, &self.simplex, height, has_quorum),
            is_disputed: self.member.is_disputed(),
            is_waiting_for_disk: self.is_waiting_for_disk,
            is_unanswered: self.reads.barriers.is_unanswered(time),
        }
    }

    /// Returns all that health is judged by. A new link counts once the peer has spoken.
    pub(super) fn health(&self) -> (Status, Progress, Vec<Concern>, History) {
        let mut status = self.status();
        status.linked.retain(|index| {
            let peer = Peer::validator(*index);
            let has_spoken =
                self.peers.key(peer).is_some_and(|key| self.comparison.has_heard(&key));
            has_spoken || !self.peers.is_new(peer)
        });
        (status, self.progress(), self.concerns(), self.history())
    }

    fn concerns(&self) -> Vec<Concern> {
        let now = self.clock.now();
        let mut concerns = self.comparison.concerns(now, &self.report());
        let failing = self.absences.failing_leaders(now, &self.simplex);
        for (index, validator) in (0..).zip(self.config.validators.iter()) {
            let validator = validator.key;
            if failing.contains(&index) {
                concerns.push(Concern::FailingLeader { validator });
            }
            if self.execution.has_equivocated(self.config.epoch, index) {
                concerns.push(Concern::Equivocated { validator });
            }
        }
        concerns.extend(self.timekeeper.concern(self.clocks()));
        concerns
    }

    /// Records since when this member has been behind, or waiting, at its current height.
    pub(super) fn note_lag(&mut self) {
        let height = self.simplex.tip().height;
        let is_waiting = self.simplex.view_timer(self.clock.now()).is_some();
        let is_behind = self.simplex.is_behind() || height < self.member.anchor().height;
        self.lag.note(now(), height, is_behind, is_waiting);
        self.is_waiting_for_disk = self.log.waited() > MIN_STALL
            || self.stalled_until.is_some()
            || self.store.check_room(1).is_err();
    }

    /// Gives an idle group something to agree on while this validator abstains. The others then
    /// either pass the views in which it abstains, or notice that they have no quorum without it.
    pub(super) fn request_views_while_abstaining(&mut self) {
        if self.simplex.is_abstaining() && self.member.halt().is_none() && self.pool.is_empty() {
            self.pool.barrier(self.expiry(), Box::new(|_| ()));
            self.offer_commands();
        }
    }
}
