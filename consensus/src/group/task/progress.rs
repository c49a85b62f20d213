//! What this member does, and what is wrong, although the validators may all be linked.

use std::time::Duration;

use super::Driver;
use crate::{
    comparison::proto::{Activity, Concern},
    env::now,
    group::status::{Progress, Status},
    simplex::proto::replica::Peer,
};

/// A view that has lasted less than this is never a stall.
const MIN_STALL: Duration = Duration::from_secs(10);

impl Driver {
    pub(super) fn progress(&self) -> Progress {
        // A view with a failed leader takes a whole timeout, and the group still works.
        let stalled_for =
            self.simplex.view_timer(self.clock.now()).and_then(|(in_view, timeout)| {
                let waited = self.time_in_empty_views().unwrap_or_default().max(in_view);
                (waited > MIN_STALL.max(2 * timeout)).then_some(waited)
            });
        let behind_for = self.behind_since.map(|(_, since)| now() - since);
        Progress {
            stalled_for,
            is_abstaining: self.simplex.is_abstaining(),
            behind_for: behind_for.filter(|waited| *waited > MIN_STALL),
            halt: self.member.halt(),
            behind_by: self.behind_by(),
            is_unadmitted: self.is_unadmitted(),
            is_disputed: self.member.is_disputed(),
            is_waiting_for_disk: self.is_waiting_for_disk,
            is_unanswered: self.reads.barriers.is_unanswered(self.clock.now()),
        }
    }

    fn is_unadmitted(&self) -> bool {
        let is_linked = self.is_linked_to_quorum();
        self.member.is_unadmitted(self.clock.now(), &self.simplex, self.chain.height(), is_linked)
    }

    fn behind_by(&self) -> Option<u64> {
        let height = self.chain.height();
        let required = self.member.anchor().height.checked_sub(height).filter(|blocks| *blocks > 0);
        let unknown = self.member.is_asking(self.clock.now()).then_some(0);
        self.comparison.behind_by(self.clock.now(), height).max(required).max(unknown)
    }

    pub(super) fn activity(&self) -> Activity {
        match self.member.halt() {
            Some(halt) => Activity::Halted(halt),
            None if self.is_waiting_for_disk => Activity::WaitingForDisk,
            None if self.behind_by().is_some() => Activity::CatchingUp,
            None if self.config.me.is_none() => Activity::Following,
            None if self.is_unadmitted() => Activity::Unadmitted,
            None if self.simplex.is_abstaining() => Activity::Abstaining,
            None if !self.is_linked_to_quorum() => Activity::CutOff,
            None if self.simplex.is_voting() => Activity::Voting,
            None => Activity::Starting,
        }
    }

    pub(super) fn is_linked_to_quorum(&self) -> bool {
        let set = &self.config.validators;
        let is_linked =
            |index| self.config.me == Some(index) || self.peers.is_linked(Peer::validator(index));
        let linked = (0..).zip(set.iter()).filter(|(index, _)| is_linked(*index));
        linked.map(|(_, validator)| validator.stake).sum::<u64>() >= set.quorum()
    }

    /// Returns all that health is judged by. A new link counts once the peer has spoken.
    pub(super) fn health(&self) -> (Status, Progress, Vec<Concern>) {
        let mut status = self.status();
        status.linked.retain(|index| {
            let peer = Peer::validator(*index);
            let has_spoken =
                self.peers.key(peer).is_some_and(|key| self.comparison.has_heard(&key));
            has_spoken || !self.peers.is_new(peer)
        });
        (status, self.progress(), self.concerns())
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
        concerns.extend(self.time_concern());
        concerns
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
        let is_behind = self.simplex.is_behind() || height < self.member.anchor().height;
        self.behind_since = is_behind.then(|| since(self.behind_since));
        self.waiting_since = is_waiting.then(|| since(self.waiting_since));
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
