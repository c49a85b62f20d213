//! The interface between groups and the applications that they run.
//!
//! The application bytes of a group's genesis select an [`Application`], which opens this node's
//! [`Member`] of the group.

use std::{any::Any, sync::Arc};

use aether_consensus::{
    Options, Status, SubmitError,
    proto::ballots::{Election, Motion},
};
use aether_light::Genesis;
use aether_mesh::Node;
use futures::future::BoxFuture;

use crate::replication::Kind;

/// A state machine that a group can run.
pub(crate) trait Application: Sync {
    /// Returns the kind with which its groups are reported.
    fn kind(&self) -> &'static Kind;

    /// Whether the application bytes of a genesis belong to this application.
    fn recognizes(&self, bytes: &[u8]) -> bool;

    /// Checks that this release can run the bytes that it [recognized](Self::recognizes).
    fn validate(&self, _bytes: &[u8]) -> anyhow::Result<()> {
        Ok(())
    }

    /// Opens a group whose genesis it recognized, or returns an error message.
    fn open<'a>(
        &self,
        node: &'a Node,
        genesis: &'a Genesis,
        options: Options,
    ) -> BoxFuture<'a, Result<Arc<dyn Member>, String>>;

    /// Returns the commands that remove a validator, as advice in an error message.
    fn removal_commands(&self) -> &'static str {
        "`aether group expel`"
    }
}

/// This node's running member of a group. [`GroupEntry::downcast`](super::GroupEntry::downcast)
/// returns it as the application's own type.
pub(crate) trait Member: Any + Send + Sync {
    /// Returns the state of consensus.
    fn status(&self) -> BoxFuture<'_, Result<Status, SubmitError>>;

    /// Casts this node's ballot for a change of the validator set.
    fn vote(&self, motion: Motion) -> BoxFuture<'_, BallotResult>;

    /// Consents to this node's nomination if `wants_vote` is set, and does any other work that the
    /// election needs from this node. Called periodically.
    fn consent(&self, wants_vote: bool) -> BoxFuture<'_, BallotResult>;

    /// Returns the state of the election that is held in `epoch`, the current one.
    fn election(&self, epoch: u64) -> BoxFuture<'_, Result<Election, SubmitError>>;

    /// Shuts the member down gracefully.
    fn shutdown(&self) -> BoxFuture<'_, ()>;
}

/// The outcome of submitting a ballot. The inner error says why it was received but not counted.
pub(crate) type BallotResult = Result<Result<(), String>, SubmitError>;
