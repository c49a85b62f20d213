//! Carrying out what the [`Member`] decides.

use std::error::Error;

use aether_store::CommitError;
use tokio::sync::oneshot;

use super::{Driver, vote_log::Held};
use crate::{
    comparison::proto::Halt,
    env::{now, random_nonce},
    error::SubmitError,
    execution::executor::ApplyError,
    member::proto::{LacksBlocks, Member, Output},
};

/// The reply channel of an operator's request to admit this member.
pub(crate) type AdmitReply = oneshot::Sender<Result<bool, SubmitError>>;

impl Member {
    /// Checks that this member's state may be shown, though it may be stale.
    pub(super) fn check_state(&self) -> Result<(), SubmitError> {
        self.spoiled().map_or(Ok(()), |halt| Err(SubmitError::Halted { halt }))
    }
}

impl Driver {
    /// Carries out the member's outputs.
    pub(super) fn drain_member(&mut self) {
        while let Some(output) = self.member.poll_output() {
            match output {
                Output::Halted(halt) => self.on_halted(halt),
                Output::Disputed(is_disputed) => self.on_disputed(is_disputed),
                Output::Forgot => {
                    tracing::error!(group = %self.config.group, height = self.chain.height(),
                        "this validator runs on an old copy of its data, and stops voting: put the \
                         latest copy back, or let it catch up with all members and run \
                         `aether group admit`");
                    self.fail_requests(&SubmitError::Unadmitted);
                }
                Output::Companions(keys) => self.writer.note(self.chain.note_companions(&keys)),
                Output::Folder(folder) => self.writer.note(self.chain.note_folder(&folder)),
            }
        }
    }

    fn on_halted(&mut self, halt: Halt) {
        tracing::error!(group = %self.config.group, height = self.chain.height(),
            "stopping the group on this node, because {halt}");
        if halt == Halt::Fork {
            self.write();
        }
        if halt.spoils_state() {
            self.writer.note(self.chain.note_halt(Some(halt)));
        }
        self.execution.close_subscriptions();
        if let Err(error) = self.check_serving() {
            self.fail_requests(&error);
        }
    }

    fn on_disputed(&mut self, is_disputed: bool) {
        self.writer.note(self.chain.note_halt(is_disputed.then_some(Halt::Diverged)));
        if let Err(error) = self.member.check_state() {
            tracing::error!(group = %self.config.group, height = self.chain.height(), "{error}");
            self.execution.subscribers.clear();
            self.fail_requests(&error);
        }
    }

    /// Halts this member until the group is reopened.
    pub(super) fn fail(&mut self, halt: Halt, what: &str, error: &(dyn Error + 'static)) {
        tracing::error!(error, group = %self.config.group, "{what}");
        self.member.stop(halt);
        self.drain_member();
    }

    /// Halts the member after a disk failure. No more messages may be sent.
    pub(super) fn on_disk_error(&mut self, error: &CommitError) {
        self.disk_error.get_or_insert_with(|| error.clone());
        self.fail(Halt::Failure, "disk write failed", error);
    }

    pub(super) fn on_apply_error(&mut self, error: &ApplyError) {
        let halt = match error {
            ApplyError::Diverged(_) => Halt::Diverged,
            ApplyError::Unknown { .. } => Halt::UnknownRules,
            ApplyError::Read(_) | ApplyError::Tree(_) => Halt::Failure,
        };
        self.fail(halt, "failed to apply a finalized block", error);
    }

    /// Admits this validator on its operator's word, and replies once that is on disk.
    pub(super) fn force_admission(&mut self, reply: AdmitReply) {
        let lacks_blocks = |LacksBlocks| SubmitError::Refused {
            reason: "this member knows of later blocks: start a member that has them, or recover \
                     the group without them"
                .into(),
        };
        let height = self.chain.height();
        let admitted = self.check_health().and_then(|()| {
            let now = self.clock.now();
            self.member.force_admission(now, &mut self.simplex, height).map_err(lacks_blocks)
        });
        match admitted {
            Ok(was_waiting) => {
                self.note_companions();
                self.drain_outputs();
                self.when_logged(Held::Admitted(reply, was_waiting));
            }
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    /// Lets the member judge what a peer has shown the protocol.
    pub(super) fn weigh_evidence(&mut self) {
        self.member.on_evidence(self.clock.now(), &mut self.simplex, self.chain.height());
        self.drain_member();
    }

    pub(super) fn note_companions(&mut self) {
        self.member.on_linked(&self.config, &self.peers.keys().collect());
        self.drain_member();
    }

    /// Answers the waiting requests of a validator that nobody is there to admit.
    pub(super) fn refuse_while_stranded(&mut self) {
        let has_links = self.peers.first().is_some();
        let is_stuck = self.lag.behind_for(now()).is_some();
        let height = self.chain.height();
        if self.member.is_stranded(self.clock.now(), &self.simplex, height, has_links, is_stuck) {
            self.fail_requests(&SubmitError::Unadmitted);
        }
    }

    /// Fails the waiting commands and queries. Later ones get a new session, which has no gap.
    fn fail_requests(&mut self, error: &SubmitError) {
        self.pool.fail(error);
        self.pool.start_session(random_nonce());
    }

    /// Checks that this member's state may be shown, and will go on.
    pub(super) fn check_serving(&self) -> Result<(), SubmitError> {
        match self.member.halt() {
            None => self.member.check_state(),
            Some(Halt::Failure) => {
                Err(self.disk_error.clone().unwrap_or(CommitError::Closed).into())
            }
            Some(Halt::UnknownRules) => Err(CommitError::Closed.into()),
            Some(halt) => Err(SubmitError::Halted { halt }),
        }
    }
}
