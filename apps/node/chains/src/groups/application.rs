//! The interface between groups and the applications that they run.
//!
//! The `application` field of a group's genesis selects an [`Application`], which opens this node's
//! [`Member`] of the group.

use std::{any::Any, fmt::Display, sync::Arc};

use aether_consensus::{
    Elective, Group, Health, Offence, Options, Progress, Status, SubmitError,
    proto::ballots::{Election, Motion},
};
use aether_light::{Genesis, Handover};
use aether_mesh::Node;
use aether_node_api::replication::kind::Kind;
use futures::future::{BoxFuture, FutureExt as _};

use super::Recoverable;

/// A state machine that a group can run.
pub trait Application: Send + Sync {
    /// Returns the kind under which this application's groups appear in status reports.
    fn kind(&self) -> &'static Kind;

    /// Whether the `application` field of a genesis identifies this application.
    fn recognizes(&self, bytes: &[u8]) -> bool;

    /// Checks that this release can run a group whose genesis this application has
    /// [recognized](Self::recognizes).
    fn validate(&self, _bytes: &[u8]) -> anyhow::Result<()> {
        Ok(())
    }

    /// Opens a group whose genesis this application has recognized, or returns an error message.
    fn open<'a>(
        &self,
        node: &'a Node,
        genesis: &'a Genesis,
        options: Options,
    ) -> BoxFuture<'a, Result<Arc<dyn Member>, String>>;

    /// Returns the CLI commands that remove a validator, to suggest in error messages.
    fn removal_commands(&self) -> &'static str {
        "`aether group expel`"
    }
}

/// This node's running member of a group. [`GroupEntry::downcast`](super::GroupEntry::downcast)
/// returns it as the application's own type.
pub trait Member: Any + Send + Sync {
    /// Returns the state of consensus.
    fn status(&self) -> BoxFuture<'_, Result<Status, SubmitError>>;

    /// Returns whether the group makes progress.
    fn progress(&self) -> BoxFuture<'_, Result<Progress, SubmitError>>;

    /// Returns the changes of the validator set, from the first.
    fn handovers(&self) -> BoxFuture<'_, Result<Vec<Handover>, SubmitError>>;

    /// Returns the equivocations that this member has evidence of.
    fn offences(&self) -> BoxFuture<'_, Result<Vec<Offence>, SubmitError>>;

    /// Returns the group's health, given the node that this member runs on.
    fn health<'a>(&'a self, node: &'a Node) -> BoxFuture<'a, Result<Health, SubmitError>>;

    /// Casts this node's ballot for a change of the validator set.
    fn vote(&self, motion: Motion) -> BoxFuture<'_, BallotResult>;

    /// Does this node's share of the work in a validator election. If `wants_vote` is set, that
    /// includes consenting to become a validator when nominated. Called periodically.
    fn consent(&self, wants_vote: bool) -> BoxFuture<'_, BallotResult>;

    /// Returns the state of the validator election in `epoch`, which is the current epoch.
    fn election(&self, epoch: u64) -> BoxFuture<'_, Result<Election, SubmitError>>;

    /// Whether the group runs, but still waits for its initial state.
    fn is_importing(&self) -> bool {
        false
    }

    /// Returns the group's ways back.
    fn recovery(&self) -> &dyn Recoverable;

    /// Lets this validator vote without the other members' word for its history.
    fn admit(&self) -> BoxFuture<'_, Result<bool, SubmitError>> {
        self.recovery().admit()
    }

    /// Shuts the member down gracefully.
    fn shutdown(&self) -> BoxFuture<'_, ()>;
}

/// The outcome of submitting a ballot. The inner error says why the ballot was received but not
/// counted.
pub(crate) type BallotResult = Result<Result<(), String>, SubmitError>;

/// A member whose state machine takes each ballot as a command. That makes it a [`Member`].
pub(crate) trait ElectiveMember: Any + Send + Sync {
    type Machine: Elective<Command: Sync, Reply = Result<Self::Accepted, Self::Refused>>;
    type Accepted: Send;
    type Refused: Display + Send;

    fn group(&self) -> &Group<Self::Machine>;

    /// Answers [`Member::is_importing`].
    fn lacks_initial_state(&self) -> bool {
        false
    }
}

impl<M: ElectiveMember> Member for M {
    fn status(&self) -> BoxFuture<'_, Result<Status, SubmitError>> {
        self.group().status().boxed()
    }

    fn progress(&self) -> BoxFuture<'_, Result<Progress, SubmitError>> {
        self.group().progress().boxed()
    }

    fn handovers(&self) -> BoxFuture<'_, Result<Vec<Handover>, SubmitError>> {
        self.group().handovers().boxed()
    }

    fn offences(&self) -> BoxFuture<'_, Result<Vec<Offence>, SubmitError>> {
        self.group().offences().boxed()
    }

    fn health<'a>(&'a self, node: &'a Node) -> BoxFuture<'a, Result<Health, SubmitError>> {
        self.group().health(node).boxed()
    }

    fn vote(&self, motion: Motion) -> BoxFuture<'_, BallotResult> {
        async move {
            let reply = self.group().vote(motion).await?;
            Ok(reply.map(drop).map_err(|refused| refused.to_string()))
        }
        .boxed()
    }

    fn consent(&self, wants_vote: bool) -> BoxFuture<'_, BallotResult> {
        async move {
            let reply = if wants_vote { self.group().consent().await? } else { None };
            Ok(reply.transpose().map(drop).map_err(|refused| refused.to_string()))
        }
        .boxed()
    }

    fn election(&self, _epoch: u64) -> BoxFuture<'_, Result<Election, SubmitError>> {
        self.group().election().boxed()
    }

    fn is_importing(&self) -> bool {
        self.lacks_initial_state()
    }

    fn recovery(&self) -> &dyn Recoverable {
        self.group()
    }

    fn shutdown(&self) -> BoxFuture<'_, ()> {
        self.group().clone().shutdown().boxed()
    }
}
