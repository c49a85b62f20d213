//! The ways back that a group offers, whichever application it runs.

use aether_consensus::{
    Group, PinnedTicket, RecoveryError, RecoveryPlan, StateMachine, SubmitError,
};
use aether_core::PublicKey;
use aether_light::Header;
use aether_mesh::{Node, PeerId};
use futures::future::{BoxFuture, FutureExt as _};

/// The methods of [`Group`] with these names, without its type parameter.
pub trait Recoverable: Sync {
    fn pinned_ticket<'a>(
        &'a self,
        node: &'a Node,
    ) -> BoxFuture<'a, Result<PinnedTicket, SubmitError>>;

    fn plan_recovery<'a>(
        &'a self,
        node: &'a Node,
        validators: &'a [PublicKey],
    ) -> BoxFuture<'a, Result<RecoveryPlan, RecoveryError>>;

    fn recover<'a>(
        &'a self,
        node: &'a Node,
        plan: &'a RecoveryPlan,
    ) -> BoxFuture<'a, Result<PinnedTicket, RecoveryError>>;

    fn headers(&self, after: u64) -> BoxFuture<'_, Result<Vec<Header>, SubmitError>>;

    fn recovered_by(&self) -> Option<PeerId>;

    fn left_behind(&self) -> Option<PeerId>;

    fn admit(&self) -> BoxFuture<'_, Result<bool, SubmitError>>;

    fn confirm_time(&self) -> BoxFuture<'_, Result<bool, SubmitError>>;
}

impl<S: StateMachine> Recoverable for Group<S> {
    fn pinned_ticket<'a>(
        &'a self,
        node: &'a Node,
    ) -> BoxFuture<'a, Result<PinnedTicket, SubmitError>> {
        Self::pinned_ticket(self, node).boxed()
    }

    fn plan_recovery<'a>(
        &'a self,
        node: &'a Node,
        validators: &'a [PublicKey],
    ) -> BoxFuture<'a, Result<RecoveryPlan, RecoveryError>> {
        Self::plan_recovery(self, node, validators).boxed()
    }

    fn recover<'a>(
        &'a self,
        node: &'a Node,
        plan: &'a RecoveryPlan,
    ) -> BoxFuture<'a, Result<PinnedTicket, RecoveryError>> {
        Self::recover(self, node, plan).boxed()
    }

    fn headers(&self, after: u64) -> BoxFuture<'_, Result<Vec<Header>, SubmitError>> {
        Self::headers(self, after).boxed()
    }

    fn recovered_by(&self) -> Option<PeerId> {
        Self::recovered_by(self)
    }

    fn left_behind(&self) -> Option<PeerId> {
        Self::left_behind(self)
    }

    fn admit(&self) -> BoxFuture<'_, Result<bool, SubmitError>> {
        Self::admit(self).boxed()
    }

    fn confirm_time(&self) -> BoxFuture<'_, Result<bool, SubmitError>> {
        Self::confirm_time(self).boxed()
    }
}
