//! The results of execution, on their way to local callers.

use aether_core::Hash;
use tokio::sync::oneshot;

use super::machine::{StateMachine, View};
use crate::error::SubmitError;

/// The result of a command that was finalized and applied on this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied<R> {
    /// The block height.
    pub height: u64,
    /// The block hash.
    pub block: Hash,
    /// The item's index in the block.
    pub index: u32,
    /// The index among the item's [commands](crate::proto::item::Commands). Commands that a member
    /// submits together form one item.
    pub place: u32,
    /// The state machine's reply.
    pub reply: R,
}

/// A query callback, run once the state may be read.
pub(crate) type QueryFn<S> = Box<dyn FnOnce(Result<(&S, &View<'_>), SubmitError>) + Send>;

/// The reply channel of a command.
pub(crate) type Reply<S> =
    oneshot::Sender<Result<Applied<<S as StateMachine>::Reply>, SubmitError>>;

/// A completed local request: a command with its result, or the queries behind a barrier.
pub(crate) enum Completion<S: StateMachine> {
    Command(Reply<S>, Result<Applied<S::Reply>, SubmitError>),
    Queries(Vec<QueryFn<S>>),
}
