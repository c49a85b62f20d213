//! Halting a member, and remembering a halt that a restart alone must not lift.

use std::error::Error;

use aether_store::CommitError;

use super::Driver;
use crate::{
    comparison::proto::Halt, env::random_nonce, error::SubmitError, execution::executor::ApplyError,
};

#[derive(Debug, thiserror::Error)]
#[error("a quorum has signed another block at height {0}")]
struct Fork(u64);

#[derive(Debug, thiserror::Error)]
#[error("the validators have accepted a later start of this key")]
struct Replaced;

impl Driver {
    /// Halts this member until the group is reopened.
    pub(super) fn fail(&mut self, what: &str, error: &(dyn Error + 'static)) {
        let group = self.config.group;
        tracing::error!(error, %group, "{what}: stopping the group on this node");
        self.stop_serving(Halt::Failure, CommitError::Closed.into());
    }

    /// Halts the member after a disk failure. No more messages may be sent.
    pub(super) fn on_disk_error(&mut self, error: CommitError) {
        tracing::error!(%error, group = %self.config.group,
            "disk write failed: stopping the group until it is reopened");
        self.stop_serving(Halt::Failure, error.into());
    }

    pub(super) fn on_apply_error(&mut self, error: &ApplyError) {
        match error {
            ApplyError::Diverged(_) => self.halt(Halt::Diverged, error),
            ApplyError::Unknown { .. } => self.halt(Halt::UnknownRules, error),
            ApplyError::Read(_) | ApplyError::Tree(_) => {
                self.fail("failed to apply a finalized block", error);
            }
        }
    }

    /// Halts if the protocol has found a fork, or another process with this member's key.
    pub(super) fn halt_on_conflict(&mut self) {
        if self.simplex.has_seen_fork() {
            self.halt_as_forked(self.simplex.tip().height);
        } else if self.simplex.is_replaced() {
            self.halt(Halt::DuplicateKey, &Replaced);
        }
    }

    /// Halts, so that this member neither extends its history nor replaces it with a snapshot of
    /// the other one. Which to keep is for the operators to say.
    pub(super) fn halt_as_forked(&mut self, height: u64) {
        // Store this history whole, since it may be the one to keep.
        if self.halt.is_none() {
            self.write();
        }
        self.halt(Halt::Fork, &Fork(height));
    }

    fn halt(&mut self, halt: Halt, cause: &(dyn Error + 'static)) {
        if self.halt.is_some() {
            return;
        }
        tracing::error!(error = cause, group = %self.config.group, height = self.chain.height(),
            "stopping the group on this node, because {halt}");
        if halt.spoils_state() {
            self.commit_note(self.chain.note_halt(Some(halt)));
        }
        let error = match halt {
            Halt::UnknownRules => CommitError::Closed.into(),
            halt => SubmitError::Halted { halt },
        };
        self.stop_serving(halt, error);
    }

    fn stop_serving(&mut self, halt: Halt, error: SubmitError) {
        self.execution.close_subscriptions();
        self.fail_requests(&error);
        self.halt.get_or_insert((halt, error));
    }

    /// Fails the waiting commands and queries. Later ones get a new session, which has no gap.
    pub(super) fn fail_requests(&mut self, error: &SubmitError) {
        self.pool.fail(error);
        self.pool.start_session(random_nonce());
    }

    /// Stops or resumes serving when a dispute begins or ends. The member keeps voting, since the
    /// others may be the ones that are wrong.
    pub(super) fn note_dispute(&mut self) {
        if self.halt.is_some() || self.is_disputed == self.comparison.is_disputed() {
            return;
        }
        self.is_disputed = !self.is_disputed;
        self.commit_note(self.chain.note_halt(self.is_disputed.then_some(Halt::Diverged)));
        if let Err(error) = self.check_state() {
            tracing::error!(group = %self.config.group, height = self.chain.height(), "{error}");
            self.execution.subscribers.clear();
            self.fail_requests(&error);
        }
    }

    /// Checks that this member's state may be shown, though it may be stale.
    pub(super) fn check_state(&self) -> Result<(), SubmitError> {
        match &self.halt {
            Some((halt, error)) if halt.spoils_state() => Err(error.clone()),
            _ if self.is_disputed => Err(SubmitError::Halted { halt: Halt::Diverged }),
            _ => Ok(()),
        }
    }

    /// Checks that this member's state may be shown, and will go on.
    pub(super) fn check_serving(&self) -> Result<(), SubmitError> {
        self.halt.as_ref().map_or_else(|| self.check_state(), |(_, error)| Err(error.clone()))
    }
}
