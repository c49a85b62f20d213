//! The protocol's outputs: records and messages, and building and verifying blocks.

use aether_core::Protocol as _;

use super::{
    Driver,
    proposal_pacing::BuildRequest,
    serving::{catch_up_frames, pushed_proposals},
};
use crate::{
    env::{now, wall},
    execution::executor::VerifyRequest,
    group::links,
    simplex::proto::{
        compact::Compact,
        message::Message,
        replica::{Input, Output, Peer, To},
    },
};

impl Driver {
    /// Carries out the protocol's outputs, in order.
    pub(super) fn drain_outputs(&mut self) {
        self.member.follow_anchor(self.clock.now(), &mut self.simplex, self.chain.height());
        self.build();
        if self.member.halt().is_none() {
            self.skip_absent_leader();
        }
        let mut has_sent = false;
        while let Some(output) = self.simplex.poll_output() {
            // Commit the earlier records first, so that a message doesn't wait for records that
            // were output after it.
            if matches!(output, Output::Persist(_)) && std::mem::take(&mut has_sent) {
                self.offer_records();
            }
            has_sent |= matches!(output, Output::Send { .. });
            self.on_output(output);
        }
        self.offer_records();
    }

    /// Skips a leader that is not linked, doesn't vote by its own report, or keeps failing.
    fn skip_absent_leader(&mut self) {
        let now = self.clock.now();
        let leader = self.simplex.leader(self.simplex.view());
        let votes = |key| !self.comparison.should_skip(now, &key);
        let is_present = self.peers.key(Peer::validator(leader)).is_some_and(votes);
        if !is_present {
            self.absences.forgive(leader);
        }
        self.absences.skip_absent_leader(now, &mut self.simplex, |_| is_present);
    }

    fn on_output(&mut self, output: Output) {
        match output {
            _ if self.member.halt().is_some() => {}
            Output::Persist(record) => {
                self.absences.on_record(&self.simplex, &record);
                self.log.push(record);
            }
            Output::Send { to: To::Validators, message: Message::Proposal { vote, block } } => {
                let compact = Compact::new(vote, &block).encode();
                self.send_logged(To::Validators, links::frame(links::COMPACT, &compact));
                let proposal = Message::Proposal { vote, block };
                let now = self.clock.now();
                for (peer, frame) in pushed_proposals(now, &proposal, &self.comparison, &self.peers)
                {
                    self.send_logged(To::Peer(peer), frame);
                }
            }
            // The protocol picks any signer, and would ask the next only a view timeout later.
            Output::Send { to: To::Peer(peer), message: message @ Message::Range { .. } }
                if !self.peers.is_linked(peer) =>
            {
                let to = To::Peer(self.peers.first().unwrap_or(peer));
                self.send_logged(to, links::frame(links::MESSAGE, &message.encode()));
            }
            Output::Send { to, message } => {
                self.send_logged(to, links::frame(links::MESSAGE, &message.encode()));
            }
            Output::Build { view, ancestors, even_empty } => {
                let ancestors = self.unlogged.before(ancestors);
                self.pacing.schedule(now(), BuildRequest { view, ancestors, even_empty });
                self.build();
            }
            Output::Verify { block, ancestors } => {
                if block.header().applied.height > self.chain.height() {
                    // The verdict needs a block whose records may be held back for this very vote.
                    self.commit_records();
                }
                let ancestors = self.unlogged.before(ancestors);
                self.execution.queue_verify(VerifyRequest { block, ancestors });
                self.verify_pending();
            }
            Output::Finalized { block, finalization } => self.on_finalized(block, finalization),
            Output::Evidence(evidence) => {
                self.metrics.equivocations.inc();
                tracing::warn!(group = %self.config.group, offender = evidence.offender(),
                    view = evidence.view(), "a validator signed conflicting votes");
                self.execution.add_evidence(evidence);
                self.update_work();
            }
            Output::Penalize { peer, fault } => self.penalize(peer, &format!("{fault:?}")),
            // The peer asks again.
            Output::Serve { .. } if self.log.is_congested() => {}
            Output::Serve { to, after } => {
                for frame in catch_up_frames(after, &self.chain, &self.execution, &self.snapshots) {
                    self.send_logged(To::Peer(to), frame);
                }
            }
        }
    }

    /// Builds the block that the protocol requested, if it is due.
    fn build(&mut self) {
        if let Some(BuildRequest { view, mut ancestors, even_empty }) = self.pacing.take(now()) {
            self.broadcast_commands();
            let applied = self.chain.height();
            ancestors.retain(|block| block.header().height > applied);
            let lags =
                ancestors.last().is_some_and(|parent| parent.header().applied.height > applied);
            if lags {
                self.commit_records();
            }
            self.execution.note_rules(self.key, self.comparison.reports(self.clock.now()));
            let draft = match lags || self.chain.has_unapplied() {
                true => None,
                false => self.execution.draft(self.time(), &ancestors, even_empty, &self.pool),
            };
            self.step(Input::Draft { view, draft });
        }
    }

    /// Gives the protocol a verdict on each pending block that can be verified now.
    pub(super) fn verify_pending(&mut self) {
        if self.chain.has_unapplied() {
            return;
        }
        let clock = self.clocks().wall.max(wall());
        for (block, is_valid) in
            self.execution.verdicts(clock, self.simplex.tip().time, &self.chain)
        {
            self.step(Input::Verdict { block, is_valid });
        }
    }

    pub(super) fn update_work(&mut self) {
        // A non-urgent block counts as pending work only on the leader, so that no other validator
        // times out waiting for it. An epoch's last block is urgent, since the leader may be the
        // validator that is being replaced. So is the block that a proof waits for, since the
        // leader may be down.
        let leads = self.config.me == Some(self.simplex.leader(self.simplex.view()));
        let is_urgent =
            self.execution.is_epoch_ending() || self.execution.is_unagreed(self.proving);
        let has_work = !self.pool.is_empty() || is_urgent || (leads && self.wants_block);
        self.step(Input::Work(has_work));
    }
}
