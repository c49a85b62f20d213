//! The protocol's outputs: building, verifying and applying blocks.

use aether_core::Protocol as _;
use tokio_util::bytes::Bytes;

use super::{Driver, proposal_pacing::BuildRequest};
use crate::{
    env::now,
    execution::{executor::VerifyRequest, machine::StateMachine, replies::Completion},
    group::links,
    simplex::proto::{
        compact::Compact,
        message::Message,
        replica::{Input, Output, To},
    },
};

impl<S: StateMachine> Driver<S> {
    /// Carries out the protocol's outputs, in order.
    pub(super) fn drain_outputs(&mut self) {
        self.build();
        let mut sends: Vec<(To, Bytes)> = Vec::new();
        while let Some(output) = self.simplex.poll_output() {
            match output {
                Output::Persist(record) => {
                    if !sends.is_empty() {
                        self.commit_records(std::mem::take(&mut sends));
                    }
                    self.log.push(record);
                }
                Output::Send { to, message: Message::Proposal { vote, block } }
                    if to == To::Validators =>
                {
                    let compact = Compact::new(vote, &block).encode();
                    sends.push((to, links::frame(links::COMPACT, &compact)));
                }
                Output::Send { to, message } => {
                    sends.push((to, links::frame(links::MESSAGE, &message.encode())));
                }
                output => self.on_output(output),
            }
        }
        self.commit_records(sends);
    }

    fn on_output(&mut self, output: Output) {
        match output {
            Output::Build { view, ancestors, even_empty } => {
                self.pacing.schedule(now(), BuildRequest { view, ancestors, even_empty });
                self.build();
            }
            Output::Verify { block, ancestors } => {
                self.execution.queue_verify(VerifyRequest { block, ancestors });
                self.verify_pending();
            }
            Output::Finalized { block, finalization } => {
                self.chain.push(block, finalization);
                if self.chain.is_certified() && self.failed.is_none() {
                    self.apply();
                }
            }
            Output::Evidence(evidence) => {
                self.metrics.equivocations.inc();
                tracing::warn!(group = %self.config.group, offender = evidence.offender(),
                    view = evidence.view(), "a validator lied");
                self.execution.add_evidence(evidence);
                self.update_work();
            }
            Output::Penalize { peer, fault } => self.penalize(peer, &format!("{fault:?}")),
            Output::Serve { to, after } => match self.serve(after) {
                Ok(Some(frame)) => self.send(To::Peer(to), frame),
                Ok(None) => {}
                Err(error) => tracing::error!(%error, "final blocks can't be read"),
            },
            Output::Persist(_) | Output::Send { .. } => {}
        }
    }

    /// Builds the block that the protocol requested, if it is due.
    fn build(&mut self) {
        if let Some(BuildRequest { view, ancestors, even_empty }) = self.pacing.take(now()) {
            self.broadcast_commands();
            let draft = self.execution.draft(self.time(), &ancestors, even_empty, &self.pool);
            self.step(Input::Draft { view, draft });
        }
    }

    /// Gives the protocol a verdict on each pending block that can be verified now.
    pub(super) fn verify_pending(&mut self) {
        for (block, is_valid) in self.execution.verdicts(self.simplex.tip().time, &self.chain) {
            self.step(Input::Verdict { block, is_valid });
        }
    }

    /// Applies finalized blocks and schedules them to be stored.
    fn apply(&mut self) {
        let (blocks, applied) = (self.chain.take(), self.execution.applied());
        let checkpoint = self.execution.checkpoints().height();
        let (mut done, started): (Vec<Completion<S>>, _) = (Vec::new(), now());
        for stored in &blocks {
            if self.execution.checkpoints().waits(stored.block.header()) {
                self.write();
                if let Err(error) = self.wait_for_snapshot(stored.height() - 1) {
                    return self.fail("a snapshot can't be made", &*error);
                }
            }
            match self.execution.apply(stored, &mut self.writer.batch, &mut self.pool) {
                Ok(mut answers) => done.append(&mut answers),
                Err(error) => return self.fail("a final block can't be applied", &error),
            }
            let (_, root) = self.execution.state();
            self.chain.on_applied(stored.clone(), root);
        }
        self.pacing.on_applied(now(), blocks.len(), started.elapsed());
        self.metrics.commands.inc_by(self.execution.applied() - applied);
        let Some(last) = blocks.last() else { return };
        if self.execution.checkpoints().height() > checkpoint {
            self.snapshots.retain_only(self.execution.checkpoints().newest());
        }
        let bytes = blocks.iter().map(|stored| stored.block.len()).sum::<usize>();
        self.writer.schedule_sync(last.view, bytes);
        self.prune();
        let wanted = self.execution.checkpoints().wanted();
        if wanted.is_some_and(|height| height > self.writer.written_through) {
            self.write();
        }
        if last.block.header().next.is_some() {
            // Sync now: the next epoch's records replace this epoch's in the log.
            self.writer.unsynced = None;
            self.sync(last.view, true);
        }
        self.wants_block = false;
        self.complete(done);
        self.readers.serve_blocks(&self.chain);
        self.readers.serve_proofs(&self.chain, &self.execution);
        self.verify_pending();
        self.offer_commands();
        self.update_work();
    }

    pub(super) fn update_work(&mut self) {
        // A non-urgent block counts as work only for the leader, so that no other validator times
        // out. An epoch's last block is urgent: the leader may be the one being replaced.
        let leads = self.config.me == Some(self.simplex.leader(self.simplex.view()));
        let can_wait = self.wants_block && leads;
        let has_work = !self.pool.is_empty() || self.execution.is_epoch_ending() || can_wait;
        self.step(Input::Work(has_work));
    }
}
